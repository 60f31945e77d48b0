package queue

import (
	"time"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/share"
)

// groups is the index that a queue with Settings.Groups delivers from. The runner owns it.
//
// A cursor reads each subqueue once, and only while a consumer has room. It stops at a message
// whose group admits that consumer, and lists the others in the ready lists of their groups. Every
// ready message below the cursor is in a ready list or in changed, and ready lists are served
// before the cursor moves. That keeps each group in order. A group is known only while it is
// blocked or has a ready list, so the size of the index does not depend on the number of keys in
// the backlog.
//
// The index changes no ready range: a delivery sets memBlock.reclaimed, as a claim does. Expiry,
// limits, purges, backups and moves therefore work as in any queue, and nothing about groups is
// stored. A new index reads the keys of the unacknowledged and delayed messages before it delivers.
type groups struct {
	Grouping
	q       *Queue
	keys    keyReader
	cursors []cursor // by subqueue
	known   table[groupID, *group]
	// holds has the unacknowledged and the delayed messages that have a key, by offset.
	holds table[uint64, groupHold]
	// owed has the ready lists that only the holder of their group may take from. No heap is empty.
	owed map[audience]*readyListHeap
	// changed lists the messages whose state the index must look up before the next delivery.
	changed []change
	acks    groupAcks
	warm    warmBlocks
	spare   []*group // for reuse

	listed         int   // entries of all ready lists
	readyListBytes int   // memory of all ready lists
	charged        int64 // the part of pager.resident that stands for the index
	steps          int   // messages that this round has passed without delivering them
	streak         int   // deliveries since consumers last had to wait for groups, see available
	holding        share.Holding
	polling        bool // the timer for sharePoll is running
	woken          bool // another round is on its way
}

// group is the state of one key.
type group struct {
	id         groupID
	readyLists *readyList
	// holder has all of the inFlight unacknowledged messages. It is nil if there are none, and also
	// if they are with basic.get or not known to be with one consumer.
	holder   *Consumer
	inFlight int32
	// waits counts the delayed messages, and the settlements that are not durable yet.
	waits       int32
	unsubmitted bool // the group is in groupAcks.groups
	committing  bool // a settlement is not durable yet
}

// groupHold is a message that blocks its group.
type groupHold struct {
	group   *group
	delayed bool
	stored  bool // the next engine would find the message in the log
}

// change names messages that were requeued, delayed, resumed or claimed.
type change struct {
	Range
	holder  *Consumer // that has claimed them, if known
	claimed bool
}

// Estimated bytes of the parts of the index, with their table slots.
const (
	groupCost     = 88
	holdCost      = 56
	readyListCost = 136
)

const (
	maxSpareGroups = 2048
	// MinIndexLimit is the bytes that the index of groups may use whatever its tenant holds.
	MinIndexLimit = 16 << 10
	// minQueueIndex is the bytes that it may use however small Memory.PerQueue is.
	minQueueIndex = 1 << 20
	// sharePoll is the interval at which a queue looks whether others have made room for its index.
	sharePoll = 250 * time.Millisecond
)

// regroup applies Settings.Groups.
func (q *Queue) regroup() {
	to := q.set.Groups
	if !q.may(indexGroups) {
		to = nil
	}
	if q.groups != nil && to != nil && q.groups.Grouping == *to {
		return
	}
	if old := q.groups; old != nil {
		q.groups = nil
		for _, b := range old.warm.list {
			b.warm = false
		}
		q.pager.account(-old.charged)
		old.holding.Set(0)
		q.pager.trim()
	}
	if to == nil {
		return
	}
	gs := &groups{Grouping: *to, q: q, keys: newKeyReader(to.By), cursors: make([]cursor, len(q.backlog.subqueues)),
		owed: map[audience]*readyListHeap{}, holding: share.Holding{Pool: &q.pager.mem.groups, Tenant: q.opts.Tenant}}
	q.groups, q.backlog.claimed = gs, true
	gs.acks.unknown = q.totals[msgstat.Delivered]+q.totals[msgstat.Got] > 0
	for number, l := range q.backlog.subqueues {
		gs.cursors[number].offset = uint64(number) << subqueueShift
		if q.backlog.unackedN+q.retries.count == 0 {
			continue
		}
		l.eachLiveBefore(l.reach(), func(b *memBlock, i uint32) {
			if !b.ready(i) {
				gs.note(change{Range: b.offsets(i, i), claimed: true})
			}
		})
	}
}

