package queue

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
)

// The engine decides a conditional deletion, and the metadata carries it out later. A proposal to
// the metadata cannot be withdrawn, so the decision is final: a condemned queue serves nobody again.
// Each use therefore comes before the decision and counts, or finds the queue deleted.
//
// A replicated queue commits the decision to its log before the proposal, so that it binds all later
// leaders. A classic queue cannot move while it is condemned. If its node restarts, that commits a
// change of the metadata before it serves, and so learns whether the deletion was committed.

// DeletionSeal is the block.ReservedState of a replicated queue or stream that is condemned.
const DeletionSeal = "\x02"

// SealForDeletion stores DeletionSeal. If that is committed it calls sealed, which may be nil and
// must not block. The channel then receives nil, and otherwise ErrUnavailable.
func SealForDeletion(log interface{ Submit(*block.Op) }, id uint64, sealed func()) <-chan error {
	s := &sealing{sealed, make(chan error, 1)}
	log.Submit(&block.Op{Kind: block.OpState, Queue: id, Owner: s, Records: []byte(DeletionSeal),
		Desc: block.Desc{Base: block.ReservedState, Size: uint32(len(DeletionSeal))}})
	return s.result
}

// sealing owns the op of SealForDeletion.
type sealing struct {
	sealed func()
	result chan error
}

func (s *sealing) Claim(*block.Op) bool { return true }

func (s *sealing) Done(_ *block.Op, err error) {
	if err != nil {
		err = ErrUnavailable // the next leader finds the seal, or serves the queue
	} else if s.sealed != nil {
		s.sealed()
	}
	s.result <- err
}

// condemn pauses the queue for good. It returns the result of SealForDeletion, or nil if the queue
// is not replicated.
func (q *Queue) condemn() <-chan error {
	q.life.becomeCondemned()
	q.after(condemnedWait, q.turnAway)
	if q.opts.Replicated {
		return SealForDeletion(q.opts.Log, q.opts.LogID, q.opts.Events.OnCondemned)
	}
	if q.opts.Events.OnCondemned != nil {
		q.opts.Events.OnCondemned()
	}
	return nil
}

// condemnedWait bounds how long a call waits for the deletion of a condemned queue, which needs a
// majority. The call then fails with ErrUnavailable, and its handle decides whether to repeat it.
const condemnedWait = time.Second

// turnAway answers the calls that wait at a condemned queue. Publications and settlements stay.
func (q *Queue) turnAway() {
	if !q.life.is(stateCondemned) {
		return
	}
	var calls []*item
	for link := &q.parked; *link != nil; {
		if it := *link; it.waits {
			*link, calls = it.next, append(calls, it)
		} else {
			link = &it.next
		}
	}
	for _, it := range slices.Backward(calls) {
		it.fn()
	}
	q.gets.fail()
	q.after(condemnedWait, q.turnAway)
}
