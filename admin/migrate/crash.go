package migrate

import (
	"context"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
)

// RabbitMQ 4 ends a connection over which it cannot deliver a message: one with a UUID over 0-9-1, or
// one with a decimal over AMQP 1.0. Nothing tells that in advance. After such a crash a pair begins
// its next round with the other protocol. If that crashes too, the window has messages of both kinds, and
// the pair sorts it out one message at a time.

const (
	// After maxCrashes in a row, a pair makes one attempt in each crashPause.
	maxCrashes = 16
	crashPause = 30 * time.Second
)

// readMode is how a pair reads its queue at RabbitMQ.
type readMode struct {
	avoided *bool // whether the last crash was over AMQP 1.0; nil after a round that has ended well
	crashes int   // since the last round that has ended well
	crash   error
	crashed time.Time
	sorting *sorting // nil while it reads windows
}

// begins10 reports whether the next round begins over AMQP 1.0.
func (p *pair) begins10() bool {
	if p.avoided != nil {
		return !*p.avoided
	}
	return p.prefers10()
}

// sorting plans the readings of single messages. A quorum queue puts a returned message behind the
// other returned ones, so each message has its second turn after all have had their first.
type sorting struct {
	rotates bool   // the queue does that
	unknown int64  // messages that wait for their first turn
	amqp10  bool   // the protocol for those
	later   []turn // in the order of the queue
	now     turn
	views   []view
	crashes uint  // in a row
	most    int64 // see tally; it holds while the queue follows the plan
	strayed bool  // a message may be left that has had all its turns
}

// turn is a reading of one message.
type turn struct {
	amqp10 bool
	number int  // from 0
	viewed bool // the other protocol has shown the message
}

// advance chooses the next turn, and reports whether there is one.
func (s *sorting) advance() bool {
	switch {
	case len(s.later) > 0 && (s.unknown == 0 || !s.rotates):
		s.now, s.later = s.later[0], s.later[1:]
	case s.unknown > 0:
		s.now = turn{amqp10: s.amqp10}
		s.unknown--
	default:
		return false
	}
	return true
}

// again gives the present message a turn with the other protocol.
func (s *sorting) again(viewed bool) {
	s.later = append(s.later, turn{amqp10: !s.now.amqp10, number: s.now.number + 1, viewed: viewed})
}

func (s *sorting) noteCrash() {
	s.crashes++
	if s.now.number > 0 {
		s.most++
	}
	if s.now.number == 0 || s.now.viewed {
		s.again(false)
	} else {
		s.strayed = true
	}
	// The crashes may all concern one message, if a consumer has taken the others. Growing intervals
	// keep the changes from falling into step with a pattern in the queue.
	if s.crashes > 1 && bits.OnesCount(s.crashes) == 1 {
		s.amqp10 = !s.amqp10
		if s.now.number > 0 && s.rotates {
			s.later, s.strayed = nil, true
		}
	}
}

// takeSorted reports whether the message of the present turn moves.
func (t *transfer) takeSorted(m *link.Message, whole bool) bool {
	rereads := t.harmless(m)
	if !whole && !rereads && t.sorting.now.number == 0 && t.provenMixed() {
		t.r.lose(lostFields(t.name, t.amqp10))
	}
	return t.sorting.take(m, whole, rereads)
}

// take reports whether the message of the present turn moves, and completes it if so.
func (s *sorting) take(m *link.Message, whole, rereads bool) bool {
	s.crashes = 0
	amqp10 := s.now.amqp10
	i := findView(s.views, m, whole)
	if i >= 0 && s.views[i].amqp10 != amqp10 {
		if !whole {
			s.views[i].complete(m)
		}
		s.views = slices.Delete(s.views, i, i+1)
		return true
	}
	if refusedByOther := s.now.number > 1; whole || refusedByOther || !rereads {
		return true
	}
	if cameRound := i >= 0 && s.views[i].failures < m.Failures; cameRound { // fewer were returned than expected
		s.unknown = 0
		s.views = slices.Delete(s.views, i, i+1)
	}
	s.most = max(s.most, int64(m.Failures)+1)
	s.views = append(s.views, viewOf(m, amqp10))
	s.again(true)
	return false
}

