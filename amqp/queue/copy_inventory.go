package queue

import (
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/brokerd/brokerd/amqp/block"
)

// CopyInventory says what a copy has of its source. The zero value stands for an empty copy.
type CopyInventory struct {
	Present []Range
	// Ends has an offset for each subqueue with blocks. The copy can take no lower one.
	Ends []uint64
	// Probes has the Fingerprint of each subqueue's last message, by offset. They reveal a source that
	// has given offsets again because its disk went back.
	Probes map[uint64]uint64
	// KeyTime is the arrival of the latest deduplication key.
	KeyTime int64
	// Doubtful says that the copy may have lost messages with its store.
	Doubtful bool
}

// Reach has, by subqueue, an offset above all that a copy has received.
type Reach map[uint8]uint64

// Extend makes r include the offsets before end.
func (r Reach) Extend(end uint64) {
	r[uint8(end>>subqueueShift)] = max(r[uint8(end>>subqueueShift)], end)
}

// Ranges returns the offsets within r.
func (r Reach) Ranges() (list []Range) {
	for _, end := range r {
		list = append(list, Range{end &^ serialMask, end - 1})
	}
	return list
}

// Split divides list into the offsets within r and those beyond.
func (r Reach) Split(list []Range) (within, beyond []Range) {
	list = Union(list)
	beyond = subtract(list, r.Ranges())
	return subtract(list, beyond), beyond
}

// Union sorts list in place, and joins the ranges that overlap or touch.
func Union(list []Range) (joined []Range) {
	slices.SortFunc(list, byFirst)
	for _, r := range list {
		if n := len(joined); n > 0 && r.First <= joined[n-1].Last+1 {
			joined[n-1].Last = max(joined[n-1].Last, r.Last)
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

// Fingerprint hashes the parts of an encoded record that no copy changes. It is 0 for a damaged one.
func Fingerprint(record, tail []byte) uint64 {
	var r block.Record
	if _, err := block.Parse(record, tail, &r); err != nil {
		return 0
	}
	return fingerprintOf(&r)
}

func fingerprintOf(r *block.Record) uint64 { return xxhash.Sum64(r.Body) ^ uint64(r.Arrived) }

// fingerprintAt returns the Fingerprint of a message, or 0 if it is gone or damaged. Errors:
// ErrUnavailable and those of the log.
func fingerprintAt(q *Queue, offset uint64) (uint64, error) {
	r, err := blockReader{q, "the standby"}.record(offset)
	if errors.Is(err, ErrGone) { // the queue may only have moved
		err = ErrUnavailable
	}
	if r == nil {
		return 0, err
	}
	return fingerprintOf(r), nil
}

// compare returns ErrDiverged if a probe of h contradicts the queue. A failed read is an error too:
// a copy that passes here removes what the source does not have.
func (s *StandbySource) compare(h *CopyInventory) error {
	for offset, want := range h.Probes {
		got, err := fingerprintAt(s.q, offset)
		if err != nil {
			return err
		}
		if got != 0 && want != 0 && got != want {
			return ErrDiverged
		}
	}
	return nil
}
