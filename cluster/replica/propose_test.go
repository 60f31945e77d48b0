package replica

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestProposeByWhatIsInFlight(t *testing.T) {
	for _, c := range []struct {
		inFlight, size int
		lazy           bool
		after          time.Duration
		want           bool
	}{{0, 16, false, 0, true}, {1, 16, false, time.Hour, false}, {1, pipelineBytes, false, 0, true},
		{0, 16, true, lazyPause - 1, false}, {0, 16, true, lazyPause, true}} {
		synctest.Test(t, func(t *testing.T) {
			p := &proposer{r: newLeaderLog(nil, 1), slots: make(chan struct{}, 1)}
			for range c.inFlight {
				p.slots <- struct{}{}
			}
			for range 2 { // the second round reuses the timer
				op := put(0, 1, c.size)
				op.Lazy = c.lazy
				p.r.Submit(op)
				time.Sleep(c.after)
				synctest.Wait()
				if got := p.due(); got != c.want {
					t.Errorf("%+v: due is %t", c, got)
				} else if got {
					<-p.r.wake
				}
				p.r.take()
			}
		})
	}
}
