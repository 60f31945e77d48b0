//go:build linux

package chaos

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// exclusiveQueueClient has queues that go by themselves: with its connection, or with the run of
// its node. A visitor comes by way of another node. No name comes twice.
type exclusiveQueueClient struct {
	w          *workers
	s, visitor *session
	rng        *rand.Rand
}

func (l *exclusiveQueueClient) run() {
	defer l.s.finish()
	defer l.visitor.finish()
	for l.w.going() {
		if err := l.useQueue(Traits{Exclusive: l.rng.IntN(2) == 0, Transient: true}); err != nil {
			pause(l.w.ctx, retryPause)
		}
		pause(l.w.ctx, time.Duration(l.rng.Int64N(int64(2*exclusiveQueuePause))))
	}
}

// useQueue makes a queue and uses it. An exclusive one ends with the connection, others stay, or
// are deleted.
func (l *exclusiveQueueClient) useQueue(t Traits) error {
	if _, err := l.s.channel(); err != nil {
		return err
	}
	queue := fmt.Sprintf("own-%d-%d", l.s.node.index, serials.Add(1))
	l.w.used.add(queue, LookQueue)
	if t.Exclusive {
		l.w.used.addTemporary(queue)
		l.s.tied, l.s.heard = true, l.w.history.Now()
		defer l.disconnect(queue)
	}
	if o, err := l.s.declareQueue(queue, t); o != OK {
		return err
	}
	for range 1 + l.rng.IntN(3) {
		if err := publishTo(l.s, queue, l.rng.IntN(20)); err != nil {
			return err
		}
		if _, _, err := l.visitor.lookQueue(queue); err != nil && t.Transient && !t.Exclusive {
			return err
		}
		drinks := l.s
		if !t.Exclusive {
			drinks = l.visitor
		}
		if err := getFrom(drinks, queue, l.rng.IntN(10)); err != nil {
			return err
		}
		pause(l.w.ctx, time.Duration(l.rng.Int64N(int64(exclusiveQueuePause))))
	}
	if l.rng.IntN(3) == 0 {
		_, err := l.s.deleteQueue(queue)
		return err
	}
	return nil
}

// disconnect ends the connection, if it has not ended by itself, which takes an exclusive queue
// with it. The node may have noticed at any time since it answered last, and may take a while.
func (l *exclusiveQueueClient) disconnect(queue string) {
	op := Op{Client: l.s.client, Node: l.s.node.index, Kind: Leave, Name: queue, Start: l.s.heard, Outcome: Unknown}
	l.s.disconnect()
	op.End = l.w.history.Now()
	l.w.history.Add(op)
}
