package frontend

import (
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/internal/slots"
)

func TestFullQueuesOfOneVHostLeaveRoomCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := roomLocks{calls: slots.Pool{Size: 8}}
		for i := range uint64(10) {
			go g.enter(roomLockKey{queue: i}, "full", nil, t.Context().Done())
		}
		synctest.Wait()
		leave, ok := g.enter(roomLockKey{queue: 10}, "other", nil, nil)
		leave()
		if !ok || g.calls.Used() != 4 {
			t.Errorf("another vhost enters: %t; %d calls are left in use, want 4", ok, g.calls.Used())
		}
	})
}
