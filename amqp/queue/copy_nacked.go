package queue

// A classic queue keeps a message in memory after its disk has refused it, and its feed passes it on.
// After a switchover that queue is the copy. A restart would then leave a hole in it, and a copy with
// holes must be replaced as a whole (ErrHoles).

// storeNacked submits the blocks with such messages to the log again. The next Apply waits for those
// writes. A failure leaves a block to the next call, and does not stop the copy, whose removals may be
// the only way to make room.
func (c *StandbyCopy) storeNacked() {
	q := c.q
	var list []*memBlock
	flushed := make(chan error, 1)
	q.callIfAlive(func() {
		for _, l := range q.backlog.subqueues {
			l.eachBlock(l.all(), func(b *memBlock, _, _ uint32) {
				if c.hasNacked(b) {
					list = append(list, b)
				}
			})
		}
		if len(list) > 0 { // a pending deletion of the refused segment could hit the new one
			q.log.commit(func(err error) { flushed <- err })
		}
	})
	if len(list) == 0 || <-flushed != nil {
		return
	}
	for _, b := range list {
		c.storeBlock(b)
	}
}

// hasNacked reports whether storeNacked has to write b. The runner calls it.
func (c *StandbyCopy) hasNacked(b *memBlock) bool {
	q := c.q
	return b.nacked && !b.dead && b.covered < b.count && !q.opts.Replicated && q.life.isCopy() && !q.inFlight()
}

// storeBlock reads b, which may be paged out, and submits all its records as one segment.
func (c *StandbyCopy) storeBlock(b *memBlock) {
	q := c.q
	var v *blockView
	err := blockReader{q, "the standby"}.readOne(func() *blockView {
		v = nil
		if c.hasNacked(b) {
			v = b.view()
		}
		return v
	})
	if err != nil || v == nil || len(v.damaged) > 0 {
		return
	}
	q.callIfAlive(func() {
		unchanged := v.count == b.count && len(v.tail) == len(b.tail)
		idle := b.inflight == 0 && b.leaving == 0 && len(q.log.deletes)+len(q.log.undeleted) == 0
		if c.hasNacked(b) && unchanged && idle {
			q.log.writeAsOne(b, 0, b.count, 0, v.buf)
		}
	})
}
