package shovel

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
)

const leaveTimeout = 5 * time.Second

// private reports whether the shovel needs a queue of its own for the messages of an exchange.
func (d *definition) private() bool { return d.source.hasExchange && d.source.Queue == "" }

// backlogQueue returns the name of that queue. It outlives connections, so no restart, move or
// failure of the shovel deletes its backlog.
func (s *shovel) backlogQueue() string {
	return s.backlogOf(s.parameter, s.links.Broker.LastingID())
}

func (d *definition) backlogOf(p *meta.Parameter, clusterID string) string {
	return link.UniqueName(backlogPrefix+p.Name, clusterID, p.VHost, d.source.Exchange, d.source.Key)
}

const backlogPrefix = "shovel: "

// IsBacklog reports whether q is the backlog queue of a shovel, which may run in another cluster.
func IsBacklog(q *meta.Queue) bool {
	return strings.HasPrefix(q.Name, backlogPrefix) && link.IsUniqueName(q.Name)
}

// declarePrivate declares the backlog queue, or else one that ends with the connection. The former
// is a quorum queue, so that the shovel goes on when a node of its source is lost. It never expires,
// because the source cannot tell a deleted shovel from one that is out of reach.
func (s *shovel) declarePrivate(ctx context.Context, c link.Conn) (*wire.QueueDeclareOk, error) {
	if s.exclusive {
		answer, err := c.Call(ctx, &wire.QueueDeclare{Exclusive: true})
		q, _ := answer.(*wire.QueueDeclareOk)
		return q, err
	}
	arguments := wire.Table{}.Set("x-queue-type", wire.String("quorum"))
	return link.EnsureQueue(ctx, c, wire.QueueDeclare{Queue: s.backlogQueue(), Durable: true, Arguments: arguments})
}

// unbindBacklog keeps a backlog queue that the shovel does not read from filling.
func (s *shovel) unbindBacklog(ctx context.Context, c link.Conn) {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout) // the answer may wait behind deliveries
	defer cancel()
	// A user who may not unbind the queue has not bound it.
	_, _ = c.Call(ctx, &wire.QueueUnbind{Queue: s.backlogQueue(), Exchange: s.source.Exchange, RoutingKey: s.source.Key})
}

// refusesBacklog reports whether the source has refused the backlog queue. The shovel's user may
// have rights only on queues that the broker names.
func (s *shovel) refusesBacklog(err error) bool {
	return s.private() && !s.exclusive && (link.HasCode(err, wire.AccessRefused) || link.HasCode(err, wire.PreconditionFailed))
}

// leave implements link.Job.Leave. It deletes the backlog queue with the shovel. A new definition that
// has no use for the queue deletes it only if it is empty.
func (s *shovel) leave() {
	if !s.private() {
		return
	}
	p := s.links.Broker.State().Parameter(s.parameter.VHost, Component, s.parameter.Name)
	if p != nil {
		// A definition that is invalid now may be corrected later.
		next, err := newShovel(s.links, p)
		if own := s.backlogQueue(); err != nil || next.source.queueName() == own || next.private() && next.backlogQueue() == own && s.sharesSource(next) {
			return
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	source := s.source.uris[0]
	c, err := s.links.Dial(ctx, s.source.uris, s.dialOptions(&s.source))
	if err == nil {
		defer c.Close()
		source = c.URI()
		if p == nil {
			_, err = c.Call(ctx, &wire.QueueDelete{Queue: s.backlogQueue()})
		} else {
			err = s.retireBacklog(ctx, c)
		}
	}
	if err != nil && !link.HasCode(err, wire.NotFound) {
		s.links.Warn("a deleted or changed shovel leaves its former queue at the source", "vhost", s.parameter.VHost,
			"name", s.parameter.Name, "source", source.String(), "queue", s.backlogQueue(), "reason", err)
	}
}

// retireBacklog unbinds the backlog queue, and deletes it or says why it stays.
func (s *shovel) retireBacklog(ctx context.Context, c link.Conn) error {
	s.unbindBacklog(ctx, c)
	q, err := link.EnsureQueue(ctx, c, wire.QueueDeclare{Queue: s.backlogQueue(), Passive: true})
	if err != nil {
		return err
	}
	if q.MessageCount > 0 || q.ConsumerCount > 0 {
		return fmt.Errorf("it has %d messages and %d consumers", q.MessageCount, q.ConsumerCount)
	}
	// RabbitMQ refuses if-empty for a quorum queue.
	_, err = c.Call(ctx, &wire.QueueDelete{Queue: q.Queue, IfEmpty: link.IsBrokerd(c)})
	return err
}

// sharesSource reports whether two definitions may reach the same vhost. Another address does not
// rule that out, and is what an operator sets to repair a shovel.
func (s *shovel) sharesSource(other *shovel) bool {
	return slices.ContainsFunc(other.source.uris, func(u link.URI) bool { return s.links.VHostOf(u) == s.links.VHostOf(s.source.uris[0]) })
}
