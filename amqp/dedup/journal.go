package dedup

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// EntryLen is the encoded length of an Entry: the key, and the time as a little-endian number.
const EntryLen = len(Key{}) + 8

// Small records are merged in two stages, so that a window has about one record for every
// manyEntries entries and each entry is written at most three times.
const (
	fewEntries  = 64
	manyEntries = 4096
	// fewRecords and manyRecords are the numbers of records below fewEntries and manyEntries that
	// trigger a merge. So do manyEntries in small records, because those stay in memory.
	fewRecords  = 64
	manyRecords = 128
)

// AppendEntry appends an encoded entry.
func AppendEntry(b []byte, e Entry) []byte {
	b = append(b, e.Key[:]...)
	return binary.LittleEndian.AppendUint64(b, uint64(e.Time))
}

// EachEntry calls visit for the encoded entries in b.
func EachEntry(b []byte, visit func(Entry)) {
	for ; len(b) >= EntryLen; b = b[EntryLen:] {
		visit(Entry{Key(b), int64(binary.LittleEndian.Uint64(b[len(Key{}):]))})
	}
}

// KeysPerPiece bounds the keys in one piece of Window.Keys.
const KeysPerPiece = 4096

// Keys returns the window, encoded as by AppendEntry, oldest first, in pieces.
func (w *Window) Keys() [][]byte { return w.keysBut(nil) }

func (w *Window) keysBut(omitted map[Key]*Claim) (pieces [][]byte) {
	n := 0
	w.Each(func(e Entry) {
		if omitted[e.Key] != nil {
			return
		}
		if n%KeysPerPiece == 0 {
			pieces = append(pieces, nil)
		}
		n++
		last := &pieces[len(pieces)-1]
		*last = AppendEntry(*last, e)
	})
	return pieces
}

// Journal tracks the stored copy of a Window: a list of records, each a block.State with some
// entries. It builds ops and leaves their submission to the caller. It is not safe for concurrent
// use.
type Journal struct {
	id      uint64 // queue ID in the log
	next    uint64
	records []record // in the order in which they were stored
}

// record is one record in the log.
type record struct {
	desc  block.Desc
	last  uint64 // highest number of its entries
	value []byte // nil once it cannot be merged any more
}

func (r *record) entries() int { return int(r.desc.Size) / EntryLen }

// NewJournal returns the journal of the queue id and loads the recovered states into w. states is
// nil for a new queue.
func NewJournal(id uint64, w *Window, states []block.State, now int64) *Journal {
	// Names are not used again, not even by the next journal of the same id.
	j := &Journal{id: id, next: uint64(now) << 20}
	type recovered struct {
		Entry
		from int
	}
	var all []recovered
	for i, s := range states {
		j.next = max(j.next, s.Desc.Base+1)
		EachEntry(s.Value, func(e Entry) { all = append(all, recovered{e, i}) })
		r := record{desc: s.Desc}
		if r.entries() < manyEntries {
			r.value = s.Value
		}
		j.records = append(j.records, r)
	}
	// Records may have been stored in another order than that in which their messages came.
	slices.SortStableFunc(all, func(a, b recovered) int {
		return cmp.Compare(a.Time, b.Time)
	})
	for _, e := range all {
		if w.expired(e.Time, now) {
			continue
		}
		r := &j.records[e.from]
		r.last = max(r.last, w.Add(e.Key, e.Time))
	}
	slices.SortStableFunc(j.records, func(a, b record) int {
		return cmp.Compare(a.last, b.last)
	})
	for i := range j.below(manyEntries, 0) {
		j.records[i].value = nil
	}
	return j
}

// Reserve returns the name of a new record.
func (j *Journal) Reserve() uint64 {
	j.next++
	return j.next - 1
}

// Op returns the op that stores the encoded entries as the record name. It retains entries. Call
// Stored when the op is done. Unlike the other methods, Op is safe for concurrent use.
func (j *Journal) Op(name uint64, entries []byte) *block.Op {
	return &block.Op{Kind: block.OpState, Queue: j.id, Desc: block.Desc{Base: name, Size: uint32(len(entries))}, Records: entries}
}

// Stored registers a durable record. last is the highest window number among its entries. It
// returns a cleanup op or nil. The caller may submit that op at any time; a failure only leaves
// extra records in the log.
func (j *Journal) Stored(d block.Desc, entries []byte, last uint64, w *Window) *block.Op {
	r := record{desc: d, last: last}
	if r.entries() < manyEntries {
		r.value = entries
	} else {
		for i := j.below(manyEntries, 0); i < len(j.records); i++ {
			j.records[i].value = nil // only trailing records are merged
		}
	}
	j.records = append(j.records, r)
	return j.Tidy(w)
}

// Tidy returns the op of Stored. It deletes the records whose entries have all left w, and merges
// small ones.
func (j *Journal) Tidy(w *Window) *block.Op {
	gone, oldest := 0, w.Oldest()
	for gone < len(j.records) && j.records[gone].last < oldest {
		gone++
	}
	from, to := j.mergeable(gone)
	if gone < fewRecords && gone*2 < max(len(j.records), 1) && from == to {
		return nil
	}
	op := &block.Op{Kind: block.OpState, Queue: j.id, Lazy: true}
	for _, r := range j.records[:gone] {
		op.Remove = append(op.Remove, r.desc)
	}
	if from < to {
		var merged record
		for _, r := range j.records[from:to] {
			op.Remove = append(op.Remove, r.desc)
			merged.value = append(merged.value, r.value...)
			merged.last = max(merged.last, r.last)
		}
		op.Records = merged.value
		op.Desc = block.Desc{Base: j.Reserve(), Size: uint32(len(merged.value))}
		if merged.desc = op.Desc; merged.entries() >= manyEntries {
			merged.value = nil
		}
		j.records = slices.Replace(j.records, from, to, merged)
	}
	j.records = slices.Delete(j.records, 0, gone)
	return op
}

// mergeable returns a range of records to merge. It ignores the first gone records.
func (j *Journal) mergeable(gone int) (from, to int) {
	n := len(j.records)
	if from = j.below(fewEntries, gone); n-from >= fewRecords {
		return from, n
	}
	from = j.below(manyEntries, gone)
	sum := 0
	for to = from; to < n && sum < manyEntries; to++ {
		sum += j.records[to].entries()
	}
	if sum < manyEntries && n-from < manyRecords {
		return 0, 0
	}
	return from, to
}

// below returns the start of the trailing records that have fewer than limit entries.
func (j *Journal) below(limit, gone int) int {
	i := len(j.records)
	for i > gone && j.records[i-1].entries() < limit && j.records[i-1].value != nil {
		i--
	}
	return i
}
