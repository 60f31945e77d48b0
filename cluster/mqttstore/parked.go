package mqttstore

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/brokerd/brokerd/amqp/block"
)

// The store of a standby parks the batches that wait at its primary, because the copies of their queues
// must take only what their sources have. It relays them once its cluster serves. A switchover leaves
// none, as halted queues take them whatever their limits.

// parkPause is how often a store with parked batches looks at the role of its cluster.
const parkPause = time.Second / 4

// parked describes a stored Waiting. Only the log keeps its data.
type parked struct {
	place
	digest, first, count uint64
	// revision is that of the pairing when it arrived. A node with an earlier one may not know yet that
	// its cluster has become a standby.
	revision uint64
	sum      uint64   // batch.sum; not stored
	targets  []uint64 // the queues that it names, by their IDs at the source
}

// parking is guarded by Engine.mu.
type parking struct {
	batches map[uint64]parked // by digest
	watched bool              // a timer will call resume
}

func (p *parking) inOrder() []parked {
	return slices.SortedFunc(maps.Values(p.batches), func(a, b parked) int { return cmp.Compare(a.first, b.first) })
}

// versions groups inOrder by batch. A copy has several versions of one, because it keeps that of the
// last complete round until the next.
func (p *parking) versions() (groups [][]parked) {
	index := map[uint64]int{}
	for _, b := range p.inOrder() {
		if i, seen := index[b.sum]; seen {
			groups[i] = append(groups[i], b)
		} else {
			index[b.sum] = len(groups)
			groups = append(groups, []parked{b})
		}
	}
	return groups
}

// Parked returns the digests of the batches that a copy holds for its source.
func (e *Engine) Parked() []uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Collect(maps.Keys(e.parking.batches))
}

func (e *Engine) park(w Waiting) {
	if _, has := e.parking.batches[w.Digest]; has {
		return
	}
	value := appendNumbers([]byte{tagParked}, w.Digest, w.First, w.Count, e.opts.State().Pairing().Revision)
	value = append(value, w.Data...)
	var p place
	e.opts.Log.Submit(e.values.put(&p, value))
	e.loadParked(p, value[1:])
}

func (f *fields) parked(p place) parked {
	return parked{place: p, digest: f.number(), first: f.number(), count: f.number(), revision: f.number()}
}

func (e *Engine) loadParked(p place, f fields) {
	b := f.parked(p)
	queues, value := splitWaiting(f)
	b.targets = slices.Collect(maps.Keys(queues))
	b.sum = xxhash.Sum64(value)
	e.parking.batches[b.digest] = b
	e.watchRole()
}

// readParked fails if b is not committed, or a later leader has removed it.
func (e *Engine) readParked(b parked) (_ Waiting, ok bool) {
	value := e.values.read(b.place)
	if value == nil {
		return Waiting{}, false
	}
	f := fields(value[1:])
	f.parked(b.place)
	return Waiting{Digest: b.digest, First: b.first, Count: b.count, Data: f}, true
}

// dropParked reports whether a batch had that digest. What waits for lost queues stays.
func (e *Engine) dropParked(digest uint64, lost map[uint64]bool) bool {
	b, had := e.parking.batches[digest]
	if had && e.strand(b, lost) {
		e.values.remove(b.parts())
		delete(e.parking.batches, digest)
	}
	return had
}

func (e *Engine) watchRole() {
	if e.parking.watched || len(e.parking.batches) == 0 {
		return
	}
	e.parking.watched = true
	time.AfterFunc(parkPause, func() {
		e.change(func() {
			e.parking.watched = false
			e.resume()
			e.watchRole()
		})
	})
}

// resume relays the parked batches if the cluster serves.
func (e *Engine) resume() {
	if len(e.parking.batches) == 0 || e.ctx.Err() != nil {
		return
	}
	state := e.opts.State()
	if !state.Serves() {
		return
	}
	for _, versions := range e.parking.versions() {
		if !e.resumeBatch(versions, state.Pairing().Revision) {
			return
		}
	}
}

// resumeBatch relays a batch once to each queue that any of its versions names, since the copy of a
// queue may lack what its source has taken. It returns false if the batch must stay parked for now.
func (e *Engine) resumeBatch(versions []parked, revision uint64) bool {
	queues := map[uint64]string{}
	var value fields
	var parts []block.Desc
	for _, b := range versions {
		w, ok := e.readParked(b)
		if !ok || revision < b.revision {
			return false
		}
		var named map[uint64]string
		named, value = splitWaiting(w.Data)
		maps.Copy(queues, named)
		parts = append(parts, b.parts()...)
	}
	if messages := e.decode(queues, value); len(messages) > 0 {
		op := e.accept(messages)
		op.Remove = parts // in one entry, so that the next leader finds the batch either parked or accepted
		e.opts.Log.Submit(op)
	} else { // their queues are deleted
		e.values.remove(parts)
	}
	for _, b := range versions {
		delete(e.parking.batches, b.digest)
	}
	return true
}
