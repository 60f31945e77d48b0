package queue

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/wire"
)

// deduplicator drops messages whose key the queue has already seen. The runner owns it.
//
// A persistent message and its key are stored in one transaction. Otherwise a crash could lose the
// message or accept it twice. A duplicate of a message that is still being written is confirmed
// together with the original, because until then neither is durable.
type deduplicator struct {
	opts    dedup.Options
	window  *dedup.Window
	journal *dedup.Journal // nil if the queue is not durable
	// storing maps each key that is being written to its segment. The value is nil while the key's
	// publication is being filtered and has no segment yet.
	storing map[dedup.Key]*segment
	now     func() int64 // Unix milliseconds
	// restoring is set while a backup is restored. Its messages were all in the queue together, so
	// none counts as a duplicate.
	restoring bool
}

// freshKeys holds the keys to store with a Publication. With Options.Deduplication.Held it holds
// those of transient records too.
type freshKeys struct {
	keys []freshKey // by record index; zero or missing for a record without a key
	last uint64     // highest number in the window
	time int64
	late []late
}

type freshKey struct {
	dedup.Key
	place  int64 // offset of the record, once it has one
	stored bool
}

// late is a duplicate that arrived while the original was being written.
type late struct {
	key dedup.Key
	waiter
}

// segmentKeys holds the keys that are stored with a segment. segment.mu guards entries until the
// log claims the segment, and they are immutable afterwards. The runner owns the other fields.
type segmentKeys struct {
	record  uint64 // its name in the journal
	entries []byte // encoded
	keys    []dedup.Key
	last    uint64
	late    []late
}

// newDeduplicator must be called after the queue has recovered its messages.
func newDeduplicator(q *Queue) *deduplicator {
	o := &q.opts
	d := &deduplicator{opts: *o.Deduplication, now: o.Clock.Now}
	if d.opts.Held {
		d.window = dedup.NewHeldWindow(d.opts, q.backlog.holds)
		q.backlog.skip(o.states())
	} else {
		d.window = dedup.NewWindow(d.opts)
	}
	if !o.Durable {
		dedup.NewJournal(o.LogID, d.window, o.states(), d.now()) // only for the window
	} else {
		d.journal = dedup.NewJournal(o.LogID, d.window, o.states(), d.now())
		d.storing = make(map[dedup.Key]*segment)
	}
	return d
}

// states returns the recovered or transferred states that hold deduplication keys.
func (o *Options) states() []block.State {
	switch {
	case o.Incoming != nil:
		return o.Incoming.states
	case o.Durable && o.Recovered != nil:
		return slices.DeleteFunc(slices.Clone(o.Recovered.States), func(s block.State) bool {
			return isOrigin(s) || isAnnotations(s.Desc.Base) || s.Desc.Base == block.DeliveredState ||
				(o.Replicated && (isSequence(s) || isInFlightState(s)))
		})
	}
	return nil
}

// firstTime tells times from offsets. The first release stored a message's arrival time where later
// ones store its offset. No serial number gets this high.
const firstTime = 1_500_000_000_000

// holds reports whether the message at an offset is still in the queue. A dead letter is not. A
// message that is known only by its arrival time counts as present until the queue is empty.
func (bl *backlog) holds(place int64) bool {
	if place >= firstTime && place < 1<<subqueueShift {
		return bl.readyN+bl.unackedN+bl.q.retries.count > 0
	}
	offset := uint64(place)
	if offset>>subqueueShift >= uint64(len(bl.subqueues)) {
		return false
	}
	l := bl.of(offset)
	i := l.idx.find(offset)
	if i == l.idx.len() {
		return false
	}
	b := l.idx.at(i)
	return !b.dead && offset >= b.base && !b.acked.has(uint32(offset-b.base))
}

// skip prevents the reuse of offsets that stored keys refer to. Those keys would seem to belong to
// the new messages.
func (bl *backlog) skip(states []block.State) {
	for _, s := range states {
		dedup.EachEntry(s.Value, func(e dedup.Entry) {
			offset := uint64(e.Time)
			if offset >= firstTime && offset < 1<<subqueueShift || offset>>subqueueShift >= uint64(len(bl.subqueues)) {
				return
			}
			bl.of(offset).pass(offset)
		})
	}
}

// placed records the offsets for the keys of f, whose first record is at offset.
func (d *deduplicator) placed(f *freshKeys, offset uint64) {
	if !d.opts.Held {
		return
	}
	for i := range f.keys {
		if k := &f.keys[i]; k.Key != (dedup.Key{}) {
			k.place = int64(offset) + int64(i)
			d.window.Place(k.Key, k.place)
		}
	}
}

