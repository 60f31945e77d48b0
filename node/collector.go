package node

import "time"

// garbageMargin is how far above the watermark, in percent, the alarm waits for a collection.
const garbageMargin = 10

// collector keeps garbage from raising the memory alarm, or from keeping it on: a blocked node allocates
// too little to start a collection. One can take seconds on a busy node, so it runs in the background.
type collector struct {
	spawn   func(func())
	collect func() (used int64)

	running chan int64 // receives the result of collect; nil between collections
	next    time.Time  // the earliest start of the next; the collection owns it while it runs
}

// alarm is short for memory. It does not block.
func (c *collector) alarm(was bool, used, mark int64) bool {
	select {
	case after := <-c.running:
		c.running = nil
		return short(was, mark-min(used, after), mark)
	default:
	}
	is := short(was, mark-used, mark)
	if began := time.Now(); is && c.running == nil && began.After(c.next) {
		done := make(chan int64, 1)
		c.running = done
		c.spawn(func() {
			after := c.collect()
			c.next = began.Add(max(time.Second, 5*time.Since(began)))
			done <- after
		})
		return was
	}
	return is && (was || c.running == nil || used-mark > mark*garbageMargin/100)
}
