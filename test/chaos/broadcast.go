//go:build linux

package chaos

import (
	"context"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// A broadcast is a large message for several queues of each node, which may share its body. Half of
// them let it go at once, and the others keep it until the end.
const (
	broadcaster       = "broadcast" // begins the ids of these messages
	broadcastExchange = "amq.fanout"
	broadcastPause    = 600 * time.Millisecond // between those of one client, on average
)

func broadcastQueues(quorumOnly bool) (queues []string) {
	for _, p := range places(quorumOnly) {
		queues = append(queues, consumedQueue(p), keptQueue(p))
	}
	return queues
}

// bindBroadcasts binds the queues for the whole round.
func (r *round) bindBroadcasts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	s := &session{node: r.nodes[0], name: "binder", history: r.history}
	defer s.finish()
	return retry(ctx, func() error {
		ch, err := s.channel()
		if err != nil {
			return err
		}
		defer s.dropChannel()
		defer s.limitWait()()
		for _, queue := range broadcastQueues(r.opts.QuorumOnly) {
			if err := ch.QueueBind(queue, "", broadcastExchange, false, nil); err != nil {
				return err
			}
		}
		return nil
	})
}

// startBroadcasts starts a publisher on each node.
func (w *workers) startBroadcasts() {
	for _, n := range w.nodes {
		s, rng := w.session(broadcaster, n), source{w.rng(uint64(7000 + n.index))}
		w.done.Go(func() {
			w.onChannels(s, func(ch *amqp.Channel) {
				for serial := int64(1); w.going() && w.broadcast(s, ch, serial); serial++ {
					pause(w.ctx, rng.between(0, 2*broadcastPause))
				}
			})
		})
	}
}

// broadcast publishes one message, and records it for each queue. It reports whether the channel is
// still of use.
func (w *workers) broadcast(s *session, ch *amqp.Channel, serial int64) bool {
	defer s.limitWait()()
	if serial == 1 && ch.Confirm(false) != nil {
		return false
	}
	op := Op{Client: s.client, Node: s.node.index, Kind: Publish, Message: messageID(s.client, serial), Start: s.history.Now(), Outcome: Unknown}
	confirm, err := ch.PublishWithDeferredConfirm(broadcastExchange, "", false, false, publishing(&op))
	if err == nil && confirm.Wait() { // after a nack, some of the queues may have it
		op.Outcome = OK
	}
	op.End = s.history.Now()
	for _, op.Name = range broadcastQueues(w.quorumOnly) {
		s.history.Add(op)
	}
	return err == nil
}
