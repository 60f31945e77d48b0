package peer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
)

// A publisher at full speed fills a link of any length, and keeps little more than maxInFlight
// waiting in front of it.
func TestBacklogFollowsTheLink(t *testing.T) {
	const size = 1000
	for _, link := range []struct{ perMillisecond, trip int }{{100, 1}, {1, 1}, {50, 100}, {1, 100}} { // messages, milliseconds
		synctest.Test(t, func(t *testing.T) {
			b, flow := backlog{told: true}, &flowBudget{}
			p := &queue.Publication{Block: block.Block{Records: make([]byte, size)}, Flow: flow}
			const duration = 10_000
			reports := make([]int, duration+link.trip) // bytes, by their time of arrival
			waiting, mostWaiting, lateSent := 0, 0, 0
			for now := range duration {
				if reports[now] > 0 {
					release(b.remove(reports[now]))
				}
				for ; flow.left() <= 0; waiting++ {
					b.add(p)
				}
				sent := min(waiting, link.perMillisecond)
				waiting -= sent
				reports[now+link.trip] = sent * size
				if now >= duration/2 {
					mostWaiting, lateSent = max(mostWaiting, waiting*size), lateSent+sent
				}
				time.Sleep(time.Millisecond) // on fake time
			}
			if used := 100 * lateSent / (link.perMillisecond * duration / 2); used < 95 || mostWaiting > 2*maxInFlight {
				t.Errorf("%+v: the link is used to %d%%, and up to %d bytes wait for it", link, used, mostWaiting)
			}
		})
	}
}
