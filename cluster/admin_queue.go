package cluster

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// Act returns an Access without a connection, for one administrative operation bounded by ctx. A nil
// user may do everything, under the name of ctx's actor. The Access counts against no limit and need
// not be closed. Errors: *meta.NameError if the vhost does not exist, 403 if user may not use it.
func (b *Broker) Act(ctx context.Context, user *auth.Identity, vhost string) (*Access, error) {
	if b.State().VHost(vhost) == nil {
		return nil, &meta.NameError{Err: meta.ErrNoVHost, Name: vhost}
	}
	if user == nil {
		user = auth.Identity{Name: membership.ActorOf(ctx)}.Elevate()
	}
	if !user.AllowsVHost(vhost) {
		return nil, errAccessRefused(fmt.Sprintf("access to vhost '%s' refused for user '%s'", vhost, user.Name))
	}
	return &Access{broker: b, user: user, vhost: vhost, conn: connection{broker: b}, ctx: ctx}, nil
}

// Inspect finds a queue that a's user may read. engine is nil if another node leads it. Errors: 403, 404, 405.
func (a *Access) Inspect(name string) (q *meta.Queue, engine *queue.Queue, err error) {
	r := resource{kindQueue, cleanName(name), a.vhost}
	if err := a.check(auth.Read, r); err != nil {
		return nil, nil, err
	}
	if q, _, err = a.reach(r); err != nil {
		return nil, nil, err
	}
	if e := a.broker.engines.get(q.ID); e != nil {
		engine = e.queue
	}
	return q, engine, nil
}

// QueueEngine returns the engine of a queue, nil if another node leads it.
func (b *Broker) QueueEngine(id uint64) *queue.Queue {
	if e := b.engines.get(id); e != nil {
		return e.queue
	}
	return nil
}

// QueueStats are the figures of a queue that this node leads.
type QueueStats struct {
	queue.Status
	UnusedSince int64 // Unix milliseconds, see queue.UnusedSince
	LastActive  int64 // Unix milliseconds, see queue.Sample; 0 for never
	Totals      queue.Totals
	// Policy and OperatorPolicy name those in force, empty for none.
	Policy, OperatorPolicy string
	// ExclusiveConsumer and SingleActiveConsumer are consumer tags, see queue.Queue.Holders.
	ExclusiveConsumer, SingleActiveConsumer string
	// MovingTo is the id of the node that the queue is being moved to, empty if it stays; Copied are the messages sent there so far.
	MovingTo string
	Copied   int64
}

// QueueStats returns the figures of a queue; ok is false if another node leads it. It waits for nothing and takes no lock that the
// message path takes.
func (b *Broker) QueueStats(id uint64) (f QueueStats, ok bool) {
	e := b.engines.get(id)
	if e == nil {
		return f, false
	}
	f = QueueStats{Status: e.queue.Counters(), UnusedSince: e.queue.UnusedSince(),
		LastActive: e.queue.LastActive(), Totals: e.queue.Totals()}
	if p := e.policies.Load(); p != nil {
		f.Policy, f.OperatorPolicy = p[0], p[1]
	}
	f.ExclusiveConsumer, f.SingleActiveConsumer = e.queue.Holders()
	f.MovingTo, f.Copied = b.leaders.Moving(id)
	return f, true
}

// Gauge shows what a queue that this node leads has, as of its last turn. It is for passes over all queues, in which looking each one up would take
// most of the time.
type Gauge interface {
	Counters() queue.Status
	Totals() queue.Totals
	UnusedSince() int64
	LastActive() int64
	Saturated() int64
	Holders() (exclusive, singleActive string)
}

// Gauge returns the gauge of a queue, nil if another node leads it. It is right for as long as the metadata of the queue do not change.
func (b *Broker) Gauge(id uint64) Gauge {
	if e := b.engines.get(id); e != nil {
		return e.queue
	}
	return nil
}

// QueueContents returns what queue.Queue.Contents does for a queue that this node leads, zeros for others.
func (b *Broker) QueueContents(id uint64) (c queue.Contents) {
	if e := b.engines.get(id); e != nil {
		return e.queue.Contents()
	}
	return c
}

// QueueSample is a queue that this node leads.
type QueueSample struct {
	Gauge
	Active bool // something has happened to it since the sample before
}

// SampleQueues yields the queues that this node leads, by their ids. now is in Unix milliseconds. One goroutine at a time may use it.
func (b *Broker) SampleQueues(now int64) iter.Seq2[uint64, QueueSample] {
	return func(yield func(uint64, QueueSample) bool) {
		for _, e := range b.engines.all() {
			if !yield(e.def.ID, QueueSample{e.queue, e.queue.Sample(now)}) {
				return
			}
		}
	}
}

// Setting is one value in force on a queue or exchange, or one that another one wins over.
type Setting struct {
	Key    string // of the policy, or the argument for what only arguments set
	Value  any    // string, int64, float64 or bool; for anything else the name of its type
	Origin policy.Origin
	// Ignored says why it has no effect, empty if it has.
	Ignored string
}

// EffectiveSettings returns what arguments and policies make of a queue or exchange of the state, by key, and the names of the
// policies. One of q and x is nil.
func (b *Broker) EffectiveSettings(q *meta.Queue, x *meta.Exchange) (list []Setting, effective policy.Effective) {
	var args wire.Table
	var origins policy.Origins
	if q != nil {
		args, _ = wire.ParseTable(q.Arguments) // those in the state were parsed before
		effective = b.Policies(q.VHost).ForQueue(q.Name, q.Type)
		_, origins = policy.QueueSettings(args, effective)
	} else {
		args, _ = wire.ParseTable(x.Arguments)
		effective = b.Policies(x.VHost).ForExchange(x.Name, x.Type)
		_, origins = policy.ExchangeSettings(args, effective)
	}
	inert := inertArguments(args)
	shown := make(map[string]bool, len(args))
	for _, f := range args {
		key := policy.KeyOfArgument(f.Name)
		o, used := origins[key]
		set := Setting{Key: key, Value: plainValue(f.Value), Origin: policy.Origin{Source: policy.Argument}}
		switch {
		case used && o.Source != policy.Argument:
			set.Ignored = "overruled by " + o.String()
		case slices.Contains(inert, f.Name):
			set.Ignored = "has no meaning here"
		}
		shown[key] = set.Ignored == ""
		list = append(list, set)
	}
	for _, v := range effective.Values {
		set := Setting{Key: v.Key, Value: v.Number, Origin: v.Origin}
		if v.IsText {
			set.Value = v.Text
		}
		if o, used := origins[v.Key]; shown[v.Key] && used && o.Source == policy.Argument {
			set.Ignored = "overruled by the argument"
		}
		list = append(list, set)
	}
	for _, k := range effective.Skipped {
		source := policy.Policy
		if k.Operator {
			source = policy.OperatorPolicy
		}
		list = append(list, Setting{Key: k.Key, Origin: policy.Origin{Source: source, Policy: k.Policy}, Ignored: k.Why})
	}
	slices.SortStableFunc(list, func(a, b Setting) int {
		return cmp.Or(strings.Compare(a.Key, b.Key), cmp.Compare(len(a.Ignored), len(b.Ignored)))
	})
	return list, effective
}

// plainValue returns the value of an argument as JSON has it.
func plainValue(v wire.Value) any {
	switch {
	case v.IsInteger():
		return v.Int
	case v.Kind == wire.KindBool:
		return v.Int != 0
	case v.Kind == wire.KindString:
		return v.Str
	case v.Kind == wire.KindDouble, v.Kind == wire.KindFloat:
		return v.Float
	}
	return v.Kind.String()
}
