package republish

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/routing"
)

// Letter describes a message that a queue on this node is dead-lettering, before its headers are
// rewritten. The slices are valid only during the callback.
type Letter struct {
	VHost, Queue string
	Reason       string
	Exchange     []byte // the exchange that it was published to
	RoutingKey   []byte
	Properties   []byte
	BodySize     int
	Targets      []*routing.Queue // the queues that receive the dead letter
}

// Follow calls tell for each dead letter until stop is called. Queues call tell concurrently, and
// it must not block.
func (s *Sender) Follow(tell func(*Letter)) (stop func()) {
	f := &tell
	change := func(edit func([]*func(*Letter)) []*func(*Letter)) {
		s.mu.Lock()
		defer s.mu.Unlock()
		var list []*func(*Letter)
		if old := s.followers.Load(); old != nil {
			list = slices.Clone(*old)
		}
		if list = edit(list); len(list) == 0 {
			s.followers.Store(nil)
			return
		}
		s.followers.Store(&list)
	}
	change(func(list []*func(*Letter)) []*func(*Letter) { return append(list, f) })
	return func() {
		change(func(list []*func(*Letter)) []*func(*Letter) {
			return slices.DeleteFunc(list, func(o *func(*Letter)) bool { return o == f })
		})
	}
}

// notifyFollowers passes the original message r to the callbacks of Follow.
func (s *Sender) notifyFollowers(from Source, reason deadletter.Reason, r *block.Record, targets []*routing.Queue) {
	list := s.followers.Load()
	if list == nil {
		return
	}
	for _, tell := range *list {
		(*tell)(&Letter{VHost: from.VHost, Queue: from.Queue, Reason: reason.String(), Exchange: r.Exchange, RoutingKey: r.RoutingKey,
			Properties: r.Properties, BodySize: len(r.Body), Targets: targets})
	}
}

// notifyDropped is notifyFollowers for dead letters whose exchange does not exist.
func (s *Sender) notifyDropped(from Source, l *queue.DeadLetterBatch) {
	for i := 0; i < len(l.Records) && s.followers.Load() != nil; i++ {
		var r block.Record
		if _, err := block.Parse(l.Records[i].Record, l.Records[i].Tail, &r); err == nil {
			s.notifyFollowers(from, l.Reason, &r, nil)
		}
	}
}
