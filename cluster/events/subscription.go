package events

import (
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Event is one event: a name such as queue.created, and its headers under RabbitMQ's names.
type Event struct {
	Time    time.Time
	Name    string
	Details wire.Table // must not be written to
}

// Subscription receives this node's events: its connections, channels and logins, and metadata
// changes while it is the metadata's leader.
type Subscription struct {
	publisher *Publisher
	c         chan Event
	lagged    chan struct{}
}

// Subscribe starts a subscription that buffers the given number of events, at least 1. If the
// buffer overflows, the subscription ends, see Lagged. The caller must call Close.
func (p *Publisher) Subscribe(buffer int) *Subscription {
	s := &Subscription{publisher: p, c: make(chan Event, max(buffer, 1)), lagged: make(chan struct{})}
	p.mu.Lock()
	p.subscribers[s] = struct{}{}
	p.subscribed.Store(true)
	p.mu.Unlock()
	p.RoutesChanged()
	return s
}

// Events returns the channel that delivers the events in order. It is never closed.
func (s *Subscription) Events() <-chan Event { return s.c }

// Lagged returns a channel that is closed when the buffer has overflowed. No events follow.
func (s *Subscription) Lagged() <-chan struct{} { return s.lagged }

// Close ends the subscription. It may be called again.
func (s *Subscription) Close() {
	p := s.publisher
	p.mu.Lock()
	delete(p.subscribers, s)
	p.subscribed.Store(len(p.subscribers) > 0)
	p.mu.Unlock()
	p.RoutesChanged()
}

// notifySubscribers hands an event to the subscribers and never waits for one.
func (p *Publisher) notifySubscribers(e Event) {
	if !p.subscribed.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for s := range p.subscribers {
		select {
		case s.c <- e:
		default:
			close(s.lagged)
			delete(p.subscribers, s)
		}
	}
	p.subscribed.Store(len(p.subscribers) > 0)
}
