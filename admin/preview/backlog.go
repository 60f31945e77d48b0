package preview

import (
	"cmp"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// countless is more than any number of messages or bytes. Sums stop there, so none overflows.
const countless = 1 << 60

// load is a number of messages, and an upper bound for the bytes of their bodies.
type load struct{ n, bytes uint64 }

func (l load) plus(m load) load {
	return load{min(l.n+m.n, countless), min(l.bytes+m.bytes, countless)}
}

// content is what a queue holds before the change.
type content struct {
	load           // ready, unacknowledged, delayed, or still at another broker
	letters   load // dead letters that wait for their targets
	uncounted bool
	figures   *adminv1.Queue // may be nil
}

// backlog is a queue during a change.
type backlog struct {
	*meta.Queue
	next           *meta.Queue // with the type and the arguments that it gets
	was, will      *side
	stages         []stage // from first to last; only one if its limits stay
	moved, deleted bool
	content        func() content
	deadLettered   func() bool // see Cluster.DeadLettered

	// A flow keeps its books in the rest.
	arrived  load
	unsure   bool   // arrived is an upper bound
	unkept   uint64 // the part of arrived that its senders would not have kept
	left     uint64 // messages that it has given up or refused
	staked   bool   // see flow.stake
	draining bool   // the flow is following its dead letters
}

// backlog returns the one backlog of a queue that exists at some time.
func (c *comparison) backlog(name string) *backlog {
	if c.backlogs[name] == nil {
		c.backlogs[name] = c.newBacklog(name)
	}
	return c.backlogs[name]
}

func (c *comparison) newBacklog(name string) *backlog {
	q := c.find(name)
	b := &backlog{Queue: q, next: c.converted(q), deleted: c.deleted[name] != nil}
	b.was = resolveQueue(q, c.before, c.rules)
	b.will = resolveQueue(b.next, c.after, *cmp.Or(c.Rules, &c.rules))
	b.stages = c.stagesOf(b)
	if m, ok := c.Moved[name]; ok {
		b.moved, b.was.set = true, m.Under
	}
	b.content = sync.OnceValue(func() content { return c.contentOf(q) })
	b.deadLettered = sync.OnceValue(func() bool {
		return c.created[name] == nil && !q.IsStream() && (c.DeadLettered == nil || c.DeadLettered(c.ctx, q))
	})
	return b
}

// converted returns q with the type that the change asks for, itself or by a policy, and with its
// new arguments.
func (c *comparison) converted(q *meta.Queue) *meta.Queue {
	q = c.altered.queue(q)
	if kind := c.Types[q.Name]; kind != "" {
		return ofType(q, kind)
	}
	return c.typedByPolicy(q)
}

func (c *comparison) typedByPolicy(q *meta.Queue) *meta.Queue {
	return ofType(q, cluster.TypeByPolicy(c.after, q))
}

func ofType(q *meta.Queue, kind string) *meta.Queue {
	q = new(*q)
	q.Type = kind
	return q
}

func (c *comparison) contentOf(q *meta.Queue) content {
	m := c.Moved[q.Name]
	all := content{load: load{m.Messages, m.Bytes}, uncounted: m.Uncounted}
	if c.created[q.Name] == q {
		return all
	}
	f := c.counts()[q.ID]
	all.figures = f
	all.uncounted = all.uncounted || f.GetState() != adminv1.QueueState_QUEUE_STATE_RUNNING
	all.n += f.GetMessagesReady() + f.GetMessagesUnacknowledged() + f.GetMessagesDelayed()
	all.bytes += max(f.GetMessageBytesReady()+f.GetMessageBytesUnacknowledged(), f.GetStream().GetBytes())
	if f.GetMessagesDelayed() > 0 { // the figures lack their bytes
		all.bytes = countless
	}
	all.letters = load{f.GetMessagesDlx(), f.GetMessageBytesDlx()}
	return all
}

// varies reports whether the change affects which messages b takes or gives up.
func (b *backlog) varies() bool { return len(b.stages) > 1 || b.deleted }

// ever reports whether the limits of some stage pass a test.
func (b *backlog) ever(test func(limits) bool) bool {
	return slices.ContainsFunc(b.stages, func(s stage) bool { return test(s.limits) })
}

// beyond counts the messages, of its own and the arrived ones, that b does not keep under l.
func (b *backlog) beyond(l limits) (n uint64, exact bool) {
	own := b.content()
	all := own.plus(b.arrived)
	if l.keeps {
		all = all.plus(own.letters)
	}
	exact = !own.uncounted && own.n == own.figures.GetMessagesReady() && own.letters.n == 0
	switch {
	case !l.bounded() || l.overflow == queue.BlockPublish: // that mode takes all dead letters
	case own.uncounted, exceeds(all.bytes, l.bytes):
		n, exact = all.n, false // the newest message alone may be too large
	case b.IsStream() && b.arrived.n > 0:
		n, exact = all.n, false // its limit counts more than the bodies
	case exceeds(all.n, l.length):
		n = all.n - uint64(l.length)
	}
	if !l.drops() {
		n = min(n, b.arrived.n)
	}
	if l.timed() && b.arrived.n > 0 {
		n, exact = min(n+b.arrived.n, all.n), false
	}
	return n, exact
}

// excess is what a queue gives up.
type excess struct {
	n     uint64
	exact bool
	under []stage // what can be in force when they leave
}

// shed returns what b gives up in the worst case, beyond what it has given up before.
func (b *backlog) shed() excess {
	var full []steps
	var last uint64
	least, most, exact := uint64(countless), uint64(0), !b.unsure && !b.deleted
	for _, s := range b.stages {
		n, sure := b.beyond(s.limits)
		last, least, most, exact = n, min(least, n), max(most, n), exact && sure
		if n > 0 {
			full = append(full, s.taken)
		}
	}
	// Dropping comes to the same end whenever it begins. Refusing does not.
	final := b.stages[len(b.stages)-1]
	x := excess{n: most - min(most, b.left), exact: exact && last == most && (final.drops() || least == most)}
	b.left += x.n
	for _, s := range b.stages {
		if slices.ContainsFunc(full, func(t steps) bool { return t.leadsTo(s.taken) }) {
			x.under = append(x.under, s)
			x.exact = x.exact && s.disposal == final.disposal
		}
	}
	return x
}
