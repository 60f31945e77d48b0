package node_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// TestLargeMessagesOnANearlyFullDisk needs no alarm. All sleeps are on fake time.
func TestLargeMessagesOnANearlyFullDisk(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		const fits, tooLarge = 6 << 20, 15 << 20
		c := newThree(t, func(cfg *config.Config) { cfg.Store.MinFree = 1 << 20 })
		ch, n := c.channel(t, 1), c.node(1)
		ch.declare("q", amqp.Table{"x-queue-type": "quorum"})
		ch.send("", "q", nil, "first")
		c.Nodes[2].FillDisk(78 << 20)
		time.Sleep(3 * time.Second)
		if share, room := n.Broker().Cluster().DiskRoom().Limits(); share >= fits || room <= fits || room >= tooLarge {
			t.Fatalf("the node has a share of %d in a room of %d", share, room)
		}
		ch.offer("", "q", strings.Repeat("x", fits), 2)()

		for size, want := range map[int]error{fits: nil, tooLarge: frontend.ErrBlocked} {
			m := frontend.Message{RoutingKey: "q", Properties: []byte{0, 0}, Body: make([]byte, size)}
			_, confirmed, err := n.Server().Publish(t.Context(), c.access(1), guestOf(n), "/", m)
			if !errors.Is(err, want) || confirmed != (want == nil) {
				t.Errorf("an operator's %d bytes: %v, want %v; confirmed: %t", size, err, want, confirmed)
			}
		}
	})
}
