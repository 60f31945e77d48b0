package queue

import (
	"math"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// attempts counts the deliveries of a message that ended in a requeue.
type attempts struct {
	failed uint32 // those that count for Settings.DeliveryLimit
	free   uint32 // the others; only a replicated queue counts them
	// correction turns total into the delivery count of AMQP 1.0, which leaves out releases and
	// exists in every type of queue.
	correction int32
	lost       bool // the last one ended with the loss of its consumer, see isolation
}

// total is what consumers see as x-delivery-count, or with Settings.CountsApart as x-acquired-count.
func (a attempts) total() uint32 { return uint32(min(uint64(a.failed)+uint64(a.free), 1<<32-1)) }

// next returns a with one more attempt.
func (a attempts) next(failed bool) attempts {
	if failed {
		a.failed++
	} else {
		a.free = max(a.free, a.free+1)
	}
	return a
}

// countsAttempts reports whether deliveries carry their number of attempts.
func (q *Queue) countsAttempts() bool { return q.opts.Replicated || q.set.countsFailures() }

// deliveryCount returns Piece.Failures.
func (q *Queue) deliveryCount(a attempts, metered bool) (n uint32) {
	if q.set.CountsApart {
		return a.failed
	}
	if q.countsAttempts() {
		n = a.total()
	}
	if metered {
		n = uint32(max(0, int64(n)+int64(a.correction)))
	}
	return n
}

// letterCount returns DeadLetter.Failures. A rejection is one more failed delivery.
func (q *Queue) letterCount(a attempts, reason deadletter.Reason) uint16 {
	if q.opts.Features.CountsLetters == nil || !q.opts.Features.CountsLetters() {
		return 0
	}
	n := uint64(q.deliveryCount(a, true))
	if reason == deadletter.Rejected {
		n++
	}
	return uint16(min(n, math.MaxUint16))
}

// countAnnotations returns the counts that a message carries beside Piece.Failures, or nil.
func (q *Queue) countAnnotations(a attempts, metered bool) []byte {
	var delivery, acquired uint32
	if metered {
		delivery = q.deliveryCount(a, false)
	}
	if q.set.CountsApart {
		acquired = a.total()
	}
	return convert.CountAnnotations(delivery, acquired)
}

// correction returns what a requeue adds to attempts.correction.
func (q *Queue) correction(how Outcome, metered bool) int32 {
	likeRabbitMQ := q.opts.Features.CountsLikeRabbitMQ != nil && q.opts.Features.CountsLikeRabbitMQ()
	counted := q.opts.Replicated || q.set.fails(how)
	switch {
	case !metered:
		if likeRabbitMQ && q.opts.Replicated && (how == Release || how == Requeue) {
			return -1
		}
	case counted && how == Release:
		return -1
	case !counted && how != Release && how.byClient(): // unlike RabbitMQ, or a consumer that stops by the count would loop
		return 1
	}
	return 0
}

// correctCount updates attempts.correction for messages that are being requeued.
func (q *Queue) correctCount(r Range, how Outcome, metered bool) {
	by := q.correction(how, metered)
	if by == 0 {
		return
	}
	q.backlog.of(r.First).eachLive(r, func(b *memBlock, lo, hi uint32) {
		for i := lo; i <= hi; i++ {
			a := b.failures[i]
			a.correction += by
			b.setAttempts(i, a)
		}
		q.log.markDirty(b)
	})
}

// attemptsOf returns the attempts of record i. The nil check saves a map call for each delivery.
func (b *memBlock) attemptsOf(i uint32) attempts {
	if b.failures == nil {
		return attempts{}
	}
	return b.failures[i]
}

func (b *memBlock) setAttempts(i uint32, a attempts) {
	if b.failures == nil {
		b.failures = make(map[uint32]attempts)
	}
	b.failures[i] = a
	if a.lost {
		b.subqueue.q.isolation.note(b, i)
	}
}

// countFree counts an attempt of the records [lo, hi] of b that no limit applies to.
func (q *Queue) countFree(b *memBlock, lo, hi uint32, how Outcome) {
	for i := lo; i <= hi; i++ {
		a := b.failures[i].next(false)
		a.lost = a.lost && how == Abandon
		b.setAttempts(i, a)
		q.placeAtBack(b, i, a, how)
	}
	q.log.markDirty(b)
}

// The log and a handoff describe the attempts of a record in up to six words. The word for failed
// attempts has the record's index in the upper half and the count in the lower. The others have a
// kind, the index and a value. Older releases read those as the failure count of a record beyond
// the block and skip them.
const (
	attemptBits  = 38
	attemptValue = 1<<attemptBits - 1
	attemptKind  = 31 << (attemptBits + retryIndexBits)

	lostWord       = 3 << (attemptBits + retryIndexBits) // attempts.lost
	freeWord       = 4 << (attemptBits + retryIndexBits) // attempts.free
	turnWord       = 5 << (attemptBits + retryIndexBits) // backPlace.turn
	behindWord     = 6 << (attemptBits + retryIndexBits) // backPlace.behind, from the record's offset
	correctionWord = 7 << (attemptBits + retryIndexBits) // attempts.correction
)

// appendAttempts appends the words for the records [first, first+n), with indexes from first.
func (b *memBlock) appendAttempts(words []uint64, first, n uint32) []uint64 {
	for i, a := range b.failures {
		if i < first || i >= first+n || !b.keeps(i) {
			continue
		}
		if a.failed > 0 {
			words = append(words, uint64(i-first)<<32|uint64(a.failed))
		}
		index := uint64(i-first) << attemptBits
		if a.lost {
			words = append(words, lostWord|index)
		}
		if a.free > 0 {
			words = append(words, freeWord|index|uint64(a.free))
		}
		if a.correction != 0 {
			words = append(words, correctionWord|index|uint64(uint32(a.correction)))
		}
		if p, ok := b.places[i]; ok {
			distance := min(p.behind-b.base-uint64(i), attemptValue)
			words = append(words, turnWord|index|p.turn&attemptValue, behindWord|index|distance)
		}
	}
	return words
}

// restoreAttempt applies a word that appendAttempts wrote, and skips any other.
func (b *memBlock) restoreAttempt(w uint64) {
	kind, i, value := w&attemptKind, uint32(w>>attemptBits&maxRetryRec), w&attemptValue
	if kind == 0 {
		i = uint32(w >> 32)
	}
	if i >= b.count {
		return
	}
	switch a, p := b.failures[i], b.places[i]; kind {
	case 0:
		b.setAttempts(i, attempts{uint32(w), a.free, a.correction, a.lost})
	case lostWord:
		b.setAttempts(i, attempts{a.failed, a.free, a.correction, true})
	case freeWord:
		b.setAttempts(i, attempts{a.failed, uint32(w), a.correction, a.lost})
	case correctionWord:
		b.setAttempts(i, attempts{a.failed, a.free, int32(w), a.lost})
	case turnWord:
		b.setPlace(i, backPlace{value, p.behind})
	case behindWord:
		b.setPlace(i, backPlace{p.turn, b.base + uint64(i) + value})
	}
}
