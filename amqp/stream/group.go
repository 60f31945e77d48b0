package stream

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
)

// stepDownTime bounds the wait for OpSteppedDown, so that one client cannot stall its group.
const stepDownTime = 30 * time.Second

// group is the consumers that share a name, of which one is active. It exists only in the leader's
// memory: after a change of leader the members return and say which was active. Stream.mu guards it.
type group struct {
	members []*reader // with Reading.Join, ascending by Reading.Member
	readers []*reader // the others
	// At most one of active and leaving is set. leaving was told to wait and has not answered.
	active, leaving *reader
	timer           *time.Timer // runs while leaving is set
}

var lastMember atomic.Uint64

// NewMember returns a number for queue.Reading.Member. The numbers follow the clock, so that every
// leader, and every partition of a super stream, sees the members in the order of their arrival.
// The random low bits keep the numbers of different nodes apart.
func NewMember() uint64 {
	const randomBits = 12
	for {
		last := lastMember.Load()
		n := max(last+1, uint64(time.Now().UnixMicro())<<randomBits|rand.Uint64N(1<<randomBits))
		if lastMember.CompareAndSwap(last, n) {
			return n
		}
	}
}

// join adds r to its group, if it has one.
func (s *Stream) join(r *reader) {
	if r.opts.Group == "" {
		return
	}
	g := cmp.Or(s.groups[r.opts.Group], &group{})
	s.groups[r.opts.Group] = g
	if !r.opts.Join {
		g.readers = append(g.readers, r)
		s.elect(g)
		return
	}
	at, _ := slices.BinarySearchFunc(g.members, r.opts.Member, func(m *reader, n uint64) int { return cmp.Compare(m.opts.Member, n) })
	g.members = slices.Insert(g.members, at, r)
	// A member may return over a new link before the leader has noticed the loss of the old one.
	if r.c.Served && g.leaving == nil && (g.active == nil || g.active.opts.Member == r.opts.Member) {
		g.active = r
		r.tell(queue.SingleActive)
	}
	if s.elect(g); len(r.news) == 0 {
		r.tell(queue.Waiting)
	}
}

// leave undoes join.
func (s *Stream) leave(r *reader) {
	g := s.groups[r.opts.Group]
	if g == nil {
		return
	}
	same := func(other *reader) bool { return other == r }
	g.members, g.readers = slices.DeleteFunc(g.members, same), slices.DeleteFunc(g.readers, same)
	if g.active == r || g.leaving == r {
		g.vacate()
	}
	if s.elect(g); len(g.members)+len(g.readers) == 0 {
		delete(s.groups, r.opts.Group)
	}
}

func (g *group) vacate() {
	g.active, g.leaving = nil, nil
	stopTimer(&g.timer)
}

// elect takes the next step towards the member that should be active, and lets only the active
// member's readers read.
func (s *Stream) elect(g *group) {
	if s.begun && s.ended == nil && g.leaving == nil && len(g.members) > 0 {
		switch due := g.members[max(g.members[0].opts.Partition, 0)%len(g.members)]; g.active {
		case due:
		case nil:
			g.active = due
			due.tell(queue.SingleActive)
		default:
			o := g.active.opts
			g.active, g.leaving = nil, g.active
			g.leaving.tell(queue.Waiting)
			g.timer = time.AfterFunc(stepDownTime, func() { s.steppedDown(o.Group, o.Member) })
		}
	}
	for _, r := range g.readers {
		if barred := g.active == nil || g.active.opts.Member != r.opts.Member; r.barred.Swap(barred) && !barred {
			r.signal()
		}
	}
}

// steppedDown implements OpSteppedDown. It takes Stream.mu.
func (s *Stream) steppedDown(name string, member uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.groups[name]; g != nil && g.leaving != nil && g.leaving.opts.Member == member {
		g.vacate()
		s.elect(g)
	}
}

// tell queues a change for report. A member must see each one, because it answers Waiting only
// after SingleActive.
func (r *reader) tell(now queue.Activity) {
	r.news = append(r.news, now)
	r.signal()
}

// report passes the changes on to a member, and waits for more. It takes Stream.mu.
func (r *reader) report() {
	r.s.mu.Lock()
	news := r.news
	r.news = nil
	r.s.mu.Unlock()
	for _, now := range news {
		r.c.SetActivity(now)
	}
	r.wait(nil, 0)
}
