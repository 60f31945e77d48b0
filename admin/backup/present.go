package backup

import (
	"encoding/binary"
	"fmt"

	"github.com/brokerd/brokerd/amqp/deadletter"
)

// Run is a range of consecutive messages in a queue's snapshot.
type Run struct {
	First, Last uint64
	Redelivered bool   // delivered before
	Failures    uint32 // failed deliveries of each
	Returns     uint32 // further requeues of each, which count for no limit
	Correction  int32  // the delivery count of AMQP 1.0, minus those two
	// RetryDelay is how many milliseconds they still had to wait for their retry.
	RetryDelay int64
	// Reason is not 0 for dead letters. Those go to their targets by Order, then by offset.
	Reason deadletter.Reason
	Order  uint64
}

// Present encodes the runs of a queue (see the package comment). The zero value is empty.
type Present struct {
	Data        []byte
	Held        []byte
	Corrections []byte
	Messages    uint64

	next uint64 // the offset after the last run
}

// Bits of the second number of a run.
const (
	runRedelivered = 1 << iota
	runFailures
	runBits = iota
)

// Add appends a run. Offsets must ascend.
func (p *Present) Add(r Run) {
	n := r.Last - r.First + 1
	p.Data = binary.AppendUvarint(p.Data, r.First-p.next)
	flags := uint64(0)
	if r.Redelivered {
		flags |= runRedelivered
	}
	failures := uint64(r.Returns)<<32 | uint64(r.Failures) // older releases read the lower half
	if failures > 0 {
		flags |= runFailures
	}
	p.Data = binary.AppendUvarint(p.Data, n<<runBits|flags)
	if failures > 0 {
		p.Data = binary.AppendUvarint(p.Data, failures)
	}
	if r.RetryDelay > 0 || r.Reason != 0 {
		for _, v := range []uint64{r.First, uint64(r.RetryDelay), uint64(r.Reason), r.Order} {
			p.Held = binary.AppendUvarint(p.Held, v)
		}
	}
	if r.Correction != 0 {
		p.Corrections = binary.AppendUvarint(p.Corrections, r.First)
		p.Corrections = binary.AppendUvarint(p.Corrections, uint64(uint32(r.Correction)))
	}
	p.next = r.Last + 1
	p.Messages += n
}

// runs reads encoded runs one after another.
type runs struct {
	data, held, corrections []byte
	next                    uint64
}

// read returns the next run; ok is false at the end.
func (s *runs) read() (r Run, ok bool, err error) {
	if len(s.data) == 0 {
		return r, false, nil
	}
	gap, err := s.number()
	if err != nil {
		return r, false, err
	}
	n, err := s.number()
	if err != nil {
		return r, false, err
	}
	r.First = s.next + gap
	r.Last = r.First + n>>runBits - 1
	if r.First < s.next || r.Last < r.First {
		return r, false, fmt.Errorf("%w: a run of %d messages from offset %d", ErrDamaged, n>>runBits, r.First)
	}
	r.Redelivered = n&runRedelivered != 0
	if n&runFailures != 0 {
		failures, err := s.number()
		if err != nil {
			return r, false, err
		}
		r.Failures, r.Returns = uint32(failures), uint32(failures>>32)
	}
	s.next = r.Last + 1
	if err := s.readCorrection(&r); err != nil {
		return r, false, err
	}
	if first, n := binary.Uvarint(s.held); len(s.held) > 0 && (n <= 0 || first <= r.Last) {
		err = s.readHeld(&r)
	}
	return r, err == nil, err
}

// readCorrection gives r the next correction, if that is its own.
func (s *runs) readCorrection(r *Run) error {
	if len(s.corrections) == 0 {
		return nil
	}
	rest := runs{data: s.corrections}
	if first, err := rest.number(); err != nil || first != r.First {
		return err
	}
	by, err := rest.number()
	s.corrections, r.Correction = rest.data, int32(by)
	return err
}

// readHeld adds to r why its messages were not ready.
func (s *runs) readHeld(r *Run) (err error) {
	held := runs{data: s.held}
	var v [4]uint64
	for i := range v {
		if v[i], err = held.number(); err != nil {
			return err
		}
	}
	if v[0] != r.First || v[2] > uint64(deadletter.DeliveryLimit) {
		return fmt.Errorf("%w: messages from offset %d are held for reason %d", ErrDamaged, v[0], v[2])
	}
	s.held, r.RetryDelay, r.Reason, r.Order = held.data, int64(v[1]), deadletter.Reason(v[2]), v[3]
	return nil
}

func (s *runs) number() (uint64, error) {
	v, n := binary.Uvarint(s.data)
	if n <= 0 {
		return 0, fmt.Errorf("%w: what was present ends within a number", ErrDamaged)
	}
	s.data = s.data[n:]
	return v, nil
}

// priorityShift locates the priority in an offset. Blocks are ordered only within a priority.
const priorityShift = 56

// presence looks up offsets in a snapshot. They must ascend within each priority.
type presence map[uint64]*presentRun

// presentRun is the cursor of one priority.
type presentRun struct {
	rest runs
	run  Run
}

func newPresence(q *Queue) (presence, error) {
	p := make(presence)
	for all := (runs{data: q.Present, held: q.Held, corrections: q.Corrections}); ; {
		run, ok, err := all.read()
		if err != nil || !ok {
			return p, err
		}
		if priority := run.First >> priorityShift; p[priority] == nil {
			p[priority] = &presentRun{rest: all, run: run}
		}
	}
}

// at returns the run of a message; ok is false if it is not in the snapshot.
func (p presence) at(offset uint64) (run Run, ok bool, err error) {
	s := p[offset>>priorityShift]
	if s == nil {
		return run, false, nil
	}
	for s.run.Last < offset {
		next, ok, err := s.rest.read()
		if err != nil || !ok {
			return run, false, err
		}
		s.run = next
	}
	return s.run, offset >= s.run.First, nil
}

// anyWithin reports whether the snapshot holds an offset from first to last.
func anyWithin(present []byte, first, last uint64) (bool, error) {
	for s := (runs{data: present}); ; {
		r, ok, err := s.read()
		if err != nil || !ok || r.First > last {
			return false, err
		}
		if r.Last >= first {
			return true, nil
		}
	}
}
