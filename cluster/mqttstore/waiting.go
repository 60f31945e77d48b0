package mqttstore

import (
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Waiting is a batch of QoS 2 messages that some queues have yet to take, as another cluster gets it.
type Waiting struct {
	Digest uint64 // changes when one of the queues has taken it
	First  uint64 // orders the batches of a store
	Count  uint64 // of its messages
	Data   []byte // the IDs and names of those queues as one field, and then the fields of tagBatch
}

// backlog is a batch with the queues for which it waits.
type backlog struct {
	*batch
	digest uint64
	queues []*meta.Queue
}

// backlogs returns the batches that wait for queues of which a standby has copies, by digest. unsure
// means that this node has yet to learn of a queue.
func (e *Engine) backlogs() (all map[uint64]*backlog, unsure bool) {
	state, found := e.opts.State(), map[*batch]*backlog{}
	for id, l := range e.relay.lines {
		if id == tapped || state.Deleted(id) {
			continue
		}
		q := state.QueueByID(id)
		unsure = unsure || q == nil
		if q == nil || !q.Lasts(meta.ThroughStandby) {
			continue
		}
		name := xxhash.Sum64String(q.Name)
		for _, p := range l.parcels {
			b := found[p.batch]
			if b == nil {
				b = &backlog{batch: p.batch, digest: p.sum()}
				found[p.batch] = b
			}
			b.digest += name
			b.queues = append(b.queues, q)
		}
	}
	all = make(map[uint64]*backlog, len(found))
	for _, b := range found {
		all[b.digest] = b
	}
	return all, unsure
}

func (b *batch) sum() uint64 {
	if b.hash == 0 {
		b.hash = xxhash.Sum64(b.value)
	}
	return b.hash
}

func (b *backlog) encode() Waiting {
	var names []byte
	for _, q := range b.queues {
		names = appendBytes(appendNumbers(names, q.ID), []byte(q.Name))
	}
	return Waiting{Digest: b.digest, First: b.first, Count: uint64(b.count), Data: append(appendBytes(nil, names), b.value...)}
}

// decode returns the messages of Waiting.Data for the queues of this cluster. They count as
// redelivered, because the other cluster may have relayed them since.
func (e *Engine) decode(data fields) (list []Message) {
	state, own := e.opts.State(), map[uint64]*meta.Queue{}
	for names := fields(data.bytes()); len(names) > 0; {
		id := names.number()
		own[id] = state.AnyQueue(e.opts.VHost, string(names.bytes()))
	}
	data.number() // they get new numbers
	for len(data) > 0 {
		var r block.Record
		_, err := block.Parse(data.bytes(), nil, &r)
		var targets []uint64
		for n := data.number(); n > 0 && len(data) > 0; n-- {
			if q := own[data.number()]; q != nil {
				targets = append(targets, q.ID)
			}
		}
		if err != nil {
			e.opts.Logger.Error("a QoS 2 message of the other cluster is damaged", "error", err)
		} else if len(targets) > 0 {
			r.Flags |= block.Redelivered
			list = append(list, Message{block.AppendRecord(nil, &r), targets})
		}
	}
	return list
}

// ReadWaiting returns the batches up to the message number last that wait and that the copy lacks, for
// as long as admit accepts their sizes. The next Read reports those that wait no more as stale.
func (f *Feed) ReadWaiting(last uint64, admit func(bytes int) bool) (list []Waiting, behind bool) {
	f.e.mu.Lock()
	defer f.e.mu.Unlock()
	all, unsure := f.e.backlogs()
	for d := range f.waiting {
		if all[d] == nil {
			delete(f.waiting, d)
			f.stale[d] = true
		}
	}
	var missing []*backlog
	for d, b := range all {
		if !f.waiting[d] && b.first <= last {
			missing = append(missing, b)
		}
	}
	slices.SortFunc(missing, func(a, b *backlog) int { return cmp.Compare(a.first, b.first) })
	for _, b := range missing {
		if !admit(b.size) {
			return list, true
		}
		list = append(list, b.encode())
		f.waiting[b.digest] = true
		delete(f.stale, b.digest) // a new leader begins with all queues of a batch again
	}
	return list, unsure
}

// adoptWaiting accepts the batches that a standby hands back, unless this store has them.
func (e *Engine) adoptWaiting(list []Waiting) {
	own, _ := e.backlogs()
	for _, w := range list {
		if own[w.Digest] != nil || e.adopted[w.Digest] {
			continue
		}
		if messages := e.decode(w.Data); len(messages) > 0 {
			e.opts.Log.Submit(e.accept(messages))
			e.adopted[w.Digest] = true
		}
	}
}
