package cluster

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// Inspect finds a queue that a's user may read. engine is as for QueueEngine. Errors: 403, 404, 405.
func (a *Access) Inspect(name string) (q *meta.Queue, engine *queue.Queue, err error) {
	if q, _, err = a.readable(name); err != nil {
		return nil, nil, err
	}
	return q, a.broker.QueueEngine(q.ID), nil
}

// QueueEngine returns the engine of a queue, nil for a stream or if another node leads it.
func (b *Broker) QueueEngine(id uint64) *queue.Queue {
	if e := b.engines.get(id); e != nil {
		return e.queue
	}
	return nil
}

// QueueStats describes a queue that this node leads.
type QueueStats struct {
	queue.Status
	Waits       queue.Waits
	UnusedSince int64 // Unix milliseconds, see queue.UnusedSince
	LastActive  int64 // Unix milliseconds, see queue.Sample; 0 for never
	Totals      msgstat.Counts
	// Policy and OperatorPolicy name the policies that apply, if any.
	Policy, OperatorPolicy string
	// ExclusiveConsumer and SingleActiveConsumer are consumer tags, see queue.Queue.Holders.
	ExclusiveConsumer, SingleActiveConsumer string
	// MovingTo is the ID of the node to which the queue is being moved, if any. Copied counts the
	// messages sent there so far.
	MovingTo string
	Copied   int64
}

// QueueStats returns a queue's stats; ok is false if another node leads it. It does not block and
// takes no lock that the message path uses.
func (b *Broker) QueueStats(id uint64) (f QueueStats, ok bool) {
	e := b.engines.get(id)
	if e == nil {
		return f, false
	}
	f = QueueStats{Status: e.meter().Counters(), UnusedSince: e.meter().UnusedSince(),
		LastActive: e.meter().LastActive(), Totals: e.meter().Totals(), Waits: e.meter().Waits()}
	if p := e.policies.Load(); p != nil {
		f.Policy, f.OperatorPolicy = p[0], p[1]
	}
	f.ExclusiveConsumer, f.SingleActiveConsumer = e.meter().Holders()
	f.MovingTo, f.Copied = b.leaders.Moving(id)
	return f, true
}

// Gauge reads the counters that a local queue's engine last published. Callers that scan all queues
// keep it, because the lookups would otherwise dominate the scan.
type Gauge interface {
	Counters() queue.Status
	Totals() msgstat.Counts
	UnusedSince() int64
	LastActive() int64
	Saturated() int64
	Waits() queue.Waits
	Holders() (exclusive, singleActive string)
}

// Gauge returns a queue's gauge, or nil if another node leads it. The gauge is valid until the
// queue's metadata changes.
func (b *Broker) Gauge(id uint64) Gauge {
	if e := b.engines.get(id); e != nil {
		return e.meter()
	}
	return nil
}

// QueueContents returns queue.Queue.Contents for a queue that this node leads, and zeros otherwise.
func (b *Broker) QueueContents(id uint64) (c queue.Contents) {
	if e := b.engines.get(id); e != nil {
		return e.meter().Contents()
	}
	return c
}

// QueueSample is one result of SampleQueues.
type QueueSample struct {
	Gauge
	Def    *meta.Queue
	Active bool // the queue was used since the previous sample
}

// SampleQueues yields the queues that this node leads, by their ids. now is in Unix milliseconds.
// One goroutine at a time may use it.
func (b *Broker) SampleQueues(now int64) iter.Seq2[uint64, QueueSample] {
	return func(yield func(uint64, QueueSample) bool) {
		for _, e := range b.engines.all() {
			if !yield(e.def.ID, QueueSample{e.meter(), e.def, e.meter().Sample(now)}) {
				return
			}
		}
	}
}

// Setting is a value that an argument or policy provides for a queue or exchange.
type Setting struct {
	Key    string // the policy key, or the argument's name if there is none
	Value  any    // string, int64, float64 or bool; for anything else the name of its type
	Origin policy.Origin
	// Ignored explains why the value has no effect. It is empty for a value that applies.
	Ignored string
}

// EffectiveSettings lists the settings of a queue or exchange, sorted by key, and returns the
// policies that apply. Exactly one of q and x must be nil.
func (b *Broker) EffectiveSettings(q *meta.Queue, x *meta.Exchange) (list []Setting, effective policy.Effective) {
	var args wire.Table
	var origins policy.Origins
	if q != nil {
		args, _ = wire.ParseTable(q.Arguments) // validated before they were stored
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
		case q != nil && !validArgument(f.Name, args):
			set.Ignored = "has an invalid value"
		case q != nil && f.Name == argQueueType && f.Value.Str != q.Type:
			set.Ignored = "the queue is now a " + q.Type + " queue"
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
	if q != nil {
		list = addUndoSettings(list, b.SettingsOf(q))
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

// plainValue converts an argument's value for JSON.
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
