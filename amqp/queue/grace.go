package queue

import (
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
)

// grace decides whether the write of a classic queue's new messages waits for their consumers. A
// message that is acknowledged first is confirmed and never written, which saves most of its cost.
// The wait must not slow the publisher, so it is granted only while acknowledgements take about as
// long as commits. grace times one message at a time, whether or not its write waits.
//
// The runner owns it.
type grace struct {
	// balance sums by how much acknowledgements were early or late. Writes wait while it is positive.
	balance time.Duration
	helped  bool  // a wait has ended in time since balance became positive
	futile  uint8 // how often in a row the waiting has stopped without that, up to maxFutile
	timing  bool
	large   bool   // the timed message has a large body
	offset  uint64 // of the timed message
	since   int64  // its arrival, by clock.Steady
}

const (
	// promptCommits is how many commit times an acknowledgement may take on average. A write, too,
	// waits for the commit in progress and then for its own.
	promptCommits = 2
	// maxPromptLoss bounds what that adds to one commit time. On a slow disk, the delay of the confirm
	// outweighs the saving.
	maxPromptLoss = 2 * time.Millisecond
	// largeCommits replaces both for large bodies, whose writes use up the bandwidth of the disk.
	largeCommits = 6
	// graceCommits is how many commit times a write waits, within minGrace and maxGrace.
	graceCommits       = 12
	minGrace, maxGrace = 4 * time.Millisecond, 25 * time.Millisecond
	// maxFutile bounds the debt at 128 periods, which some thousand prompt acknowledgements repay.
	maxFutile = 3
)

func gracePeriod(commit time.Duration) time.Duration {
	return min(max(graceCommits*commit, minGrace), maxGrace)
}

// arrived notes new messages up to offset, and returns block.Op.Due for their write.
func (g *grace) arrived(offset uint64, large bool, now int64, commit time.Duration) (due int64) {
	period := gracePeriod(commit)
	if g.timing && now-g.since > int64(period) {
		g.settled(now, commit)
	}
	if !g.timing {
		g.timing, g.large, g.offset, g.since = true, large, offset, now
	}
	if g.balance <= 0 {
		return 0
	}
	return now + int64(period)
}

// settled ends the timing. A missed period costs double and debts are repaid slowly, so that a
// consumer that acknowledges only after the next message stalls its publisher rarely.
//
// An application that acknowledges only after its confirm looks prompt whenever writes do not wait,
// and misses every period when they do. So each such attempt makes the debt four times as large.
func (g *grace) settled(now int64, commit time.Duration) {
	took, period := time.Duration(now-g.since), gracePeriod(commit)
	gain := min(promptCommits*commit, commit+maxPromptLoss) - took
	if g.large {
		gain = largeCommits*commit - took
	}
	waited, missed := g.balance > 0, took >= period
	if missed {
		gain = -2 * period
	} else if g.balance < 0 && gain > 0 {
		gain /= 4
	}
	switch {
	case !waited:
		g.helped = false
	case !missed:
		g.helped, g.futile = true, 0
	case !g.helped:
		g.futile = min(g.futile+1, maxFutile)
		gain = -g.maxDebt(period)
	}
	g.timing, g.balance = false, min(max(g.balance+gain, -g.maxDebt(period)), 4*period)
}

func (g *grace) maxDebt(period time.Duration) time.Duration { return (2 * period) << (2 * g.futile) }

// due returns block.Op.Due for the new segment s.
func (lw *logWriter) due(s *segment) int64 {
	log, ok := lw.q.opts.Log.(block.PatientLog)
	if !ok || len(lw.q.consumers.list) == 0 || len(s.with) > 0 || len(s.notes) > 0 || s.keys != nil {
		return 0
	}
	now := clock.Steady(time.Now())
	if lw.lingersUntil != 0 && now < lw.lingersUntil {
		return 0 // it would wait behind that segment
	}
	return lw.grace.arrived(s.desc.Base+uint64(s.n)-1, s.blk.tail != nil, now, log.CommitTime())
}

// noteGone tells grace that the messages of r are gone.
func (lw *logWriter) noteGone(r Range) {
	if g := &lw.grace; g.timing && r.First <= g.offset && g.offset <= r.Last {
		g.settled(clock.Steady(time.Now()), lw.q.opts.Log.(block.PatientLog).CommitTime())
	}
}

// Withdrawn implements block.Withdrawer.
func (s *segment) Withdrawn() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state == segmentCancelled
}