// locate returns the block and index of a message, or nil if it is gone.
func (bl *backlog) locate(offset uint64) (*memBlock, uint32) {
	idx := &bl.of(offset).idx
	if at := idx.find(offset); at < idx.len() {
		if b := idx.at(at); !b.dead && b.base <= offset && !b.acked.has(uint32(offset-b.base)) {
			return b, uint32(offset - b.base)
		}
	}
	return nil, 0
}

// ready reports whether record i of b, which must not be dead, waits for a consumer.
func (b *memBlock) ready(i uint32) bool {
	return !b.acked.has(i) && !b.delayed(i) && b.subqueue.waits(b, i)
}

// size estimates the memory of the index in bytes.
func (gs *groups) size() int64 {
	return int64(groupCost*gs.known.n + holdCost*gs.holds.n + gs.readyListBytes)
}

// full reports whether the cursors must wait until settlements have made the index smaller.
func (gs *groups) full() bool {
	return gs.size() >= max(gs.q.pager.mem.PerQueue/2, minQueueIndex) || gs.overShare()
}

// overShare reports whether the index must not grow because of all that its tenant holds. It then
// arranges for another round, since the queues that make room do not wake this one.
func (gs *groups) overShare() bool {
	size := gs.size()
	over := size >= MinIndexLimit && !gs.holding.Fits(size-gs.charged&^(shareStep-1)) && gs.q.heedsShares()
	if over && !gs.polling {
		gs.polling = true
		gs.q.after(sharePoll, func() { gs.polling = false })
	}
	return over
}

// shareStep is the unit in which an index is charged to its tenant, in bytes.
const shareStep = 4 << 10

// add makes an unknown group known.
func (gs *groups) add(id groupID) (g *group) {
	if last := len(gs.spare) - 1; last >= 0 {
		g, gs.spare = gs.spare[last], gs.spare[:last]
	} else {
		g = new(group)
	}
	g.id = id
	gs.known.add(id, g)
	return g
}

// admits reports whether c may receive a message of g now. A nil c stands for basic.get.
func (gs *groups) admits(g *group, c *Consumer) bool {
	return g.waits == 0 && (g.inFlight == 0 || c != nil && g.holder == c && g.inFlight < gs.MaxInFlight)
}

// hold blocks g for record i of b, which is delayed or else with c.
func (gs *groups) hold(g *group, b *memBlock, i uint32, c *Consumer) {
	h := groupHold{group: g, delayed: b.delayed(i), stored: gs.q.opts.Durable && b.persistent > 0}
	gs.holds.add(b.base+uint64(i), h)
	if h.delayed {
		g.waits++
		return
	}
	if g.inFlight > 0 && g.holder != c {
		c = nil
	}
	g.holder, g.inFlight = c, g.inFlight+1
}

// release undoes hold. It returns the group, which the caller must schedule, or nil if the message
// blocked none.
func (gs *groups) release(offset uint64, gone bool) *group {
	h := gs.holds.remove(offset)
	g := h.group
	if g == nil {
		return nil
	}
	if h.delayed {
		g.waits--
	} else if g.inFlight--; g.inFlight == 0 {
		g.holder = nil
	}
	if gone && h.stored && gs.MaxInFlight == 1 {
		g.waits, g.unsubmitted, g.committing = g.waits+1, true, true
		gs.acks.groups = append(gs.acks.groups, g)
	}
	return g
}

// settled follows a settlement that the queue has applied.
func (gs *groups) settled(s *Settlement) {
	for _, r := range s.Ranges {
		if s.Outcome != Ack && s.Outcome != Drop {
			gs.note(change{Range: r})
			continue
		}
		for offset := r.First; offset <= r.Last; offset++ {
			if g := gs.release(offset, true); g != nil {
				gs.schedule(g)
			}
		}
	}
}

// passOn gives the groups that a consumer holds by the messages of r to its successor. gs may be nil.
func (gs *groups) passOn(r Range, from, to *Consumer) {
	if gs == nil || from == nil {
		return
	}
	for offset := r.First; offset <= r.Last; offset++ {
		if g := gs.holds.get(offset).group; g != nil && g.holder == from {
			g.holder = to
			gs.schedule(g)
		}
	}
}

// note adds c to changed. gs may be nil.
func (gs *groups) note(c change) {
	if gs == nil || planted.On(planted.ForgetHolders) && c.claimed {
		return
	}
	if n := len(gs.changed); n > 0 {
		if last := &gs.changed[n-1]; last.Last+1 == c.First && last.holder == c.holder && last.claimed == c.claimed {
			last.Last = c.Last
			return
		}
	}
	gs.changed = append(gs.changed, c)
	gs.wake() // this round may have dispatched already
}

