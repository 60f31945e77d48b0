package republish

import (
	"cmp"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/routing"
)

// Source describes the queue that dead-letters messages.
type Source struct {
	VHost, Queue string
	Quorum       bool
	AtLeastOnce  bool // its effective dead-letter strategy is at-least-once
	// Exchange and RoutingKey are its dead-letter exchange and routing key, nil if not set.
	Exchange, RoutingKey *string
	// MayRefuse is set if the queue must learn which dead letters a full target refuses. It reports
	// whether a queue on this node may do so.
	MayRefuse func(id uint64) bool
	// Routes are those that go with these settings. Nil means the current ones.
	Routes *routing.Snapshot
	// Late says that Routes may be old: their queues may have moved or been deleted since.
	Late bool
}

// DeadLetterCounts returns how many messages were sent to dead-letter exchanges, by reason. all
// includes quorum, and quorum includes atLeastOnce.
func (s *Sender) DeadLetterCounts() (all, quorum, atLeastOnce map[deadletter.Reason]uint64) {
	all, quorum, atLeastOnce = map[deadletter.Reason]uint64{}, map[deadletter.Reason]uint64{}, map[deadletter.Reason]uint64{}
	for r := deadletter.Reason(1); int(r) < len(s.classic); r++ {
		atLeastOnce[r] = s.atLeastOnce[r].Load()
		quorum[r] = s.quorum[r].Load() + atLeastOnce[r]
		all[r] = s.classic[r].Load() + quorum[r]
	}
	return all, quorum, atLeastOnce
}

// Discards returns the counters that the node's quorum queues share, or those of its classic
// queues.
func (s *Sender) Discards(quorum bool) *queue.DiscardCounts {
	if quorum {
		return &s.quorumDiscards
	}
	return &s.classicDiscards
}

// DeadLetter routes l through the source's dead-letter exchange. Messages that cannot be sent at
// once stay with the source queue, which passes them again with l.To set. They then go to that
// queue even if the exchange has changed since they were routed.
func (s *Sender) DeadLetter(from Source, l *queue.DeadLetterBatch) {
	vhost := cmp.Or(from.Routes, s.opts.Routes()).VHost(from.VHost)
	var x *routing.Exchange
	if vhost != nil && from.Exchange != nil {
		x = vhost.Exchange(*from.Exchange)
	}
	var present routes // stays zero while the exchange is missing, so that it pins no snapshot
	if x != nil {
		present = routes{vhost, x}
	}
	samples, waited := l.Unrouted()
	if vhost == nil || l.To == 0 && (x == nil || present.routesAny(from, samples)) {
		for i := range l.Records {
			if vhost != nil && (from.Exchange == nil || !l.KeepUnrouted(i, present)) {
				l.Undelivered(i)
			}
		}
		if vhost != nil && x == nil && !from.AtLeastOnce && l.Reason <= deadletter.DeliveryLimit {
			s.Discards(from.Quorum).Dropped[l.Reason].Add(uint64(len(l.Records)))
			s.notifyDropped(from, l)
			l.Lose(len(l.Records), nil)
		}
		l.Done()
		return
	}
	to, known := s.fixedTarget(vhost, l)
	if !known {
		return
	}
	out, now := s.Outgoing(l), s.opts.Clock.Time()
	var targets []*routing.Queue
	kept := 0
	former, changed := waited.(routes)
	changed = changed && former != present
	for i, letter := range l.Records {
		d, err := newDeadMessage(from, l.Reason, letter, now)
		if err != nil {
			s.opts.Logger.Error("a message could not be dead-lettered", "vhost", from.VHost, "queue", from.Queue, "error", err)
			l.Lose(1, nil)
			continue
		}
		if to != nil {
			out.Add(to, &d.record, i, false)
			continue
		}
		targets = present.targets(targets[:0], &d)
		if from.Late {
			targets = s.locate(from.VHost, targets)
		}
		waits := len(targets) == 0 || changed && len(former.targets(nil, &d)) == 0
		if waits && l.KeepUnrouted(i, present) {
			kept++
			continue
		}
		only := len(targets) == 1
		targets = slices.DeleteFunc(targets, func(t *routing.Queue) bool {
			cycle := deadletter.Cycle(d.record.Properties, t.Def.Name, l.Reason, d.record.Flags.Deaths())
			if cycle {
				s.opts.Logger.Warn("message dropped: dead-lettering goes in a circle without a rejection",
					"vhost", from.VHost, "queue", from.Queue, "target", t.Def.Name)
			}
			return cycle
		})
		if len(targets) == 0 {
			l.Lose(1, d.keys[0])
		}
		s.notifyFollowers(from, l.Reason, &d.was, targets)
		if len(targets) == 0 {
			l.Undelivered(i)
		}
		for _, t := range targets {
			if !sendLater(t, l, i) && (from.MayRefuse == nil || !from.MayRefuse(t.Def.ID) || !l.SendLater(t.Def.ID, i)) {
				out.Add(t, &d.record, i, only)
			}
		}
	}
	counts := &s.classic
	if from.Quorum {
		counts = &s.quorum
		if from.AtLeastOnce {
			counts = &s.atLeastOnce
		}
	}
	if to == nil && int(l.Reason) < len(counts) {
		counts[l.Reason].Add(uint64(len(l.Records) - kept))
	}
	s.Send(out, l)
}

