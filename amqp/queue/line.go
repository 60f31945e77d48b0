package queue

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// A replicated queue has its log know which dead letters are on their way, and their numbers, before they go. So the next leader sends what was not
// answered with the same numbers, and the target takes it once. What only waits is routed again (death.go), and so is what
// several queues are to get: it may reach some of them twice.

// lineState is a part of the names of states that say what is on its way. The rest is the id of the target.
const lineState = 1 << 62

// isLine tells what the log of a replicated queue holds of letters on their way from its other states.
func isLine(s block.State) bool { return s.Desc.Base&(originState|lineState) == lineState }

// parcel is the owner of the state that has to be stored before l goes.
type parcel struct {
	q *Queue
	l *DeadLetterBatch
}

// send has l go on its way.
func (dl *deadLetters) send(s *sender, l *DeadLetterBatch) {
	q := dl.q
	if !q.opts.Replicated {
		q.opts.DeadLetter(l)
		return
	}
	q.log.deleteAgain()
	q.log.flushAcked() // what was answered must be gone before the log forgets its number
	q.log.flushDeletes()
	value := s.encode(&q.backlog)
	q.opts.Log.Submit(&block.Op{Kind: block.OpState, Queue: q.opts.LogID, Desc: block.Desc{Base: lineState | s.to, Size: uint32(len(value))},
		Records: value, Owner: &parcel{q, l}})
}

// Claim implements block.OpOwner.
func (p *parcel) Claim(*block.Op) bool { return true }

// Done implements block.OpOwner.
func (p *parcel) Done(_ *block.Op, err error) {
	if err != nil {
		return // the next leader sends it
	}
	p.q.post(&item{fn: func() {
		if p.q.state != stateSteppedDown {
			p.q.opts.DeadLetter(p.l)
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
	slices.SortFunc(list, func(a, b letterRange) int { return cmp.Compare(a.number, b.number) })
	return list
}

// The state is the run, eight bytes, the highest number that was sent, and for each range its first offset, its length, the number of its first message,
// and the reason.

func (s *sender) encode(bl *backlog) []byte {
	buf := binary.AppendUvarint(binary.LittleEndian.AppendUint64(nil, s.run), s.through)
	for _, r := range s.unanswered() {
		var alone []Range // for no other queue
		bl.of(r.First).eachBlock(r.Range, func(b *memBlock, lo, hi uint32) {
			for i := lo; i <= hi; i++ {
				if b.owed[i] == 0 {
					alone = appendRange(alone, Range{b.base + uint64(i), b.base + uint64(i)})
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

// decodeLine reads what encode has written. ok is false for anything else.
func decodeLine(b []byte) (run, through uint64, list []letterRange, ok bool) {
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

// recover puts in line what an earlier leader had sent, as far as the log still has it. It is for messages that were found and not looked at yet.
func (dl *deadLetters) recover(states []block.State) {
	q := dl.q
	for _, v := range states {
		if !isLine(v) || q.opts.DeadLetter == nil {
			continue
		}
		series, through, list, ok := decodeLine(v.Value)
		if !ok {
			q.fault("the log has a damaged state", block.ErrCorrupt)
			continue
		}
		s := &sender{to: v.Desc.Base &^ lineState, run: series, last: through, through: through} // what several queues get has had numbers, too
		for _, r := range list {
			if r.Last>>subqueueShift >= uint64(len(q.backlog.subqueues)) {
				continue
			}
			l := q.backlog.of(r.First)
			l.pass(r.Last) // the state stays when they are gone, and is not about the next ones; see also deliveredMark.outlive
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
