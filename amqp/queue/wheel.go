package queue

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
)

// timingWheel releases the messages of a queue with Options.Delays when they are due.
type timingWheel struct {
	q        *Queue
	heldUp   bool  // a due block is not in memory
	lookedAt int64 // time of the last expireDue, Unix milliseconds
	expiring bool  // expireDue is running; pageOut defers blocks to pager.unpaged
	latest   uint8 // slot that appendInOrder used last
	// moving is the bytes that moveOn has in flight. Without a bound on it, a whole slot would be read
	// faster than the log can write it.
	moving int
}

// A queue with Options.Delays sorts messages roughly by deadline when they arrive, so that millions
// can stay on disk and none is read often. Its subqueues are the slots of a hierarchical timing
// wheel. A slot of the lowest level spans about a second, and each level's slots are 32 times
// longer. Shortly before a higher slot begins it is dissolved: its records move to lower levels,
// each in one log transaction.
//
// Slots only group records that are needed together. The deadline in a record decides when it is
// due.

const (
	wheelLevels = 5
	wheelSlots  = 48 // of each level
	// The slots of level n are 1 << (wheelShift + n*wheelStep) milliseconds long.
	wheelShift = 10
	wheelStep  = 5
	// wheelLead is how early a slot is dissolved, in slots of the level below. wheelLead +
	// 1<<wheelStep is less than wheelSlots, so all its records fit into the lower level.
	wheelLead = 8

	wheelSubqueues = wheelLevels * wheelSlots
)

// readLead is how long before their deadlines messages are read from the log, in milliseconds.
const readLead = 1000

// maxDue bounds the messages in one batch, so that their targets store them in steps.
const maxDue = 1024

// wheelSlot returns the subqueue for a message that comes in at now and is due at deadline, in Unix
// milliseconds.
func wheelSlot(deadline, now int64) int {
	deadline = max(deadline, now)
	for level := range wheelLevels {
		shift := wheelShift + level*wheelStep
		if slot := deadline >> shift; slot-now>>shift < wheelSlots || level == wheelLevels-1 {
			return level*wheelSlots + int(slot%wheelSlots)
		}
	}
	return 0
}

// appendInOrder puts the numbered records of a replicated queue into their slots.
//
// The slot of a record depends on when it arrives, so a record that is sent again may get another
// one, and a number for each slot would not tell whether the log has it. Instead the records reach
// the log in the order of their numbers, and one number for each sender covers all slots.
func (tw *timingWheel) appendInOrder(p *Publication) {
	from, last := p.numbers.senderSequence, p.numbers.last-uint64(p.Block.Count)
	for _, part := range tw.q.backlog.split(p, true) {
		l := tw.q.backlog.subqueues[part.subqueue]
		if slot := uint8(part.subqueue); slot != tw.latest {
			l.closeSegment()
			tw.latest = slot
		}
		last += uint64(part.pub.Block.Count)
		part.pub.numbers = &numbers{senderSequence: from, last: last}
		tw.q.append(l, part.pub)
	}
}

// level returns the wheel level of l.
func (l *subqueue) level() int { return int(l.number()) / wheelSlots }

// lookAt returns when to examine b, whose first record is due at deadline. The blocks of a higher
// slot are spread over half of wheelLead, because together they may not fit in memory.
func (b *memBlock) lookAt(deadline int64) int64 {
	at := b.subqueue.lookAt(deadline)
	if level := b.subqueue.level(); level > 0 {
		span := uint64(wheelLead<<(wheelShift+(level-1)*wheelStep)) / 2
		at += int64(b.base * spread % span)
	}
	return at
}

// spread is a multiplier that hashes offsets.
const spread = 0x9e3779b97f4a7c15

// lookAt returns when to start dissolving the slot for deadline. On the lowest level it returns
// deadline.
func (l *subqueue) lookAt(deadline int64) int64 {
	level := l.level()
	if level == 0 {
		return deadline
	}
	shift := wheelShift + level*wheelStep
	return max(1, deadline>>shift<<shift-wheelLead<<(shift-wheelStep))
}

// ensureDeadline makes the records of b that have no deadline due at once.
func ensureDeadline(b *block.Block) {
	for pos := 0; pos < len(b.Records); pos += block.RecordLen(b.Records[pos:]) {
		r := b.Records[pos:]
		if block.DeadlineOf(r) == 0 {
			d := max(1, block.ArrivedOf(r))
			block.SetDeadline(r, d)
			b.MinDeadline = earlier(b.MinDeadline, d)
		}
	}
}

