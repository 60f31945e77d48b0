package queue

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/amqp/deadletter"
)

// A dead letter stays in the log until its targets have it, which can take arbitrarily long. The
// log therefore records each death behind the bitmap of its segment, as promptly as an
// acknowledgement. The next engine routes those messages again instead of delivering them to
// consumers.

// death says why and when the records [lo, hi] of a block were dead-lettered.
type death struct {
	lo, hi uint32
	reason deadletter.Reason
	// order sorts the deaths of a queue. Those with the same order happened by ascending offset.
	order uint64
}

// A death takes two words in the log: deathWord with reason, lo and hi, then orderWord with the
// order. Older releases read both as failure counts of records beyond the block and skip them.
const (
	wordKind  = 7 << 61
	deathWord = 2 << 61
	orderWord = 3 << 61
)

// noteDeath records that the records of r are dead letters from now on.
func (dl *deadLetters) noteDeath(r run, reason deadletter.Reason) {
	if dl.q.opts.Delays {
		return // the next engine finds them by their deadlines
	}
	if r.blk.base+uint64(r.lo) <= dl.lastDead {
		dl.order++
	}
	dl.lastDead = r.blk.base + uint64(r.hi)
	r.blk.addDeath(death{r.lo, r.hi, reason, dl.order})
	dl.q.log.markDirty(r.blk)
}

func (b *memBlock) addDeath(d death) {
	if n := len(b.deaths); n > 0 {
		if last := &b.deaths[n-1]; last.hi+1 == d.lo && last.reason == d.reason && last.order == d.order {
			last.hi = d.hi
			return
		}
	}
	b.deaths = append(b.deaths, d)
}

// appendDeaths appends the words for the dead letters of s. They may also cover records that are
// gone, which the bitmap tells.
func (b *memBlock) appendDeaths(words []uint64, s *segment) []uint64 {
	b.deaths = slices.DeleteFunc(b.deaths, func(d death) bool { return b.deadLettering.countRange(d.lo, d.hi) == 0 })
	for _, d := range b.deaths {
		if lo, hi := max(d.lo, s.first), min(d.hi, s.first+s.n-1); lo <= hi {
			records := uint64(lo-s.first)<<retryIndexBits | uint64(hi-s.first)
			words = append(words, deathWord|uint64(d.reason)<<(2*retryIndexBits)|records, orderWord|d.order&^wordKind)
		}
	}
	return words
}

// foundDeath is a death from the log or a backup whose records have not been routed yet.
type foundDeath struct {
	blk *memBlock
	death
}

// find adopts the deaths among the stored words of b. The records stay ready until recover has seen
// which of them were already sent to a target.
func (dl *deadLetters) find(b *memBlock, words []uint64) {
	for i := int(b.count+63) / 64; i+1 < len(words); i++ {
		w := words[i]
		d := death{uint32(w >> retryIndexBits & maxRetryRec), uint32(w & maxRetryRec),
			deadletter.Reason(w >> (2 * retryIndexBits)), words[i+1] &^ wordKind}
		// This node may not know the policy with the exchange yet. A redelivery is better than a loss.
		wanted := dl.q.opts.Settings.DeadLetters || d.reason&keptFlag != 0
		if wanted && w&wordKind == deathWord && d.lo <= d.hi && d.hi < b.count {
			dl.adopt(b, d)
		}
	}
}

// adopt takes over a death that another engine has recorded.
func (dl *deadLetters) adopt(b *memBlock, d death) {
	b.addDeath(d)
	dl.found = append(dl.found, foundDeath{b, d})
	dl.order = max(dl.order, d.order+1)
}

// withdrawFound makes dead letters of the records that find has taken over and that are still
// ready.
func (dl *deadLetters) withdrawFound() {
	var rest []foundDeath
	for _, d := range dl.found {
		d.blk.acked.eachOther(d.lo, d.hi, func(lo, hi uint32) {
			d.blk.subqueue.withdraw(d.blk, lo, hi)
			dl.mark(run{d.blk, lo, hi})
			rest = append(rest, foundDeath{d.blk, death{lo, hi, d.reason, d.order}})
		})
	}
	dl.found = rest
}

// routeFound schedules the adopted dead letters for routing, in the order of their deaths.
func (dl *deadLetters) routeFound() {
	slices.SortFunc(dl.found, func(a, b foundDeath) int {
		return cmp.Or(cmp.Compare(a.order, b.order), cmp.Compare(a.blk.base, b.blk.base), cmp.Compare(a.lo, b.lo))
	})
	for _, d := range dl.found {
		dl.drops = addDrop(dl.drops, d.reason, run{d.blk, d.lo, d.hi})
		d.blk.subqueue.skipGone()
	}
	dl.found = nil
}