// locate replaces queues of earlier routes by their current counterparts, and leaves out deleted ones.
func (s *Sender) locate(vhost string, queues []*routing.Queue) []*routing.Queue {
	current, found := s.opts.Routes().VHost(vhost), queues[:0]
	if current == nil {
		return found
	}
	for _, q := range queues {
		if there := current.Present(q); there != nil {
			found = append(found, there)
		}
	}
	return found
}

// routes is a dead-letter exchange in one routing snapshot. The zero value is a missing exchange.
type routes struct {
	vhost    *routing.VHost
	exchange *routing.Exchange
}

// targets appends the queues that d is routed to.
func (r routes) targets(buf []*routing.Queue, d *deadMessage) []*routing.Queue {
	if r.exchange == nil {
		return buf
	}
	buf, _ = r.vhost.RouteMessage(buf, r.exchange, &exchange.Message{Key: d.keys[0], Extra: d.keys[1:], Headers: d.headers, Envelope: d.record.Envelope})
	return buf
}

// routesAny reports whether one of the samples, which were unroutable before, now has a target.
func (r routes) routesAny(from Source, samples []queue.Sample) bool {
	return slices.ContainsFunc(samples, func(s queue.Sample) bool {
		d, err := newDeadMessage(from, s.Reason, s.DeadLetter, time.Now())
		return err == nil && len(r.targets(nil, &d)) > 0
	})
}

// WhenChanged implements queue.Router.WhenChanged for the queue that from describes. After pause,
// it polls the target queue to, or the routes if to is 0, and calls again once what it observes
// differs from since. A target queue is retried after fullPause in any case.
func (s *Sender) WhenChanged(from func() Source, to uint64, since any, pause time.Duration, again func(seen any)) {
	look := func() any {
		f := from()
		vhost := s.opts.Routes().VHost(f.VHost)
		switch {
		case to != 0:
			return s.occupancy(vhost, to)
		case vhost != nil && f.Exchange != nil && vhost.Exchange(*f.Exchange) == nil:
			return noExchange{}
		}
		return vhost // replaced on every change of an exchange, queue or binding
	}
	begin := time.Now()
	s.poll(pause, func() bool {
		seen := look()
		retry := seen != since || to != 0 && time.Since(begin) >= fullPause
		if retry {
			again(seen)
		}
		return retry
	})
}

// noExchange is what WhenChanged observes while the dead-letter exchange is missing.
type noExchange struct{}

// deadMessage is a message that is being dead-lettered.
type deadMessage struct {
	was     block.Record // the original
	record  block.Record // the dead letter
	keys    [][]byte     // routing keys
	headers []byte
}

// newDeadMessage makes a dead letter of a message.
func newDeadMessage(from Source, reason deadletter.Reason, letter queue.DeadLetter, now time.Time) (d deadMessage, err error) {
	if _, err := block.Parse(letter.Record, letter.Tail, &d.was); err != nil {
		return d, err
	}
	r := d.was
	properties, keys, err := deadletter.Letter(r.Properties, r.Exchange, r.RoutingKey, deadletter.Options{
		Queue: from.Queue, Reason: reason, Now: now.Unix(), RoutingKey: from.RoutingKey,
	})
	if err != nil {
		return d, err
	}
	var m message
	if err := m.scan(properties); err != nil {
		return d, err
	}
	m.renew(&r, now.UnixMilli()) // no deadline: Letter has removed the expiration
	if from.RoutingKey == nil {
		keys = r.AppendHiddenKeys(keys)
	} else {
		r.HiddenKeys = nil
	}
	r.Exchange = nil
	if from.Exchange != nil {
		// A message that waited for its target is sent even if the setting has since changed to a
		// name that no exchange can have.
		r.Exchange = []byte(*from.Exchange)[:min(len(*from.Exchange), block.MaxNameLen)]
	}
	r.RoutingKey, r.DeliveryCount, r.Flags = keys[0], cmp.Or(letter.Failures, r.DeliveryCount), r.Flags.Died()
	d.record, d.keys, d.headers = r, keys, m.view.Headers
	return d, nil
}
