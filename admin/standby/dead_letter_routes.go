package standby

import (
	"context"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// A rescue merges no definitions. But a queue that it declares must not lose the rescued messages when
// they expire or are rejected, so it comes with the route of its dead letters.

// letterRoutes are the parts of such routes that the primary lacks.
type letterRoutes struct {
	Exchanges []*meta.Exchange
	Queues    []*meta.Queue
	Bindings  []*meta.Binding
	// Needed has the queues of the request that were never copied, and have a dead-letter exchange.
	Needed map[uint64]bool
}

// letterSearch finds the letterRoutes of a rescue. It yields each definition once.
type letterSearch struct {
	broker      *cluster.Broker
	own, theirs *meta.State
	known       uint64 // see progress
	seen        map[meta.Entity]bool
}

// add adds the route of q to routes if the primary lacks q. ls may be nil.
func (ls *letterSearch) add(routes *letterRoutes, q *meta.Queue) {
	if ls == nil || q.Type == meta.TypeStore {
		return
	}
	if q.ID > ls.known && ls.broker.SettingsOf(q).DeadLetters {
		if routes.Needed == nil {
			routes.Needed = map[uint64]bool{}
		}
		routes.Needed[q.ID] = true
	}
	if ls.theirs.Queue(q.VHost, q.Name) == nil {
		ls.addTargetOf(routes, q)
	}
}

func (ls *letterSearch) addTargetOf(routes *letterRoutes, q *meta.Queue) {
	set := ls.broker.SettingsOf(q)
	if target := check.DeadLetterTarget(q.VHost, set); target != nil {
		ls.visit(routes, ls.own.Namesake(target), set.DeadLetterRoutingKey)
	}
}

// visit adds a queue or an exchange, which may be nil, and what follows it. key is the routing key of all
// dead letters, or nil if they keep their own.
func (ls *letterSearch) visit(routes *letterRoutes, entity meta.Entity, key *string) {
	switch e := entity.(type) {
	case *meta.Queue:
		if ls.takes(e) {
			routes.Queues = append(routes.Queues, e)
			ls.addTargetOf(routes, e)
		}
	case *meta.Exchange:
		if !e.BuiltIn() && ls.takes(e) {
			routes.Exchanges = append(routes.Exchanges, e)
		}
		missing := ls.theirs.Namesake(e) == nil
		for b := range ls.own.BindingsFrom(e.VHost, e.Name) {
			if key != nil && e.Type == exchange.Direct && b.RoutingKey != *key {
				continue
			}
			// From an exchange that the primary has, it may have removed any other binding on purpose.
			if to, uncopied := ls.destinationOf(b); (missing || uncopied) && ls.takes(b) {
				routes.Bindings = append(routes.Bindings, b)
				ls.visit(routes, to, key)
			}
		}
	}
}

// takes reports whether the primary lacks a definition that a standby would have. It says so only once.
func (ls *letterSearch) takes(e meta.Entity) bool {
	if ls.seen[e] || !ls.own.Lasts(e, meta.ThroughStandby) || ls.theirs.Namesake(e) != nil {
		return false
	}
	ls.seen[e] = true
	return true
}

// destinationOf returns that of b, and whether the primary has never had it, as far as one can tell.
func (ls *letterSearch) destinationOf(b *meta.Binding) (_ meta.Entity, uncopied bool) {
	if b.DestinationKind == meta.ToExchange {
		x := &meta.Exchange{VHost: b.VHost, Name: b.Destination}
		return ls.own.Namesake(x), ls.theirs.Namesake(x) == nil
	}
	q := ls.own.Queue(b.VHost, b.Destination)
	if q == nil {
		return nil, false
	}
	return q, q.ID > ls.known && ls.theirs.Namesake(q) == nil
}

// declareRoutes is the primary's side. It changes no definition that exists.
func (l *vhostResolver) declareRoutes(ctx context.Context) error {
	var sent, placed []meta.Entity
	for _, x := range l.r.Letters.Exchanges {
		sent = append(sent, x)
	}
	for _, q := range l.r.Letters.Queues {
		sent = append(sent, q)
	}
	for _, b := range l.r.Letters.Bindings {
		sent = append(sent, b)
	}
	for _, e := range sent {
		e, err := l.place(ctx, e)
		if err != nil {
			return err
		}
		if e != nil {
			placed = append(placed, e)
		}
	}
	if len(placed) == 0 {
		return nil
	}
	return l.s.createAll(ctx, placed, nil)
}

// destroysExpired reports whether the TTL of the queue with an ID leaves nothing of its messages.
func (s *Service) destroysExpired(id uint64) bool {
	q := s.broker.State().QueueByID(id)
	if q == nil {
		return false
	}
	set := s.broker.SettingsOf(q)
	return set.MessageTTL >= 0 && !set.DeadLetters && !set.Undo
}
