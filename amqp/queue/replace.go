package queue

import (
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// An operator moves waiting messages without delivering them. One QueryReplace reserves them, the
// caller publishes copies, and a second one removes those that were confirmed. In between the queue
// delivers nothing and drops no head. So no consumer gets a message as well, none overtakes one that
// stays, and a copy in the same queue pushes out no other message.

// ReplaceTime is how long a reservation lasts. The messages can still be removed later, also by
// another leader, unless a consumer has got them.
const ReplaceTime = 5 * time.Second

// replacements holds the reservations of a queue. The runner owns it.
type replacements struct {
	q    *Queue
	byID map[uint64]*replacement
}

// reserves reports whether some reservation has the message at offset.
func (rp *replacements) reserves(offset uint64) bool {
	for _, v := range rp.byID {
		if v.offsets[offset] {
			return true
		}
	}
	return false
}

// replacement is a reservation.
type replacement struct {
	offsets   map[uint64]bool
	returning surplus // the messages whose copies come to this queue
	timer     *time.Timer
}

// Checksum covers all that a consumer sees of the message.
func (p *Peeked) Checksum() (sum uint32) {
	r := &p.Record
	for _, part := range [][]byte{r.Exchange, r.RoutingKey, r.Properties, r.Body} {
		sum = crc32.Update(sum, crc32.IEEETable, part)
	}
	return sum
}

// Fingerprint tells the message from another one that has its offset after a restart.
func (p *Peeked) Fingerprint() uint64 { return uint64(p.Record.Arrived)<<32 | uint64(p.Checksum()) }

// query answers QueryReplace.
func (rp *replacements) query(r *enginev1.ReplaceRequest) (_ Answer, err error) {
	q := rp.q
	reserved, committed := false, make(chan error, 1)
	q.ask(true, func() {
		reserved = r.End && rp.byID[r.Id] != nil
		if !q.life.ended() && slices.ContainsFunc(r.Offsets, q.backlog.awaitsCommit) {
			q.log.after(func(err error) { committed <- err })
		} else {
			committed <- nil
		}
	})
	offsets := r.Offsets
	if err = <-committed; err == nil && !reserved {
		offsets, err = rp.recognize(r)
	}
	if err != nil && !errors.Is(err, ErrGone) { // the queue may only have moved
		return Answer{}, err
	}
	out, done := &enginev1.ReplaceResponse{}, make(chan error, 1)
	q.ask(true, func() {
		rp.end(r.Id)
		switch {
		case q.life.ended():
			done <- q.life.refusal()
		case !q.may(edit):
			done <- ErrUnavailable
		case r.End:
			out.Offsets = rp.remove(offsets, r.Offsets)
			q.log.commit(func(err error) { done <- err })
		default:
			out.Offsets = rp.begin(offsets, r)
			done <- nil
		}
	})
	return Answer{Response: out}, <-done
}

func (bl *backlog) awaitsCommit(offset uint64) bool {
	return bl.has(offset) && offset >= bl.of(offset).committed
}

// has reports whether a message is at an offset, which may be any number.
func (bl *backlog) has(offset uint64) bool {
	if offset>>subqueueShift >= uint64(len(bl.subqueues)) {
		return false
	}
	b, _ := bl.locate(offset)
	return b != nil
}

// recognize returns the offsets of r at which messages with their fingerprints wait.
func (rp *replacements) recognize(r *enginev1.ReplaceRequest) (found []uint64, _ error) {
	want := make(map[uint64]uint64, len(r.Offsets))
	for i := range min(len(r.Offsets), len(r.Fingerprints)) {
		want[r.Offsets[i]] = r.Fingerprints[i]
	}
	place := func(offset uint64) uint64 { return offset ^ ^uint64(serialMask) } // in PeekForward
	for _, view := range []viewer{(*subqueue).viewDelayed, (*subqueue).view} {
		for rest := r.Offsets; len(rest) > 0; {
			list, next, err := rp.q.peek(PeekFrom{At: &rest[0]}, len(rest), view)
			if err != nil {
				return nil, err
			}
			for i := range list {
				if f, ok := want[list[i].Offset]; ok && f == list[i].Fingerprint() {
					found = append(found, list[i].Offset)
				}
			}
			for len(rest) > 0 && (next == nil || place(rest[0]) < place(*next)) {
				rest = rest[1:]
			}
		}
	}
	return found, nil
}

// begin reserves and returns those of offsets that still wait.
func (rp *replacements) begin(offsets []uint64, r *enginev1.ReplaceRequest) (reserved []uint64) {
	v := &replacement{offsets: make(map[uint64]bool, len(offsets)), returning: surplus{r.Returning, r.ReturningBytes}}
	for _, offset := range offsets {
		if b, _ := rp.q.waiting(offset); b != nil {
			v.offsets[offset], reserved = true, append(reserved, offset)
		}
	}
	if len(reserved) < len(r.Offsets) { // the missing ones make no room
		v.returning = surplus{}
	}
	if rp.byID == nil {
		rp.byID = map[uint64]*replacement{}
	}
	id := r.Id
	rp.byID[id], v.timer = v, rp.q.after(ReplaceTime, func() { rp.end(id) })
	rp.q.life.suspend(replacing)
	return reserved
}

func (rp *replacements) end(id uint64) {
	if v := rp.byID[id]; v != nil {
		v.timer.Stop()
		delete(rp.byID, id)
		rp.q.life.resume(replacing)
	}
}

// remove removes the waiting messages among offsets, and returns what remains of asked.
func (rp *replacements) remove(offsets, asked []uint64) (remaining []uint64) {
	q := rp.q
	for _, offset := range offsets {
		if b, i := q.waiting(offset); b != nil {
			q.books.leave(ExitConsumed, run{b, i, i})
			b.subqueue.withdraw(b, i, i)
			q.settleIn(b, i, i)
			b.subqueue.skipGone()
			q.totals[msgstat.Acknowledged]++
		}
	}
	q.counters.publish(q)
	return slices.DeleteFunc(slices.Clone(asked), func(offset uint64) bool { return !q.backlog.has(offset) })
}

// moved reports whether p holds an operator's copies. A full queue refuses them whatever its
// Overflow is, and does not dead-letter them, because their originals then stay.
func (p *Publication) moved() bool {
	return !p.SenderRetains && block.FlagsOf(p.Block.Records)&block.Resent != 0
}

// hasRoomForMoved is hasRoom for such copies. It counts on no consumer, and leaves room for the
// delayed messages to return.
func (q *Queue) hasRoomForMoved(n int, bytes int64) bool {
	if q.set.Overflow == DropHead {
		n, bytes = n+q.retries.count, bytes+q.retries.bytes
	}
	for _, v := range q.replacements.byID {
		n, bytes = n-int(v.returning.n), bytes-v.returning.bytes
	}
	return !q.backlog.full(n, bytes)
}
