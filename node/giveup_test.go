package node_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestMoveGivenUp ends moves while a backlog is being copied: the queue keeps everything, and the
// node that does not lead it nothing.
func TestMoveGivenUp(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		const messages, length = 200, 100 << 10
		c := newThree(t)
		ch := c.channel(t, 0)
		ch.declare("left", nil)
		var sent []string
		for i := range messages {
			sent = append(sent, fmt.Sprint(i, strings.Repeat(".", length)))
		}
		ch.send("", "left", nil, sent...)
		id := c.state().Queue("/", "left").ID
		givenUp := 0
		for range testwait.Rounds(8) {
			from := c.leader("left")
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { ended <- c.node(from).Broker().Leaders().MoveQueue(ctx, "/", "left", c.id((from+1)%3)) }()
			testwait.Until(t, "copy", func() bool {
				f, ok := c.node(from).Broker().QueueStats(id)
				return !ok || f.Copied > messages/4 || len(ended) > 0
			})
			cancel()
			if err := <-ended; err != nil {
				givenUp++
			}
			testwait.Until(t, "end of the move, and free disk", func() bool {
				leaders := 0
				for _, n := range c.nodes() {
					f, led := n.Broker().QueueStats(id)
					live := n.Store().Stats().Live
					if led && (f.MovingTo != "" || live < messages*length) || !led && live > 0 {
						return false
					}
					if led {
						leaders++
					}
				}
				return leaders == 1
			})
		}
		t.Logf("%d of %d moves were given up", givenUp, testwait.Rounds(8))
		for i, want := range sent {
			d, ok, err := ch.Get("left", true)
			if err != nil || !ok || string(d.Body) != want || d.Redelivered {
				t.Fatalf("message %d: %t, %v, %.10q, redelivered %t", i, ok, err, d.Body, d.Redelivered)
			}
		}
	})
}
