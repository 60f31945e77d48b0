package queue

import "github.com/brokerd/brokerd/amqp/block"

// A message is present while it is ready, unacknowledged, delayed, or waits as a dead letter. Backups
// and a standby copy the present messages.

// eachPresent describes the present records within [lo, hi] of b, in order.
func (b *memBlock) eachPresent(lo, hi uint32, now int64, fn func(SavedRun)) {
	l, r := b.subqueue, b.offsets(lo, hi)
	q := l.q
	if b.ackedN == 0 && len(b.failures)+len(b.redelivered)+len(b.back)+len(b.reclaimed) == 0 {
		if seen := max(l.curOff, b.base&^serialMask|q.mark.redelivered); r.Last < seen || r.First >= seen {
			fn(SavedRun{First: r.First, Last: r.Last, Redelivered: r.Last < seen})
			return
		}
	}
	var runs []SavedRun
	withheld, kept := b.withheld(now), q.undo.in(b)
	for i := lo; i <= hi; i++ {
		if !b.keeps(i) || kept.has(i) {
			continue
		}
		var one SavedRun
		if withheld != nil {
			one = withheld[i]
		}
		a := b.attemptsOf(i)
		one.First, one.Last = b.base+uint64(i), b.base+uint64(i)
		one.Redelivered, one.Failures, one.Returns = !l.waits(b, i) || q.wasDelivered(b, i), a.failed, a.free
		one.Correction = a.correction
		runs = appendSaved(runs, one)
	}
	for _, one := range runs {
		fn(one)
	}
}

// continues reports whether next follows r, and has the same state.
func (r SavedRun) continues(next SavedRun) bool {
	return r.Last+1 == next.First && r.past() == next.past()
}

// appendSaved appends r to list, or extends the last run.
func appendSaved(list []SavedRun, r SavedRun) []SavedRun {
	if n := len(list); n > 0 && list[n-1].continues(r) {
		list[n-1].Last = r.Last
		return list
	}
	return append(list, r)
}

// all returns a range with every offset that l can have.
func (l *subqueue) all() Range { return Range{l.next &^ serialMask, l.next | serialMask} }

// eachPresent describes the present messages of r, in order.
func (l *subqueue) eachPresent(r Range, now int64, fn func(SavedRun)) {
	l.eachBlock(r, func(b *memBlock, lo, hi uint32) { b.eachPresent(lo, hi, now, fn) })
}

// spans reports whether r is a range within one of the subqueues.
func (bl *backlog) spans(r Range) bool {
	return r.First <= r.Last && r.First>>subqueueShift == r.Last>>subqueueShift && r.Last>>subqueueShift < uint64(len(bl.subqueues))
}

// end returns a serial number above those of all messages so far.
func (bl *backlog) end() (serial uint64) {
	for _, l := range bl.subqueues {
		serial = max(serial, l.next&serialMask)
	}
	return serial
}

// skipRecords returns what follows the first n records.
func skipRecords(records []byte, n uint64) []byte {
	for range n {
		records = records[min(block.RecordLen(records), len(records)):] // a body may be apart
	}
	return records
}
