package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// RabbitMQ counts each return of a message against the delivery limit of its quorum queue, also if the
// message has never reached its reader. The migration therefore keeps an upper estimate of these
// counts, and stops reading before another failure could exceed the limit. A node that is killed
// cannot record anything, so the metadata holds the cost of a failure before the reading begins.

// roundCost is what a failure adds to the count of a message that is read twice.
const roundCost = 2

// tally counts failed deliveries of the first messages of a queue at RabbitMQ.
type tally struct {
	most   int64 // of any of them
	futile int64 // by broken readings, since a message last moved
}

func (t tally) covers(other tally) bool { return t.most >= other.most && t.futile >= other.futile }

// limitUse estimates how much of RabbitMQ's delivery limit a pair's failed readings have used.
type limitUse struct {
	tally
	reserved tally // what holds if the node is killed now; zero unless the pair reads
	saved    tally // the metadata has at least this

	failed time.Time // when a reading last broke
	cause  error     // why; nil if that was in an earlier job
	// A command of the operator allows another attempt, and may accept that it costs a message.
	retry, risk bool
	// expected is the least sum of the moved messages and those at RabbitMQ. It is 0 unless that must
	// be checked after a failure.
	expected uint64
}

// countsReturns reports whether a queue of RabbitMQ discards messages that are returned too often.
func (q *queueInfo) countsReturns() bool { return q.kind == meta.TypeQuorum && q.deliveryLimit >= 0 }

// critical reports whether a failure may cost a message. The margin is for failures of applications
// that the migration has not seen.
func (w *limitUse) critical(limit int64) bool { return w.most >= limit-limit/10 }

var errInterrupted = errors.New("before the migration last changed its phase or its node")

// forbids returns why a queue with a delivery limit must not be read, or nil.
func (w *limitUse) forbids(limit int64) error {
	cause := cmp.Or(w.cause, errInterrupted)
	const stopped = "the transfer has stopped, because broken readings may have used %d of the %d returns that RabbitMQ's delivery limit allows (%.200v): "
	switch {
	case w.futile == 0:
		return nil
	case w.critical(limit) && !w.risk:
		return fmt.Errorf(stopped+"raise the limit, consume the messages there, or risk one by starting or finishing with --accept-differences",
			min(w.most, limit), limit, cause)
	case w.futile >= max(limit/2, 2*roundCost) && !w.retry:
		return fmt.Errorf(stopped+"remove the cause, and start or finish the migration again", min(w.most, limit), limit, cause)
	}
	return nil
}

// stoppedAtLimit reports whether the transfer has stopped for the sake of the delivery limit.
func (s *pairState) stoppedAtLimit() bool {
	q := s.queues[there]
	return q != nil && q.countsReturns() && s.limitUse.forbids(q.deliveryLimit) != nil
}

// rests reports whether the pause after a failure lasts. It grows, so that a passing fault uses few returns.
func (w *limitUse) rests() bool {
	const doublings = 4
	return w.cause != nil && w.futile > roundCost && time.Since(w.failed) < restPause<<min(w.futile/2, doublings)
}

// fail records a broken reading, which was the given one of its round.
func (w *limitUse) fail(reading int64, cause error) {
	w.futile += reading
	w.failed, w.cause = time.Now(), cause
	w.risk = false
	// An attempt includes the change of protocol after a crash. The next command would begin with the
	// same protocol again, and so use up the limit without ever trying the other.
	w.retry = w.retry && link.Crashed(cause)
}

// reserve notes the cost of the next round. No second reading takes a message beyond the limit.
func (w *limitUse) reserve(limit int64) {
	w.reserved = tally{most: min(w.most+roundCost, max(limit, w.most+1)), futile: w.futile + roundCost}
}

// toSave returns what the next job must assume.
func (w *limitUse) toSave() tally {
	return tally{max(w.most, w.reserved.most), max(w.futile, w.reserved.futile)}
}

// mayRead returns why the pair must not begin to read at RabbitMQ now, or nil.
func (p *pair) mayRead(s *pairState) error {
	switch q := s.queues[there]; {
	case p.pausedByCrashes():
		return p.crash
	case !q.countsReturns():
		return nil
	case s.limitUse.rests():
		return cmp.Or(s.limitUse.forbids(q.deliveryLimit), s.limitUse.cause)
	default:
		return s.limitUse.forbids(q.deliveryLimit)
	}
}

