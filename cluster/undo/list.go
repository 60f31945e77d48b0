package undo

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// Entry describes messages of a name with one reason.
type Entry struct {
	Name
	Reason               string
	Messages, Bytes      uint64
	First, Last, Expires time.Time
}

// List returns what the matching bins can restore. A deleted queue has an entry without messages,
// beside any for its messages.
func (b *Bins) List(ctx context.Context, match func(Name) bool) (list []Entry, _ error) {
	s := b.opts.State()
	for _, v := range binsIn(s, match) {
		if v.kind == restored {
			continue
		}
		a, err := b.locate(ctx, v, time.Time{})
		if err != nil {
			return nil, err
		}
		done, err := b.restoredIn(ctx, v)
		if err != nil {
			return nil, err
		}
		e := Entry{Name: v.Name, Reason: v.reason(), Messages: unrestored(a.Stats, a.Offset, a.Stats.Next, done), Bytes: uint64(a.Stats.Bytes),
			First: time.UnixMilli(a.Stats.FirstTime), Last: time.UnixMilli(a.Stats.LastTime)}
		if v.isCopy() {
			e.First, e.Last = v.keptSince(), v.keptSince()
		}
		if e.Expires = e.First.Add(v.age()); e.Messages == 0 {
			continue
		}
		if v.kind == definitions {
			e.Reason, e.Messages, e.Bytes = Deleted, 0, 0
		}
		list = append(list, e)
	}
	for q := range s.Shelves() {
		if n := NameOf(s, q); match(n) {
			list = append(list, Entry{Name: n, Reason: Deleted})
		}
	}
	return list, nil
}

// unrestored counts the messages with offsets in [from, to) that are not in done.
func unrestored(of stream.Stats, from, to uint64, done []queue.Range) uint64 {
	n := of.Count(from, to)
	for _, r := range done {
		n -= min(of.Count(max(r.First, from), min(r.Last+1, to)), n)
	}
	return n
}

func (v bin) argument(name string) wire.Value {
	args, _ := wire.ParseTable(v.def.Arguments) // this package has written them
	value, _ := args.Get(name)
	return value
}

func (v bin) age() time.Duration {
	if v.isCopy() {
		return time.Duration(v.argument(argKeptFor).Int) * time.Millisecond
	}
	ms, _ := policy.ParseAge(v.argument("x-max-age").Str)
	return time.Duration(ms) * time.Millisecond
}

// noteRestored stores that offsets of a bin, which stay in it, have been restored.
func (b *Bins) noteRestored(ctx context.Context, v bin, offsets []queue.Range) error {
	data, err := binary.Append(binary.BigEndian.AppendUint64(nil, v.def.ID), binary.BigEndian, offsets)
	if err != nil {
		return err
	}
	return b.note(ctx, v.Name, restored, policy.MaxHistory, data)
}

// restoredIn returns what noteRestored has stored, ascending.
func (b *Bins) restoredIn(ctx context.Context, v bin) (list []queue.Range, err error) {
	number := binary.BigEndian.Uint64
	err = b.store.Read(ctx, v.stream(restored), time.Time{}, func(data []byte) bool {
		for rest := data[8:]; number(data) == v.def.ID && len(rest) >= 16; rest = rest[16:] {
			list = append(list, queue.Range{First: number(rest), Last: number(rest[8:])})
		}
		return true
	})
	slices.SortFunc(list, func(x, y queue.Range) int { return cmp.Compare(x.First, y.First) })
	return slices.Compact(list), err
}

// Definition returns the shelf of the last queue with the name, if that was deleted since a time.
func (b *Bins) Definition(ctx context.Context, n Name, since time.Time) (_ *meta.Queue, err error) {
	all := n.Shelves(b.opts.State()) // first, because a shelf ends after its definition is stored
	err = b.store.Read(ctx, n.stream(definitions), since, func(data []byte) bool {
		if q, err := meta.UnmarshalQueue(data); err == nil {
			all = append(all, q)
		}
		return true
	})
	if len(all) == 0 {
		return nil, err
	}
	return slices.MaxFunc(all, func(x, y *meta.Queue) int { return cmp.Compare(x.ID, y.ID) }), err
}

// ForgetDefinitions is called when a queue is back, so that no later restore repeats its bindings.
func (b *Bins) ForgetDefinitions(ctx context.Context, n Name) error {
	if q := b.opts.State().RecordStream(n.stream(definitions)); q != nil {
		return b.drop(ctx, q)
	}
	return nil
}
