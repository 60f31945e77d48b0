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
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/clock"
)

// PublisherOptions are what a Publisher needs to know of the broker. All must be set.
type PublisherOptions struct {
	// Routes returns the current routes.
	Routes func() *routing.Snapshot
	Sender *Sender
	Logger *slog.Logger
}

// Publisher publishes dead letters. It is safe for concurrent use and never waits.
type Publisher struct {
	opts                         PublisherOptions
	classic, quorum, atLeastOnce [deadletter.DeliveryLimit + 1]atomic.Uint64 // messages by reason

	// followers are told of dead letters; nil if there are none. The list does not change, mu is held while it is replaced.
	followers atomic.Pointer[[]*func(*Letter)]
	mu        sync.Mutex
}

// New returns a Publisher.
func New(o PublisherOptions) *Publisher { return &Publisher{opts: o} }

// Source is the queue that gives up messages.
type Source struct {
	VHost, Queue string
	Quorum       bool
	AtLeastOnce  bool // its strategy in effect
	// Exchange is its dead-letter exchange, RoutingKey the key that its dead letters get; nil for none.
	Exchange, RoutingKey *string
}

// Counts returns the messages that were on their way to a dead-letter exchange, by why they left their queue.
// quorum is the share of quorum queues in all, atLeastOnce that of this strategy in quorum.
func (p *Publisher) Counts() (all, quorum, atLeastOnce map[deadletter.Reason]uint64) {
	all, quorum, atLeastOnce = map[deadletter.Reason]uint64{}, map[deadletter.Reason]uint64{}, map[deadletter.Reason]uint64{}
	for r := deadletter.Reason(1); int(r) < len(p.classic); r++ {
		atLeastOnce[r] = p.atLeastOnce[r].Load()
		quorum[r] = p.quorum[r].Load() + atLeastOnce[r]
		all[r] = p.classic[r].Load() + quorum[r]
	}
	return all, quorum, atLeastOnce
}

// Publish publishes what a queue gives up. What is for queues of other nodes the queue sends when it may go, by another call with l.To: it
// goes there whatever has become of the exchange since it was routed.
func (p *Publisher) Publish(from Source, l *queue.DeadLetterBatch) {
	vhost := p.opts.Routes().VHost(from.VHost)
	var x *routing.Exchange
	if vhost != nil && from.Exchange != nil {
		x = vhost.Exchange(*from.Exchange)
	}
	var present routes // which must not keep a snapshot alive for as long as the exchange is missing
	if x != nil {
		present = routes{vhost, x}
	}
	samples, waited := l.Unrouted()
	if vhost == nil || l.To == 0 && (x == nil || present.leadOn(from, samples)) {
		if vhost != nil && from.Exchange != nil {
			for i := range l.Records {
				l.KeepUnrouted(i, present)
			}
		}
		l.Done()
		return
	}
	to, known := p.opts.Sender.Addressee(vhost, l)
	if !known {
		return
	}
	out, now := p.opts.Sender.Outgoing(l), time.Now()
	var targets []*routing.Queue
	kept := 0
	former, changed := waited.(routes)
	changed = changed && former != present
	for i, letter := range l.Records {
		d, err := newDeadMessage(from, l.Reason, letter, now)
		if err != nil {
			p.opts.Logger.Error("a message could not be dead-lettered", "vhost", from.VHost, "queue", from.Queue, "error", err)
			continue
		}
		if to != nil {
			out.Add(to, &d.record, i, false)
			continue
		}
		targets = present.targets(targets[:0], &d)
		waits := len(targets) == 0 || changed && len(former.targets(nil, &d)) == 0
		if waits && l.KeepUnrouted(i, present) {
			kept++
			continue
		}
		p.notifyFollowers(from, l.Reason, &d.was, targets)
		for _, t := range targets {
			if deadletter.Cycle(d.record.Properties, t.Def.Name, l.Reason) {
				p.opts.Logger.Warn("message dropped: dead-lettering goes in a circle without a rejection",
					"vhost", from.VHost, "queue", from.Queue, "target", t.Def.Name)
				continue
			}
			if !Later(t, l, i) {
				out.Add(t, &d.record, i, len(targets) == 1)
			}
		}
	}
	counts := &p.classic
	if from.Quorum {
		counts = &p.quorum
		if from.AtLeastOnce {
			counts = &p.atLeastOnce
		}
	}
	if to == nil && int(l.Reason) < len(counts) {
		counts[l.Reason].Add(uint64(len(l.Records) - kept))
	}
	p.opts.Sender.Send(out, l)
}

// routes are those of a dead-letter exchange at one time. The zero value is for one that is missing.
type routes struct {
	vhost    *routing.VHost
	exchange *routing.Exchange
}

// targets appends the queues of a letter to buf.
func (r routes) targets(buf []*routing.Queue, d *deadMessage) []*routing.Queue {
	if r.exchange == nil {
		return buf
	}
	return r.vhost.Route(buf, r.exchange, d.keys[0], d.keys[1:], d.headers)
}

// leadOn reports whether there is a queue for one of the letters that have found none before.
func (r routes) leadOn(from Source, samples []queue.Sample) bool {
	return slices.ContainsFunc(samples, func(s queue.Sample) bool {
		d, err := newDeadMessage(from, s.Reason, s.DeadLetter, time.Now())
		return err == nil && len(r.targets(nil, &d)) > 0
	})
}

// WhenChanged implements queue.Options.WhenChanged for the queue that from returns.
func (p *Publisher) WhenChanged(from func() Source, to uint64, since any, pause time.Duration, again func(seen any)) {
	look := func() any {
		f := from()
		vhost := p.opts.Routes().VHost(f.VHost)
		switch {
		case to != 0:
			return p.opts.Sender.Room(vhost, to)
		case vhost != nil && f.Exchange != nil && vhost.Exchange(*f.Exchange) == nil:
			return noExchange{}
		}
		return vhost // another one after each change of an exchange, a queue or a binding
	}
	p.opts.Sender.WhenChanged(look, since, pause, to != 0, again)
}

// noExchange is what there is to be seen as long as a dead-letter exchange is missing.
type noExchange struct{}

// deadMessage is a message that is being dead-lettered.
type deadMessage struct {
	was     block.Record // as it was in its queue
	record  block.Record // as it goes on
	keys    [][]byte     // to route it with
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
	var view wire.PropertyView
	if err := wire.ScanProperties(properties, &view); err != nil {
		return d, err
	}
	r.Flags &^= block.Persistent | block.Redelivered
	if view.DeliveryMode == 2 { // a queue that has refused the message does not keep it for itself, and a replicated one keeps all
		r.Flags |= block.Persistent
	}
	if from.RoutingKey == nil {
		keys = r.AppendHiddenKeys(keys)
	} else {
		r.HiddenKeys = nil
	}
	r.Exchange = nil
	if from.Exchange != nil {
		r.Exchange = []byte(*from.Exchange)
	}
	r.RoutingKey, r.Properties = keys[0], properties
	r.Arrived, r.Deadline, r.DeliveryCount = clock.Now(), 0, 0
	d.record, d.keys, d.headers = r, keys, view.Headers
	return d, nil
}
