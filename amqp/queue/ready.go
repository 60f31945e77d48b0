package queue

import (
	"cmp"
	"slices"
)

// ready holds the consumers that can accept messages. They are served by descending priority, then
// by ascending Consumer.load, and then round robin.
type ready struct {
	levels []*level // in the order of service
}

// level is the FIFO of waiting consumers of one priority and load. Consumer.slot is an absolute
// position in it, so a consumer can be removed without a search. That leaves a nil entry.
type level struct {
	priority int32
	load     int32
	ring     []*Consumer // ring[0] has slot first
	first    int
	head     int // entries before are empty
	n        int // consumers in ring
}

// maxIdleLevels bounds the empty levels that are kept for reuse.
const maxIdleLevels = 8

func (r *ready) find(c *Consumer) (int, bool) {
	return slices.BinarySearchFunc(r.levels, c, func(l *level, c *Consumer) int {
		if l.priority == c.Priority {
			return int(l.load - c.load)
		}
		return cmp.Compare(c.Priority, l.priority)
	})
}

// lead returns how many messages c, which next has returned, can get before another consumer of its
// priority is less busy or has waited longer.
func (r *ready) lead(c *Consumer) int {
	for _, l := range r.levels {
		if l.n > 0 && l.priority == c.Priority {
			return max(1, int(l.load-c.load))
		}
	}
	return maxCredit
}

// empty reports whether no consumer waits.
func (r *ready) empty() bool {
	return !slices.ContainsFunc(r.levels, func(l *level) bool { return l.n > 0 })
}

// add puts c at the end of its priority's ring, if it is not waiting already.
func (r *ready) add(c *Consumer) {
	if c.waiting {
		return
	}
	i, ok := r.find(c)
	if !ok {
		r.prune()
		i, _ = r.find(c)
		r.levels = slices.Insert(r.levels, i, &level{priority: c.Priority, load: c.load})
	}
	l := r.levels[i]
	c.waiting = true
	c.slot = l.first + len(l.ring)
	l.ring = append(l.ring, c)
	l.n++
}

// addFirst undoes the call of next that returned c.
func (r *ready) addFirst(c *Consumer) {
	i, _ := r.find(c)
	l := r.levels[i]
	if l.head == 0 { // the ring was compacted
		l.ring = slices.Insert(l.ring, 0, nil)
		l.head = 1
		l.first--
	}
	l.head--
	l.ring[l.head] = c
	c.waiting, c.slot = true, l.first+l.head
	l.n++
}

// prune forgets priorities without waiting consumers when there are many.
func (r *ready) prune() {
	idle := 0
	for _, l := range r.levels {
		if l.n == 0 {
			idle++
		}
	}
	if idle >= maxIdleLevels {
		r.levels = slices.DeleteFunc(r.levels, func(l *level) bool { return l.n == 0 })
	}
}

// next takes the consumer whose turn it is, nil if none waits, and reports how many waited in its
// ring.
func (r *ready) next() (c *Consumer, waiting int) {
	for _, l := range r.levels {
		if l.n > 0 {
			waiting = l.n
			for c == nil {
				c = l.ring[l.head]
				l.ring[l.head] = nil
				l.head++
			}
			c.waiting = false
			l.n--
			l.compact()
			return c, waiting
		}
	}
	return nil, 0
}

// credit returns how many messages the waiting consumers can accept, up to each for one and limit
// for all.
func (r *ready) credit(limit, each int) (n int) {
	for _, l := range r.levels {
		for _, c := range l.ring[l.head:] {
			switch {
			case c == nil:
			case c.Credit != nil:
				n += min(c.credit(), c.Credit(), maxRun)
			case c.Metered || c.Shared.Limit() > 0: // only its receiver knows
				n += min(c.credit(), maxRun)
			default:
				n += min(c.credit(), each)
			}
			if n >= limit {
				return limit
			}
		}
	}
	return n
}

// remove removes c if it is waiting.
func (r *ready) remove(c *Consumer) {
	if !c.waiting {
		return
	}
	c.waiting = false
	i, _ := r.find(c)
	l := r.levels[i]
	l.ring[c.slot-l.first] = nil
	if l.n--; len(l.ring)-l.head > 2*l.n+64 { // others come and go behind a consumer that stays
		l.ring, l.head = slices.DeleteFunc(l.ring, func(c *Consumer) bool { return c == nil }), 0
		for i, c := range l.ring {
			c.slot = l.first + i
		}
	}
	l.compact()
}

// compact frees the empty entries at the front once they are the majority.
func (l *level) compact() {
	switch {
	case l.n == 0:
		l.first += len(l.ring)
		clear(l.ring)
		l.ring, l.head = l.ring[:0], 0
	case l.head > 64 && l.head > len(l.ring)/2:
		m := copy(l.ring, l.ring[l.head:])
		clear(l.ring[m:])
		l.first += l.head
		l.ring, l.head = l.ring[:m], 0
	}
}
