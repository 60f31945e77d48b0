package peer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

func TestUnawaitedAnswersShareAFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &serverLink{}
		s.out = newEventOutbox(s)
		defer s.out.close()
		answer := func(unawaited bool) {
			newInboundPublication(s, &peerv1.Publish{Id: 1, Confirm: true, Unawaited: unawaited}, block.Block{Count: 1}).pub.Answer(nil)
		}
		expect := func(answers int) {
			t.Helper()
			synctest.Wait()
			var m peerv1.LinkResponse
			select {
			case <-s.out.writes.wake:
				s.out.w.take(&m)
			default:
			}
			if len(m.Done) != answers {
				t.Errorf("%d answers are sent, want %d", len(m.Done), answers)
			}
		}
		answer(true)
		answer(true)
		expect(0)
		time.Sleep(releaseDelay)
		expect(2)
		answer(true)
		answer(false)
		expect(2)
	})
}