// filter removes duplicates from p and, with remember, adds the other keys to the window. It
// returns false if nothing is left.
func (d *deduplicator) filter(q *Queue, p *Publication, now int64, remember bool) bool {
	b := &p.Block
	var kept block.Block
	var seqs, numbers []uint64
	var fresh *freshKeys
	again := 0 // number of duplicates
	numbered := p.numbers != nil && p.numbers.each != nil
	var rec block.Record
	for i, pos := 0, 0; i < b.Count; i++ {
		n, err := block.Parse(b.Records[pos:], b.Tail, &rec)
		if err != nil {
			q.fault("a published message is damaged", err)
			break
		}
		pos += n
		k, ok := keyOf(&d.opts, &rec)
		known := ok && d.window.Known(k, now)
		if known && (d.restoring || rec.Flags&block.Resent != 0) {
			d.window.Forget(k) // the last message with a key counts
			known = false
		}
		if known {
			if again++; again == 1 {
				// Records are copied only once there is a duplicate.
				kept, seqs = q.copyRecords(p, 0, i)
				if numbered {
					numbers = slices.Clone(p.numbers.each[:i])
				}
			}
			q.fates.declined(FateDuplicate, &rec)
			d.repeated(p, i, k, fresh)
			continue
		}
		if again > 0 {
			kept.Append(&rec)
			if p.Batch != nil {
				seqs = append(seqs, p.seq(i))
			}
			if numbered {
				numbers = append(numbers, p.numbers.each[i])
			}
		}
		if !ok || !remember {
			continue
		}
		added := now
		if d.opts.Held {
			added = dedup.Unplaced
		}
		number := d.window.Add(k, added)
		stored := d.journal != nil && rec.Flags&block.Persistent != 0
		if !stored && !d.opts.Held {
			continue
		}
		if fresh == nil {
			fresh = &freshKeys{time: now}
		}
		fresh.set(i-again, freshKey{Key: k, stored: stored})
		if stored {
			fresh.last = number
			d.storing[k] = nil
		} else {
			delete(d.storing, k) // of a message that has left the queue before it was stored
		}
	}
	if again == 0 {
		p.fresh = fresh
		return true
	}
	p.shrinkTo(kept, seqs)
	p.fresh = fresh
	if numbered {
		p.numbers.each = numbers
	}
	if kept.Count == 0 && p.Batch != nil {
		p.Batch.Done()
	}
	return kept.Count > 0
}

func keyOf(o *dedup.Options, rec *block.Record) (k dedup.Key, ok bool) {
	var view wire.PropertyView
	if err := wire.ScanProperties(rec.Properties, &view); err != nil {
		return k, false // such a message is never a duplicate
	}
	return o.KeyOf(&view)
}

// repeated delays the confirm of record i of p until the original with the key k is stored.
func (d *deduplicator) repeated(p *Publication, i int, k dedup.Key, fresh *freshKeys) {
	s, storing := d.storing[k]
	if !storing || p.Batch == nil {
		return
	}
	w := late{k, waiter{batch: p.Batch, seqs: []uint64{p.seq(i)}}}
	p.Batch.Add()
	if s != nil {
		s.keys.late = append(s.keys.late, w)
	} else {
		fresh.late = append(fresh.late, w)
	}
}

// set assigns the key of record i. Calls must be in ascending order of i.
func (f *freshKeys) set(i int, k freshKey) {
	for len(f.keys) < i {
		f.keys = append(f.keys, freshKey{})
	}
	f.keys = append(f.keys, k)
}

// move copies the key and the waiting duplicates of record i in from to record to in f. It returns
// f, which it allocates if needed.
func (f *freshKeys) move(from *freshKeys, i, to int) *freshKeys {
	if i >= len(from.keys) || from.keys[i] == (freshKey{}) {
		return f
	}
	if f == nil {
		f = &freshKeys{last: from.last, time: from.time}
	}
	f.set(to, from.keys[i])
	for _, l := range from.late {
		if l.key == from.keys[i].Key {
			f.late = append(f.late, l)
		}
	}
	return f
}

// remember adds keys to the segment, which the log must not have claimed.
func (s *segment) remember(f *freshKeys) {
	d := s.q.deduplicator
	for _, k := range f.keys {
		if !k.stored {
			continue
		}
		if s.keys == nil {
			s.keys = &segmentKeys{record: d.journal.Reserve()}
		}
		e := dedup.Entry{Key: k.Key, Time: f.time}
		if d.opts.Held {
			e.Time = k.place
		}
		s.keys.entries = dedup.AppendEntry(s.keys.entries, e)
		s.keys.keys = append(s.keys.keys, k.Key)
		d.storing[k.Key] = s
	}
	if s.keys == nil {
		return
	}
	s.keys.last = max(s.keys.last, f.last)
	s.keys.late = append(s.keys.late, f.late...)
}

// answer passes the result of the write to the publishers of duplicates.
func (k *segmentKeys) answer(err error) {
	for i := range k.late {
		k.late[i].done(err)
	}
	k.late = nil
}

// stopStoring ends the write of the keys of s. After a failure it forgets them, so that the messages
// can be resent.
func (d *deduplicator) stopStoring(s *segment, err error) {
	for _, k := range s.keys.keys {
		if d.storing[k] != s {
			continue // it was evicted from the window and added again
		}
		delete(d.storing, k)
		if err != nil {
			d.window.Forget(k)
		}
	}
}

// segmentDone handles the completed write of a segment with keys.
func (d *deduplicator) segmentDone(q *Queue, s *segment) {
	d.stopStoring(s, s.err)
	keys := s.keys
	s.keys = nil
	keys.answer(s.err)
	if s.err != nil {
		return
	}
	op := d.journal.Stored(block.Desc{Base: keys.record, Size: uint32(len(keys.entries))}, keys.entries, keys.last, d.window)
	if op != nil && !q.life.ended() {
		q.opts.Log.Submit(op)
	}
}