// upTo visits, in no order, the blocks in the subtree at i whose minDeadline is at most until.
// It leaves out those below a paged-out block, which must wait for it.
func (h deadlines) upTo(i int, until int64, visit func(*memBlock)) {
	if i >= len(h) || h[i].minDeadline > until {
		return
	}
	if visit(h[i]); !h[i].resident() {
		return
	}
	h.upTo(2*i+1, until, visit)
	h.upTo(2*i+2, until, visit)
}

// dueRecord is record i of a block.
type dueRecord struct {
	deadline, arrived int64
	blk               *memBlock
	i                 uint32
}

// expireDue releases due messages in deadline order and loads those that are due soon. A paged-out
// block delays all messages that are due after its first record.
func (tw *timingWheel) expireDue(now int64) {
	q := tw.q
	if !q.may(releaseDue) {
		return
	}
	tw.lookedAt, tw.expiring = now, true
	tw.discardDue(now)
	tw.expiring = false
	for i, b := range q.pager.unpaged {
		q.pager.pageOut(b)
		q.pager.unpaged[i] = nil
	}
	q.pager.unpaged = q.pager.unpaged[:0]
}

// Exact order needs all blocks with overlapping deadlines in memory. Where they do not fit, the wheel
// reads blocks again, and in the end releases them one by one.
const (
	minWheelRoom = 8 << 20
	// maxRereads is how often a due block is read while the wheel is crowded, before all its due
	// records go at once.
	maxRereads = 8
)

// room returns how many bytes may wait for other blocks with the same deadline.
func (tw *timingWheel) room() int64 { return max(tw.q.pager.mem.Budget()/4, minWheelRoom) }

func (tw *timingWheel) crowded() bool { return tw.q.pager.resident > 2*tw.room() }

// near implements subqueue.near. A crowded wheel keeps only the blocks that are due first.
func (tw *timingWheel) near(b *memBlock) bool {
	return b.minDeadline != 0 && b.minDeadline <= tw.lookedAt+readLead &&
		(!tw.crowded() || b.minDeadline == tw.q.expiry.deadlines[0].minDeadline)
}

// fetch starts to load b, the earliest paged-out block, unless the targets are behind. Due blocks
// leave memory again at once, so only reading ahead needs room.
func (tw *timingWheel) fetch(b *memBlock) {
	q := tw.q
	stored, _ := q.pager.mem.share()
	writing := q.deadLetters.routing
	if !q.log.refusing() { // else no more moves begin, and due messages must not wait for them
		writing += tw.moving
	}
	if b.subqueue.loading || writing >= maxRouting || !tw.heldUp && q.pager.resident+int64(b.size) > stored {
		return
	}
	ahead := aheadBlocks
	if tw.crowded() {
		ahead, b.rereads = 1, min(b.rereads+1, maxRereads)
	} else if b.subqueue.level() > 0 { // the following blocks are dissolved at other times
		ahead = 1
	}
	b.subqueue.startLoad(b, ahead)
}

// discardDue is the part of expireDue during which no block is paged out.
func (tw *timingWheel) discardDue(now int64) {
	q := tw.q
	var here []*memBlock
	var missing *memBlock // the earliest paged-out block
	q.expiry.deadlines.upTo(0, now+readLead, func(b *memBlock) {
		switch {
		case !b.resident():
			if missing == nil || b.dueBefore(missing) {
				missing = b
			}
		case b.minDeadline <= now:
			here = append(here, b)
		}
	})
	limit := now
	if tw.heldUp = missing != nil && missing.minDeadline <= now; tw.heldUp {
		here = slices.DeleteFunc(here, missing.dueBefore)
		limit = tw.limitBefore(missing, here)
	}
	if missing != nil {
		tw.fetch(missing)
	}
	var due []dueRecord
	for _, b := range here {
		if b.rereads == maxRereads {
			due, b.rereads = tw.collectDue(due, b, now, now), 0
		} else if b.minDeadline <= limit {
			due = tw.collectDue(due, b, now, limit)
		}
		q.pager.pageOut(b)
	}
	slices.SortFunc(due, func(a, b dueRecord) int {
		return cmp.Or(cmp.Compare(a.deadline, b.deadline), cmp.Compare(a.arrived, b.arrived),
			cmp.Compare(a.blk.base, b.blk.base), cmp.Compare(a.i, b.i))
	})
	for part := range slices.Chunk(due, maxDue) {
		var runs []run
		for _, d := range part {
			runs = appendRun(runs, run{d.blk, d.i, d.i})
		}
		q.deadLetters.discard(deadletter.Expired, runs)
	}
}

