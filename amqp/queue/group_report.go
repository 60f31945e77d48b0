package queue

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// GroupReport describes the message groups of a queue.
type GroupReport struct {
	Grouping        // By is empty for a queue without groups
	Largest, Oldest []GroupStatus
	Groups          int
	Examined        int // messages
	Ungrouped       int // examined messages without a key
	// Partial means that the queue has too many messages or groups, or damaged messages. All counts
	// are lower bounds then.
	Partial bool
	// IndexFull means that so many groups are blocked that the queue has stopped looking for others.
	IndexFull bool
}

// GroupStatus describes one message group.
type GroupStatus struct {
	Key                     string // at most maxShownKey bytes of it
	Ready, Unacked, Delayed int
	Age                     int64  // of its oldest message, in milliseconds
	Holder                  string // the tag of the consumer with the unacknowledged messages, if known

	id    groupID
	order int // in which the groups were found
}

const (
	// MaxGroupsShown bounds each list of a GroupReport.
	MaxGroupsShown = 1000
	// maxCounted bounds the groups that a report counts at one time, and censusTime its duration.
	maxCounted  = 128 << 10
	censusTime  = 2 * time.Second
	maxShownKey = 255
)

// census counts the messages of each group. The index knows only the blocked groups, so a census
// reads the backlog. Like Peek it does so on the caller's goroutine, and is no snapshot.
type census struct {
	GroupReport
	keys    keyReader
	counted map[groupID]*GroupStatus
	now     int64
}

// censusView is a peekView of all live messages of a block.
type censusView struct {
	peekView
	unacked, delayed bitset
}

// Groups returns up to limit of the largest and of the oldest message groups. Errors: ErrGone and
// those of the log.
func (q *Queue) Groups(limit int) (*GroupReport, error) {
	c := census{counted: map[groupID]*GroupStatus{}, now: q.opts.Now()}
	var spans []Range
	q.callIfAlive(func() {
		if gs := q.groups; gs != nil {
			c.Grouping, c.keys, c.IndexFull = gs.Grouping, gs.keys, gs.full()
			for _, l := range slices.Backward(q.backlog.subqueues) {
				spans = append(spans, Range{l.next &^ serialMask, l.next})
			}
		}
	})
	for began := time.Now(); len(spans) > 0 && time.Since(began) < censusTime; {
		var v *censusView
		err := blockReader{q, "a report on groups"}.readOne(func() *blockView {
			v = q.backlog.censusView(spans[0])
			if v == nil {
				return nil
			}
			return v.blockView
		})
		if err != nil {
			return nil, err
		}
		if v == nil {
			spans = spans[1:]
			continue
		}
		c.count(v)
		c.Partial = c.Partial || len(v.damaged) > 0
		spans[0].First = v.end()
	}
	c.Partial = c.Partial || len(spans) > 0
	c.rank(min(max(limit, 1), MaxGroupsShown))
	if !q.callIfAlive(func() { q.groups.nameHolders(c.Largest); q.groups.nameHolders(c.Oldest) }) {
		return nil, ErrGone
	}
	return new(c.GroupReport), nil
}

// censusView describes the first block with messages in [span.First, span.Last), or returns nil.
func (bl *backlog) censusView(span Range) *censusView {
	l := bl.of(span.First)
	for at := l.idx.find(span.First); at < l.idx.len() && max(l.idx.at(at).base, span.First) < span.Last; at++ {
		b := l.idx.at(at)
		if b.live() == 0 {
			continue
		}
		v := new(censusView)
		b.acked.eachOther(0, b.count-1, func(lo, hi uint32) {
			v.ready = append(v.ready, Range{uint64(lo), uint64(hi)})
			for i := lo; i <= hi; i++ {
				if b.delayed(i) {
					v.delayed.setRange(i, i, b.count)
				} else if !l.waits(b, i) {
					v.unacked.setRange(i, i, b.count)
				}
			}
		})
		v.blockView = b.view()
		return v
	}
	return nil
}

func (c *census) count(v *censusView) {
	v.each(PeekForward, func(m Peeked) bool {
		c.Examined++
		key := c.keys.key(&m.Record)
		if len(key) == 0 {
			c.Ungrouped++
			return true
		}
		g := c.statusOf(key)
		g.Age = max(g.Age, c.now-m.Record.Arrived)
		switch i := uint32(m.Offset - v.base); {
		case v.unacked.has(i):
			g.Unacked++
		case v.delayed.has(i):
			g.Delayed++
		default:
			g.Ready++
		}
		return true
	})
}

// statusOf returns the counts of a key. A full table keeps only its largest and oldest groups.
func (c *census) statusOf(key []byte) *GroupStatus {
	id := groupOf(key)
	if g := c.counted[id]; g != nil {
		return g
	}
	if len(c.counted) == maxCounted {
		c.Partial = true
		c.rank(MaxGroupsShown)
		clear(c.counted)
		for _, g := range slices.Concat(c.Largest, c.Oldest) {
			c.counted[g.id] = &g
		}
	}
	g := &GroupStatus{Key: string(key[:min(len(key), maxShownKey)]), id: id, order: c.Examined}
	c.counted[id] = g
	return g
}

// rank fills the lists of the report with up to n groups each.
func (c *census) rank(n int) {
	c.Groups = max(c.Groups, len(c.counted))
	all := slices.Collect(maps.Values(c.counted))
	top := func(by func(*GroupStatus) int64) (list []GroupStatus) {
		slices.SortFunc(all, func(a, b *GroupStatus) int { return cmp.Or(cmp.Compare(by(b), by(a)), a.order-b.order) })
		for _, g := range all[:min(n, len(all))] {
			list = append(list, *g)
		}
		return list
	}
	c.Oldest = top(func(g *GroupStatus) int64 { return g.Age })
	c.Largest = top(func(g *GroupStatus) int64 { return int64(g.Ready + g.Unacked + g.Delayed) })
}

// nameHolders sets GroupStatus.Holder. gs may be nil.
func (gs *groups) nameHolders(list []GroupStatus) {
	for i := 0; gs != nil && i < len(list); i++ {
		if g := gs.known.get(list[i].id); g != nil && g.holder != nil {
			list[i].Holder = g.holder.Tag
		}
	}
}
