package mqttstore

import (
	"cmp"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Waiting is a batch of QoS 2 messages that some queues have yet to take, as another cluster gets it.
// A batch has a version for each set of such queues. The set shrinks when one of them takes the batch,
// and a new leader begins with all of them again. batch.sum is the same in all versions.
type Waiting struct {
	Digest uint64 // of the version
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
		for _, p := range l.batchParts {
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

// lostTarget reports whether one of the queues of b is deleted, and so may never have got it.
func (b *batch) lostTarget(deleted func(queue uint64) bool) bool {
	for id := range fields(b.value).targets {
		if id != tapped && deleted(id) {
			return true
		}
	}
	return false
}

// targets yields the targets of each message in the fields of tagBatch.
func (f fields) targets(yield func(uint64) bool) {
	f.number()
	for len(f) > 0 {
		f.bytes()
		for range f.number() {
			if !yield(f.number()) {
				return
			}
		}
	}
}

func appendName(names []byte, id uint64, name string) []byte {
	return appendBytes(appendNumbers(names, id), []byte(name))
}

func (b *backlog) encode() Waiting {
	var names []byte
	for _, q := range b.queues {
		names = appendName(names, q.ID, q.Name)
	}
	return Waiting{Digest: b.digest, First: b.first, Count: uint64(b.count), Data: append(appendBytes(nil, names), b.value...)}
}

// splitWaiting returns the parts of Waiting.Data: the names of the queues by their IDs, and the batch.
func splitWaiting(data fields) (queues map[uint64]string, value fields) {
	queues = map[uint64]string{}
	for names := fields(data.bytes()); len(names) > 0; {
		id := names.number()
		queues[id] = string(names.bytes())
	}
	return queues, data
}

// decode returns the messages of another cluster's batch for the namesakes of queues. They count as
// redelivered, because the other cluster may have relayed them since.
func (e *Engine) decode(queues map[uint64]string, data fields) (list []Message) {
	state, own := e.opts.State(), map[uint64]*meta.Queue{}
	for id, name := range queues {
		own[id] = state.AnyQueue(e.opts.VHost, name)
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
//
// The reader learns of at least the deletions in told. A batch whose queue was deleted later is not
// stale yet, because the reader could not tell whether that queue is lost.
func (f *Feed) ReadWaiting(told *meta.State, last uint64, admit func(bytes int) bool) (list []Waiting, behind bool) {
	f.e.mu.Lock()
	defer f.e.mu.Unlock()
	all, unsure := f.e.backlogs()
	untold := func(q *meta.Queue) bool { return f.e.opts.Deleted(q.ID) && !told.Deleted(q.ID) }
	for d, queues := range f.waiting {
		if all[d] == nil && !slices.ContainsFunc(queues, untold) {
			delete(f.waiting, d)
			f.stale[d] = true
		}
	}
	var missing []*backlog
	for d, b := range all {
		if f.waiting[d] == nil && b.first <= last {
			missing = append(missing, b)
		}
	}
	slices.SortFunc(missing, func(a, b *backlog) int { return cmp.Compare(a.first, b.first) })
	for _, b := range missing {
		if !admit(b.size) {
			return list, true
		}
		list = append(list, b.encode())
		f.waiting[b.digest] = b.queues
		delete(f.stale, b.digest) // a new leader begins with all queues of a batch again
	}
	return list, unsure
}

// batchPartID names the part of a batch for one queue.
type batchPartID struct{ sum, queue uint64 }

// adoptWaiting accepts the batches that a standby hands back, once for each queue. A batch that this
// store still has reaches its queues anyway, except those that were lost and declared again.
func (e *Engine) adoptWaiting(list []Waiting) {
	waiting, _ := e.backlogs()
	own := map[uint64]bool{}
	for _, b := range waiting {
		own[b.sum()] = true
	}
	for _, w := range list {
		queues, value := splitWaiting(w.Data)
		sum := xxhash.Sum64(value)
		maps.DeleteFunc(queues, func(id uint64, _ string) bool {
			return e.adopted[batchPartID{sum, id}] || (own[sum] && !e.opts.Deleted(id))
		})
		if messages := e.decode(queues, value); len(messages) > 0 {
			e.opts.Log.Submit(e.accept(messages))
			for id := range queues {
				e.adopted[batchPartID{sum, id}] = true
			}
		}
	}
}
