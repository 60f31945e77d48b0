package rates

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/timeline"
	"github.com/brokerd/brokerd/amqp/msgstat"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Sample holds the counters at one instant.
type Sample struct {
	at              time.Time
	Counts          msgstat.Counts
	Ready, Unacked  uint64 // messages, of queues, virtual hosts and nodes
	Received, Sent  uint64 // bytes, of virtual hosts and nodes
	saturated       uint64 // of queues, see queue.Queue.Saturated
	waited, letters uint64 // of queues: Waits.Total and Status.DeadLetters

	Node *NodeSample
}

type NodeSample struct {
	Memory, Disk, FDs, Connections, Goroutines uint64
	Churn                                      *adminv1.Churn
}

func (s *Sample) figures() timeline.Figures { return timeline.FiguresOf(&s.Counts, s.Ready, s.Unacked) }

// same reports whether two samples differ only in their time.
func (s *Sample) same(as *Sample) bool {
	other := *as
	other.at = s.at
	return *s == other
}

// series holds samples, oldest first. Unchanged samples are left out.
type series []Sample

// tier is the spacing of samples up to an age.
type tier struct{ step, age time.Duration }

// Tiers as RabbitMQ has them: short for queues and exchanges, long for virtual hosts and nodes.
var (
	short = []tier{{Interval, 10 * time.Minute}, {time.Minute, time.Hour}}
	long  = append(slices.Clone(short), tier{10 * time.Minute, 8 * time.Hour}, tier{30 * time.Minute, 24 * time.Hour})
)

// slack is the number of samples between two thinnings.
const slack = 32

// add appends a sample if it differs from the last. After an idle period it first repeats the last
// one at before, the previous sampling time.
func (s *series) add(one Sample, before time.Time) {
	if n := len(*s); n > 0 {
		last := (*s)[n-1]
		if last.same(&one) {
			return
		}
		if last.at.Before(before) {
			last.at = before
			*s = append(*s, last)
		}
	}
	*s = append(*s, one)
}

// thin keeps one sample for each step of its tier, and no more than the newest most.
func (s *series) thin(now time.Time, tiers []tier, most int) {
	list := *s
	from := len(list) // samples from here on are kept
	kept, of := int64(0), -1
	for i := len(list) - 1; i >= 0 && len(list)-from < most; i-- {
		at := slices.IndexFunc(tiers, func(t tier) bool { return now.Sub(list[i].at) <= t.age })
		if at < 0 {
			break
		}
		// The latest sample of a step stays.
		place := list[i].at.UnixNano() / int64(tiers[at].step)
		if at > 0 && at == of && place == kept {
			continue
		}
		from--
		list[from], kept, of = list[i], place, at
	}
	if list = slices.Delete(list, 0, from); cap(list) > 2*len(list)+slack {
		list = slices.Clone(list)
	}
	*s = list
}

// rates returns the rates of the interval that ends at last, nil if nothing changed.
func (s series) rates(last time.Time) *adminv1.MessageRates {
	if len(s) < 2 || !s[len(s)-1].at.Equal(last) {
		return nil
	}
	one, before := &s[len(s)-1], &s[len(s)-2]
	passed := one.at.Sub(before.at)
	r := growth(&one.Counts, &before.Counts, passed)
	if one.Ready == before.Ready && one.Unacked == before.Unacked {
		return r
	}
	if r == nil {
		r = &adminv1.MessageRates{}
	}
	r.Ready, r.Unacknowledged = slope(one.Ready, before.Ready, passed), slope(one.Unacked, before.Unacked, passed)
	return r
}

// slope returns the change of a number per second.
func slope(n, before uint64, passed time.Duration) float64 {
	return float64(int64(n-before)) / passed.Seconds()
}

// bytes is like rates for the bytes received and sent.
func (s series) bytes(last time.Time) (received, sent float64) {
	if len(s) < 2 || !s[len(s)-1].at.Equal(last) {
		return 0, 0
	}
	one, before := &s[len(s)-1], &s[len(s)-2]
	passed := one.at.Sub(before.at).Seconds()
	return max(float64(int64(one.Received-before.Received))/passed, 0), max(float64(int64(one.Sent-before.Sent))/passed, 0)
}

func (s series) history() (list []*adminv1.Sample) {
	for i := range s {
		one := &s[i]
		out := &adminv1.Sample{Time: timestamppb.New(one.at), Messages: Show(one.Counts), MessagesReady: one.Ready, MessagesUnacknowledged: one.Unacked,
			ReceivedBytes: one.Received, SentBytes: one.Sent}
		if n := one.Node; n != nil {
			out.MemoryUsedBytes, out.DiskFreeBytes, out.FdsUsed, out.Connections, out.Goroutines = n.Memory, n.Disk, n.FDs, n.Connections, n.Goroutines
			out.Churn = n.Churn
		}
		list = append(list, out)
	}
	return list
}