// catchUp works off changed. It returns false, and stalls the queue, if nothing may be delivered.
func (gs *groups) catchUp() bool {
	q := gs.q
	for ; len(gs.changed) > 0; gs.changed = gs.changed[1:] {
		for c := &gs.changed[0]; c.First <= c.Last; c.First++ {
			if !gs.review(c) {
				return false
			}
		}
	}
	gs.changed = nil
	if gs.acks.unknown && q.opts.Durable && gs.MaxInFlight == 1 {
		gs.acks.unknown = false
		q.life.suspend(verifying)
		gs.whenDurable(func() { q.life.resume(verifying) })
	}
	if !q.may(pickNext) {
		q.stalled, q.awaitsMark = true, true
	}
	return q.may(pickNext)
}

// review enters the present state of the first message of c. It returns false if the key must be
// loaded first.
func (gs *groups) review(c *change) bool {
	b, i := gs.q.backlog.locate(c.First)
	g := gs.release(c.First, b == nil)
	if g == nil {
		if b == nil {
			gs.acks.unknown = gs.acks.unknown || c.claimed
			return true
		}
		if !gs.fetch(b) {
			return false
		}
		id := gs.keys.id(b, i)
		if g = gs.known.get(id); g == nil {
			g = gs.add(id)
		}
	}
	switch {
	case b == nil:
	case b.ready(i):
		if c.First < gs.cursors[c.First>>subqueueShift].offset {
			gs.list(g, c.First)
		}
	case g.id != noGroup:
		gs.hold(g, b, i, c.holder)
	}
	gs.schedule(g)
	return true
}

// wake asks for another round.
func (gs *groups) wake() {
	if !gs.woken {
		gs.woken = true
		gs.q.post(&item{fn: func() { gs.woken = false }})
	}
}

// endRound does the upkeep of the index.
func (gs *groups) endRound() {
	q := gs.q
	gs.steps = 0
	// Most entries are stale then, and they pay for the visit to each group.
	if len(gs.changed) == 0 && gs.listed > 2*q.backlog.readyN+gs.known.n/8 {
		gs.sweep()
		gs.wake()
	}
	gs.submitAcksSoon()
	gs.cool()
	if size := gs.size(); size != gs.charged {
		q.pager.account(size - gs.charged)
		gs.charged = size
		gs.holding.Set(size &^ (shareStep - 1))
	}
}

// groupAcks keeps a group with one message in flight blocked until the log knows that the message
// is gone. Otherwise a crash could bring it back after its successor was processed.
type groupAcks struct {
	groups  []*group // whose settlements are not submitted to the log yet
	urgent  bool     // a message waits for one of them
	commits int      // in flight
	ticking bool     // the timer for ackPause is running
	// unknown is set if a message was settled before its key was read. All groups wait for it.
	unknown bool
}

const (
	// Settlements that no message waits for are collected for ackPause, up to maxUnsubmitted.
	ackPause       = 100 * time.Millisecond
	maxUnsubmitted = 2048
	maxAckCommits  = 64
)

// awaitsAcks reports whether a ready message may be waiting for a settlement to become durable, and
// if so submits all of them. gs may be nil.
func (gs *groups) awaitsAcks() bool {
	if gs == nil || !gs.acks.urgent && gs.acks.commits == 0 {
		return false
	}
	gs.submitAcks()
	return true
}

func (gs *groups) submitAcksSoon() {
	switch a := &gs.acks; {
	case len(a.groups) == 0 || a.commits >= maxAckCommits:
	case a.urgent || len(a.groups) >= maxUnsubmitted || gs.full():
		gs.submitAcks()
	case !a.ticking:
		a.ticking = true
		gs.q.after(ackPause, func() { a.ticking, a.urgent = false, len(a.groups) > 0 })
	}
}

func (gs *groups) submitAcks() {
	a, list := &gs.acks, gs.acks.groups
	if a.groups, a.urgent = nil, false; len(list) == 0 {
		return
	}
	for _, g := range list {
		g.unsubmitted = false
	}
	a.commits++
	gs.whenDurable(func() {
		a.commits--
		for _, g := range list {
			g.waits, g.committing = g.waits-1, false
			gs.schedule(g)
		}
	})
}

// whenDurable runs fn on the runner once the log has all settlements so far. After a failed write a
// classic queue goes on, so that consumers can empty a full disk. A replicated one has lost the lead.
func (gs *groups) whenDurable(fn func()) {
	q := gs.q
	q.log.commit(func(err error) {
		if err == nil || !q.opts.Replicated {
			q.post(&item{fn: fn})
		}
	})
}