// limitBefore returns the last deadline that the blocks here may release while missing is not loaded.
func (tw *timingWheel) limitBefore(missing *memBlock, here []*memBlock) int64 {
	var tied int64
	for _, b := range here {
		if b.minDeadline == missing.minDeadline {
			tied += int64(b.size)
		}
	}
	if tied > tw.room() {
		return missing.minDeadline
	}
	return missing.minDeadline - 1
}

// collectDue appends the records of b that are due by limit to due, and stops counting them as
// ready. If b's slot is being dissolved, it moves the records that are due after now. It then
// reschedules b.
func (tw *timingWheel) collectDue(due []dueRecord, b *memBlock, now, limit int64) []dueRecord {
	l := b.subqueue
	dissolve := l.lookAt(now) != now && tw.q.mayCopy()
	next := int64(0)
	pos := 0
	var moving []dueRecord
	for i := uint32(0); i < b.count && b.ackedN < b.count; i++ {
		if b.base+uint64(i) >= l.committed {
			break // the commit schedules another look
		}
		r := b.buf[pos:]
		pos += block.RecordLen(r)
		d := block.DeadlineOf(r)
		if d == 0 || b.acked.has(i) {
			continue
		}
		at := dueRecord{d, block.ArrivedOf(r), b, i}
		switch {
		case d <= limit:
			l.unready(b, i, 1)
			due = append(due, at)
		case dissolve && d > now:
			l.unready(b, i, 1)
			moving = append(moving, at)
		case next == 0 || d < next:
			next = d
		}
	}
	tw.q.expiry.deadlines.set(b, next)
	tw.moveOn(b, moving, now)
	return due
}

// moveOn moves records of b to their current slots. The log keeps them in b until they are stored
// there.
func (tw *timingWheel) moveOn(b *memBlock, moving []dueRecord, now int64) {
	q := tw.q
	if len(moving) == 0 {
		return
	}
	slices.SortStableFunc(moving, func(a, b dueRecord) int {
		return cmp.Compare(wheelSlot(a.deadline, now), wheelSlot(b.deadline, now))
	})
	var all, part []run
	size := b.size
	tw.moving += size
	batch := &Batch{First: 1, Last: 1, Complete: func(b *Batch) {
		q.post(&item{fn: func() { tw.moving -= size }})
		if !b.Unstored() && !b.Lost() { // else the engine has ended, and the next one finds them in b
			q.post(&item{fn: func() {
				q.deadLetters.deadLettered(all)
				q.deadLetters.transit.Left -= uint64(len(all)) // they are still in the queue
			}})
		}
	}}
	batch.Add()
	var pubs []*Publication
	var subs []*subqueue
	for k, m := range moving {
		to := q.backlog.subqueues[wheelSlot(m.deadline, now)]
		if k == 0 || subs[len(subs)-1] != to {
			subs = append(subs, to)
			pubs = append(pubs, &Publication{Batch: batch, SenderRetains: true})
			batch.Add()
		}
		var r block.Record
		pos := b.position(m.i)
		if _, err := block.Parse(b.buf[pos:], b.tail, &r); err != nil {
			q.logError("a delayed message is damaged", b, err)
		} else {
			pubs[len(pubs)-1].Block.Append(&r)
			part = append(part, run{b, m.i, m.i})
		}
		if k+1 == len(moving) || q.backlog.subqueues[wheelSlot(moving[k+1].deadline, now)] != to {
			pubs[len(pubs)-1].Source = q.deadLetters.removal(part)
			all, part = append(all, part...), nil
		}
	}
	for _, r := range all {
		q.deadLetters.startDeadLettering(r)
	}
	for k, p := range pubs {
		if p.Block.Count == 0 {
			batch.Done()
			continue
		}
		if q.opts.Replicated {
			makePersistent(&p.Block) // records from before a conversion may be transient
		}
		q.append(subs[k], p)
	}
	batch.Done()
}