// sortOne takes one turn.
func (t *transfer) sortOne(ctx context.Context) error {
	s := t.sorting
	if !s.advance() {
		if !s.strayed {
			t.forgetReturns()
		}
		t.sorting = nil
		return nil
	}
	before := t.received
	if err := t.read(ctx, s.now.amqp10, 1); err != nil {
		return err
	}
	if err := t.forwardWindow(ctx); err != nil {
		return err
	}
	t.requeue(ctx, t.left)
	t.left, t.crashes = 0, 0
	if t.received == before { // another consumer has the rest
		t.sorting = nil
	} else if t.metered() {
		t.change(func(now *pairState) { now.limitUse.most = s.most })
	}
	return nil
}

// afterCrash prepares the next round after a crash, or returns why there is none now.
func (t *transfer) afterCrash(ctx context.Context, crash error) error {
	second := t.second
	_ = t.ackConfirmed() // only the source of the other reading can still take acknowledgements
	t.detach()
	t.reading, t.unplaced, t.held = reading{}, nil, 0
	t.noteCrash(crash)
	if t.began.fetches() {
		t.crashes = maxCrashes
		t.crash = fmt.Errorf("%w; reading over AMQP 1.0 would delete this auto-delete queue, so give it a consumer there", t.crash)
		return t.crash
	}
	t.expectBacklog()
	s := t.look()
	returned := t.awaitCount(ctx, func(now counts) bool { return now.ready > 0 && now.consumers <= t.last.consumers[there]+s.own(there) })
	switch {
	case t.sorting != nil:
		t.sorting.noteCrash()
		t.change(func(s *pairState) { s.limitUse.futile = min(s.limitUse.futile, 1) }) // each concerns another message
	case t.crashes > 1 || second:
		t.sorting = &sorting{rotates: t.origin.kind == meta.TypeQuorum, unknown: min(t.window, returned.ready), most: s.limitUse.most + 1}
	default:
		t.avoided = new(t.amqp10)
	}
	if t.crashes >= maxCrashes {
		return t.crash
	}
	return nil
}

func (p *pair) noteCrash(crash error) {
	if p.crash == nil {
		p.r.log.Warn("RabbitMQ has failed to deliver a message, so the migration tries its other protocol", "vhost", p.VHost, "queue", p.Name)
	}
	p.crashes++
	p.crash, p.crashed = fmt.Errorf("RabbitMQ fails to deliver the next message: %w", crash), time.Now()
}

// pausedByCrashes reports whether neither protocol has worked of late.
func (a *readMode) pausedByCrashes() bool {
	return a.crashes >= maxCrashes && time.Since(a.crashed) < crashPause
}

// awaitCount gives RabbitMQ a moment to take messages back, which it does not confirm.
func (t *transfer) awaitCount(ctx context.Context, met func(counts) bool) counts {
	pauses := tasks.Backoff{First: time.Millisecond, Last: roomPause}
	for begin := time.Now(); ; {
		now, err := t.r.pool.count(ctx, t.connKey(there), t.origin)
		if err != nil || met(now) || time.Since(begin) > restPause || !pauses.Wait(ctx) {
			return now
		}
	}
}

// readingConnKey returns the connection for a consumer of q. A crash ends all consumers of a
// connection, so a pair has its own if it has met one, or if one could cost it messages.
func (p *pair) readingConnKey(in connKey, q *queueInfo) connKey {
	in.use = consuming
	if in.side == here || !native10(p.r.spec.Version) {
		return in
	}
	fragile := (q.countsReturns() && q.deliveryLimit <= roundCost) || (q.AutoDelete && q.singleActive())
	if fragile || p.crash != nil {
		in.queue = p.Name
		if !slices.Contains(p.ownConns, in) {
			p.ownConns = append(p.ownConns, in)
		}
	}
	return in
}

// leaveRabbit frees what the pair needs only while it reads there.
func (p *pair) leaveRabbit() {
	for _, l := range p.ownConns {
		p.r.pool.drop(l)
	}
	p.ownConns = nil
	p.change(func(s *pairState) { s.limitUse.reserved = tally{} })
}
