package timeline

import (
	"math"
	"math/bits"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Chart sums up series from records in any order. Its memory does not depend on their number.
type Chart struct {
	// Queue, if set before Add, leaves out the spans of queues with other ids.
	Queue uint64

	keys    map[Key]bool
	total   bool
	from    int64 // Unix seconds, a multiple of the step
	seconds int64 // from then to the end
	step    int   // minutes
	minutes []minute
	// covered has a bit for each second that a node's spans of a series have covered, by minute. A
	// span may come twice: from the stream and from its node, or after a failed attempt to store it.
	covered map[[2]Key][]uint64
}

type minute struct {
	known uint64 // a bit for each second
	nodes uint64
	sum   [figureCount]float64 // depths are multiplied by seconds
}

// NewChart returns an empty chart that covers [from, to]. step is a multiple of Step. total says
// that every node has a share in the series.
func NewChart(keys []Key, total bool, from, to time.Time, step time.Duration) *Chart {
	from = from.Truncate(step)
	c := &Chart{keys: make(map[Key]bool), total: total, from: from.Unix(), seconds: to.Unix() - from.Unix() + 1, step: int(step / Step),
		minutes: make([]minute, to.Sub(from)/Step+1), covered: make(map[[2]Key][]uint64)}
	for _, key := range keys {
		c.keys[key] = true
	}
	return c
}

// Add counts the spans of a record.
func (c *Chart) Add(record []byte) { decode(record, c.keys, c.add) }

// add spreads a span evenly over its seconds.
func (c *Chart) add(h header, s *span) {
	if c.Queue != 0 && s.id != 0 && s.id != c.Queue {
		return
	}
	source := [2]Key{h.node, s.key}
	if c.covered[source] == nil {
		c.covered[source] = make([]uint64, len(c.minutes))
	}
	covered, end := c.covered[source], min(s.to-c.from, c.seconds)
	for at := max(s.from-c.from, 0); at < end; at += 60 - at%60 {
		m := &c.minutes[at/60]
		fresh := (uint64(1)<<min(end-at, 60-at%60) - 1) << (at % 60) &^ covered[at/60]
		covered[at/60] |= fresh
		m.known, m.nodes = m.known|fresh, max(m.nodes, h.nodes)
		for i, n := range s.figures {
			share := float64(n) * float64(bits.OnesCount64(fresh))
			if i >= published {
				share /= float64(s.to - s.from)
			}
			m.sum[i] += share
		}
	}
}

// partial reports whether a node's share is missing from minute i. The minute after a gap does
// not count, because nodes do not start in the same second.
func (c *Chart) partial(i int) bool {
	nodes := make(map[Key]bool)
	for source, covered := range c.covered {
		if covered[i] == c.minutes[i].known {
			nodes[source[0]] = true
		}
	}
	return uint64(len(nodes)) < c.minutes[i].nodes && (i == 0 || c.minutes[i-1].known != 0)
}

// Points returns one point for each step, oldest first.
func (c *Chart) Points() (list []*adminv1.TimelinePoint) {
	for first := 0; first < len(c.minutes); first += c.step {
		p := &adminv1.TimelinePoint{Time: &timestamppb.Timestamp{Seconds: c.from + int64(first)*60}}
		rates := [...]*float64{&p.Published, &p.Delivered, &p.Acknowledged, &p.Redelivered, &p.Discarded, &p.Returned, &p.Dropped, &p.Routed}
		for i := first; i < min(first+c.step, len(c.minutes)); i++ {
			m := &c.minutes[i]
			known := bits.OnesCount64(m.known)
			if known == 0 {
				continue
			}
			mean := func(figure int) uint64 { return uint64(math.Round(m.sum[figure] / float64(known))) }
			p.MessagesReady, p.MessagesUnacknowledged = max(p.MessagesReady, mean(ready)), max(p.MessagesUnacknowledged, mean(unacked))
			p.KnownSeconds += uint32(known)
			p.Partial = p.Partial || c.total && c.partial(i)
			for k, rate := range rates {
				*rate += m.sum[published+k]
			}
		}
		for _, rate := range rates {
			*rate = math.Round(*rate/float64(max(p.KnownSeconds, 1))*1e6) / 1e6 // whatever the order of the sums
		}
		list = append(list, p)
	}
	return list
}