// forgetReturns notes that all messages that the pair has returned have moved.
func (p *pair) forgetReturns() { p.change(func(s *pairState) { s.limitUse.most = 0 }) }

// awaitReserve waits until the metadata has the cost of a failure in the next round with q.
func (p *pair) awaitReserve(ctx context.Context, q *queueInfo) error {
	before := p.look().limitUse
	if err := before.forbids(q.deliveryLimit); err != nil {
		return err
	}
	p.change(func(s *pairState) { s.limitUse.reserve(q.deliveryLimit) })
	for begin := time.Now(); time.Since(begin) < requestTimeout; {
		if w := p.look().limitUse; w.saved.covers(w.reserved) {
			return nil
		}
		p.r.unsaved.Store(true)
		if !tasks.Sleep(ctx, roomPause) {
			return context.Cause(ctx)
		}
	}
	return errors.New("this cluster cannot record its use of RabbitMQ's delivery limit, so it does not read")
}

// prepareTallies returns the tallies for the metadata. The pairs stop relying on higher ones at once.
func (r *runner) prepareTallies() map[*pair]tally {
	all := make(map[*pair]tally)
	for _, p := range r.pairs {
		p.change(func(s *pairState) {
			w, next := &s.limitUse, s.limitUse.toSave()
			w.saved = tally{min(w.saved.most, next.most), min(w.saved.futile, next.futile)}
			if next != (tally{}) {
				all[p] = next
			}
		})
	}
	return all
}

// reviewLimitUse looks for discarded messages in a new survey, and forgets the failures of an empty
// queue.
func (r *runner) reviewLimitUse(p *pair) {
	var discarded bool
	p.change(func(s *pairState) {
		w, q := &s.limitUse, s.queues[there]
		if q == nil || !q.countsReturns() {
			w.expected = 0
			return
		}
		if w.futile > 0 && w.most > q.deliveryLimit {
			discarded, w.most = true, q.deliveryLimit
		}
		if w.expected > 0 && r.mayBeConsumed(p.VHost, s) {
			w.expected = 0
		}
		if !q.counted || r.surveyed.Sub(w.failed) < statisticsLag {
			return
		}
		discarded = discarded || uint64(q.messages)+p.moved[there].Load() < w.expected
		w.expected = 0
		if q.messages == 0 && w.futile > 0 {
			w.tally = tally{}
			w.shrinkReserve(q.deliveryLimit)
		}
	})
	if discarded {
		r.lose(lostToLimit(p.name))
	}
}

// mayBeConsumed reports whether applications may have taken messages at RabbitMQ since a failure. The
// statistics show a new consumer late.
func (r *runner) mayBeConsumed(vhost string, s *pairState) bool {
	unobserved := time.Since(s.limitUse.failed) > requestTimeout
	return unobserved || slices.ContainsFunc(r.surveys[there].clients, func(c *adminv1.MigrationClient) bool {
		return c.GetVhost() == vhost && (c.GetRole() == roleUnknown || slices.Contains(s.queues[there].clients, c.GetName()))
	})
}

// shrinkReserve follows a tally that has fallen during a reading.
func (w *limitUse) shrinkReserve(limit int64) {
	if w.reserved != (tally{}) {
		w.reserve(limit)
	}
}

// checkCount reports a loss at the end of the migration, which may come before reviewLimitUse
// trusts the counts. The queue at RabbitMQ is empty.
func (p *pair) checkCount() {
	if p.moved[there].Load() < p.look().limitUse.expected {
		p.r.lose(lostToLimit(p.name))
	}
}

// expectBacklog asks for a count after a failure, unless messages can leave the queue in other ways.
// That finds messages which had reached their limit before the migration first saw them.
func (t *transfer) expectBacklog() {
	s, q := &t.last, t.origin
	shared := s.consumers[there] > 0 || !s.polled[there].IsZero()
	if shared || q.ttl || q.limited() || t.sawExpiration {
		return
	}
	t.change(func(now *pairState) {
		if now.limitUse.failed.After(s.at) {
			now.limitUse.expected = max(now.limitUse.expected, s.moved+uint64(s.counts[there].ready))
		}
	})
}
