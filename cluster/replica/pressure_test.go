package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestEntriesKeepToHalfTheRateOfTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pressure{tooLong: func() bool { return true }}
		p.copying.Store(true)
		go func() {
			defer p.copying.Store(false)
			for range 100 {
				time.Sleep(10 * time.Millisecond) // on synctest's clock
				p.copied(1000)
			}
		}()
		stored := 0
		for ; p.copying.Load() && stored < 1000; stored++ {
			p.admit([]*raft.Log{{Data: make([]byte, 1000)}})
		}
		if stored < 49 || stored > 51 {
			t.Errorf("%d entries were stored while 100 were copied, want half as many", stored)
		}
	})
}
