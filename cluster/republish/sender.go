package republish

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Options connects a Sender to the broker. All fields must be set.
type Options struct {
	Logger *slog.Logger
	// Routes returns the current routing tables.
	Routes func() *routing.Snapshot
	// State returns the metadata that is in effect on this node.
	State func() *meta.State
	// LeaderOf returns the id of the node that leads a queue, "" if that is not known.
	LeaderOf func(*meta.Queue) string
	// Reachable reports whether a node can be reached.
	Reachable func(node string) bool
	// TightDisks returns the nodes that have no room for the broker's own moves. It must be cheap.
	TightDisks func() []string
	// Stopping reports whether this node's queues are being stopped.
	Stopping func() bool
	// Spawn runs a task in a goroutine. It returns false if the broker is closing.
	Spawn func(task func()) bool
	// Leaving is closed when the broker begins to close.
	Leaving <-chan struct{}
	// KeepUnroutable gets the delayed messages that their exchange keeps. It must not block.
	KeepUnroutable func(vhost meta.VHostIdentity, exchange string, age time.Duration, r block.Record)
	// Clock is the time of the node. Nil means the system clock.
	Clock *clock.Clock
}

// Sender routes messages that the broker holds and publishes them to queues on any node.
type Sender struct {
	opts Options
	// Dead letters by reason, for each kind of source queue. A message counts in one of the three.
	classic, quorum, atLeastOnce [deadletter.DeliveryLimit + 1]atomic.Uint64

	classicDiscards, quorumDiscards queue.DiscardCounts // see Discards

	// lengths maps queue IDs to what keepsUp last accepted. It is nil while no disk is tight.
	lengths atomic.Pointer[sync.Map]

	// followers holds the callbacks of Follow, nil if there are none. The list is copied on write.
	followers atomic.Pointer[[]*func(*Letter)]
	mu        sync.Mutex // serializes writers of followers
}

// NewSender returns a Sender.
func NewSender(o Options) *Sender { return &Sender{opts: o} }

// fixedTarget returns the queue that l.To names, or nil if l must be routed. If that queue is
// deleted or this node cannot locate it yet, fixedTarget answers l and known is false.
func (s *Sender) fixedTarget(vhost *routing.VHost, l *queue.DeadLetterBatch) (to *routing.Queue, known bool) {
	if l.To == 0 {
		return nil, true
	}
	q := s.opts.State().QueueByID(l.To)
	switch {
	case q != nil:
	case l.Gone != nil:
		l.Gone()
		return nil, false
	default:
		l.Done()
		return nil, false
	}
	if to = vhost.Present(&routing.Queue{Def: q}); to == nil || to.Def.ID != l.To {
		l.Failed(true)
		return nil, false
	}
	return to, true
}

// WhenReachable implements queue.Router.WhenReachable. It calls again once the leader of the queue
// id is reachable or the queue is deleted.
func (s *Sender) WhenReachable(id uint64, again func()) {
	s.poll(tasks.FirstPause, func() bool {
		q := s.opts.State().QueueByID(id)
		retry := q == nil || s.opts.Reachable(s.opts.LeaderOf(q))
		if retry {
			again()
		}
		return retry
	})
}

// poll calls done in a new goroutine until it returns true or the broker closes. The first call
// comes after pause; the interval then doubles up to a second.
func (s *Sender) poll(pause time.Duration, done func() bool) {
	s.opts.Spawn(func() {
		for backoff := (tasks.Backoff{First: pause, Last: time.Second}); tasks.SleepUnless(s.opts.Leaving, backoff.Next()); {
			if done() {
				return
			}
		}
	})
}

// fullPause is the longest wait before a queue that refused messages is tried again.
const fullPause = 10 * time.Second

// occupancy is the observable state that decides whether a queue accepts messages. A queue that
// refused some is expected to refuse more until its occupancy changes.
type occupancy struct {
	state    uint64 // index of the metadata, which hold the queue's limits
	messages int
}

// occupancy returns the occupancy of the queue with the ID to.
func (s *Sender) occupancy(vhost *routing.VHost, to uint64) occupancy {
	state := s.opts.State()
	n, _ := statusOf(vhost, state.QueueByID(to))
	return occupancy{state.Index(), n.Ready + n.Delayed + n.DeadLetters}
}

