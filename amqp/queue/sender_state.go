package queue

import (
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// A replicated queue logs the offsets and numbers of dead letters before it sends them. The next
// leader resends unanswered ones with the same numbers, so the target accepts each once. Dead
// letters that were never sent are routed again (death.go). So are those with several targets,
// which may receive them twice.

// isInFlightState reports whether s lists dead letters in flight.
func isInFlightState(s block.State) bool {
	return s.Desc.Base&(block.OriginState|block.InFlightState) == block.InFlightState
}

// inFlightOp owns the write that must commit before l is sent.
type inFlightOp struct {
	q *Queue
	l *DeadLetterBatch
}

// send sends l to its target. A replicated queue logs the state of s first.
func (dl *deadLetters) send(s *sender, l *DeadLetterBatch) {
	q := dl.q
	if !q.opts.Replicated {
		q.opts.Router.DeadLetter(l)
		return
	}
	q.log.deleteAgain()
	q.log.flushAcked() // what was answered must be gone before the log forgets its number
	q.log.flushDeletes()
	value := s.encode(&q.backlog)
	q.opts.Log.Submit(&block.Op{Kind: block.OpState, Queue: q.opts.LogID, Desc: block.Desc{Base: block.InFlightState | s.to, Size: uint32(len(value))},
		Records: value, Owner: &inFlightOp{q, l}})
}

// Claim implements block.OpOwner.
func (p *inFlightOp) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (p *inFlightOp) Done(_ *block.Op, err error) {
	if err != nil {
		return // the next leader sends it
	}
	p.q.post(&item{fn: func() {
		if !p.q.life.is(stateSteppedDown) {
			p.q.opts.Router.DeadLetter(p.l)
		}
	}})
}

// unanswered returns what was sent at least once and is not known to have arrived, by number.
func (s *sender) unanswered() []letterRange {
	list := slices.Clone(s.back)
	for _, sent := range s.sent {
		list = append(list, sent...)
	}
	for _, w := range s.waiting {
		if w.number > s.through {
			break
		}
		w.Last = min(w.Last, w.First+s.through-w.number)
		list = append(list, w)
	}
	slices.SortFunc(list, byNumber)
	return list
}

// encode returns the stored form of s: the run in eight bytes, the highest number sent, and for
// each unanswered range its first offset, length, first number and reason.

func (s *sender) encode(bl *backlog) []byte {
	buf := binary.AppendUvarint(binary.LittleEndian.AppendUint64(nil, s.run), s.through)
	for _, r := range s.unanswered() {
		var alone []Range // those with no other target
		bl.of(r.First).eachBlock(r.Range, func(b *memBlock, lo, hi uint32) {
			for i := lo; i <= hi; i++ {
				if b.owed[i] == 0 {
					alone = appendRange(alone, b.offsets(i, i))
				}
			}
		})
		for _, a := range alone {
			buf = binary.AppendUvarint(buf, a.First)
			buf = binary.AppendUvarint(buf, a.Last-a.First+1)
			buf = binary.AppendUvarint(buf, r.number+a.First-r.First)
			buf = append(buf, byte(r.reason))
		}
	}
	return buf
}

// decodeInFlight reverses sender.encode. ok is false if b is malformed.
func decodeInFlight(b []byte) (run, through uint64, list []letterRange, ok bool) {
	if len(b) < 8 {
		return 0, 0, nil, false
	}
	run = binary.LittleEndian.Uint64(b)
	through, n := binary.Uvarint(b[8:])
	if n <= 0 {
		return 0, 0, nil, false
	}
	for b = b[8+n:]; len(b) > 0; {
		var v [3]uint64
		for i := range v {
			n := 0
			if v[i], n = binary.Uvarint(b); n <= 0 {
				return 0, 0, nil, false
			}
			b = b[n:]
		}
		if len(b) == 0 || v[1] == 0 {
			return 0, 0, nil, false
		}
		list = append(list, letterRange{Range{v[0], v[0] + v[1] - 1}, deadletter.Reason(b[0]), v[2]})
		b = b[1:]
	}
	return run, through, list, true
}

// recover rebuilds the senders from the dead letters that an earlier leader had in flight. It must
// run while all recovered messages still count as ready.
func (dl *deadLetters) recover(states []block.State) {
	q := dl.q
	for _, v := range states {
		if !isInFlightState(v) || q.opts.Router.DeadLetter == nil {
			continue
		}
		series, through, list, ok := decodeInFlight(v.Value)
		if !ok {
			q.fault("the log has a damaged state", block.ErrCorrupt)
			continue
		}
		s := &sender{to: v.Desc.Base &^ block.InFlightState, run: series, last: through, through: through}
		for _, r := range list {
			if r.Last>>subqueueShift >= uint64(len(q.backlog.subqueues)) {
				continue
			}
			l := q.backlog.of(r.First)
			l.pass(r.Last) // the state outlives the messages, so their offsets must not be reused
			l.eachLive(r.Range, func(b *memBlock, lo, hi uint32) {
				first := b.base + uint64(lo)
				s.waiting = append(s.waiting, letterRange{Range{first, b.base + uint64(hi)}, r.reason, r.number + first - r.First})
				l.count(-int(hi - lo + 1))
				dl.mark(run{b, lo, hi})
				if !slices.ContainsFunc(b.deaths, func(d death) bool { return d.lo <= lo && lo <= d.hi }) {
					dl.noteDeath(run{b, lo, hi}, r.reason) // an older release has written the log
				}
			})
		}
		if len(s.waiting) > 0 {
			s.next = s.waiting[0].number
			if dl.senders == nil {
				dl.senders = make(map[uint64]*sender)
			}
			dl.senders[s.to] = s
		}
	}
}