// statusOf asks the leader of q for its counts. Both arguments may be nil.
func statusOf(vhost *routing.VHost, q *meta.Queue) (_ queue.Status, ok bool) {
	if vhost == nil || q == nil {
		return queue.Status{}, false
	}
	there := vhost.Present(&routing.Queue{Def: q})
	if there == nil {
		return queue.Status{}, false
	}
	n, err := there.Handle.Status()
	return n, err == nil
}

// Outgoing returns an empty Outgoing that answers l when all targets have answered, so that the
// source may forget the messages. If a target refused them because its log failed or the node is
// stopping, the source keeps them.
func (s *Sender) Outgoing(l *queue.DeadLetterBatch) *Outgoing {
	return &Outgoing{numbered: l.To != 0, Batch: &queue.Batch{First: 1, Last: 1, Complete: func(batch *queue.Batch) {
		switch {
		case l.To != 0 && batch.Lost():
			l.Failed(true)
		case l.Refused != nil && len(batch.Refused()) > 0 && !batch.Unstored() && !s.opts.Stopping():
			refused := slices.Sorted(slices.Values(batch.Refused()))
			l.Refused(slices.Compact(refused))
		case l.Gone != nil && !batch.Unstored() && s.opts.State().QueueByID(l.To) == nil:
			// A deleted queue answers as if it had accepted them.
			l.Gone()
		case !batch.Unstored() && (len(batch.Refused()) == 0 || !s.opts.Stopping()):
			l.Done()
		default:
			l.Failed(false)
		}
	}}}
}

// sendLater leaves l.Records[letter] with the source queue if it cannot go to the target at once:
// the target is on another node or moving there, its disk is tight, earlier messages still wait for
// it, or the two queues have different logs. It returns false if the caller must send the message
// now. It may be called only during the callback that passed l.
func sendLater(to *routing.Queue, l *queue.DeadLetterBatch, letter int) bool {
	return !to.Tapped() && (l.Apart() || !stays(to) || l.InLine(to.Def.ID)) && l.SendLater(to.Def.ID, letter)
}

// stays reports whether a queue is on this node, and is not moving away. What is sent at once to one that
// moves follows it through SendAway, and later messages would overtake that.
func stays(q *routing.Queue) bool {
	h, moves := q.Handle.(interface{ Leaving() bool })
	return q.Local() && !(moves && h.Leaving())
}

// Send publishes all parts of o. A message with a single, local target moves in one transaction.
func (s *Sender) Send(o *Outgoing, l *queue.DeadLetterBatch) {
	o.Batch.Add()
	for i := range o.Parts {
		o.Batch.Add()
		if part := &o.Parts[i]; part.To.Local() || l.To != 0 {
			batch := o.Batch
			if l.To != 0 {
				batch = part.batch(batch)
			}
			part.To.Handle.Publish(&queue.Publication{
				Block: part.Block, Batch: batch, SenderRetains: true, Source: l.Source(part.only), Origin: l.Origin(part.first, part.damaged),
			})
		} else {
			s.SendAway(part.To.Handle, part.Block, o.Batch)
		}
	}
	o.Batch.Done()
}

// SendAway publishes b to a queue on another node, retries while that node is unreachable, and then
// calls whole.Done. If the broker closes first, the messages stay with their source for the next
// start.
func (s *Sender) SendAway(to queue.Handle, b block.Block, whole *queue.Batch) {
	s.sendAway(to, b, whole, tasks.Backoff{})
}

func (s *Sender) sendAway(to queue.Handle, b block.Block, whole *queue.Batch, backoff tasks.Backoff) {
	batch := &queue.Batch{First: 1, Last: uint64(b.Count)}
	batch.Complete = func(batch *queue.Batch) {
		if !batch.Lost() {
			if batch.Unstored() {
				whole.SetUnstored()
			}
			whole.Done()
			return
		}
		s.opts.Spawn(func() {
			if later := backoff; tasks.SleepUnless(s.opts.Leaving, later.Next()) {
				s.sendAway(to, b, whole, later)
			}
		})
	}
	batch.Add()
	to.Publish(&queue.Publication{Block: b.Copy(), Batch: batch, SenderRetains: true, Again: true})
}
