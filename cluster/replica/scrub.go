package replica

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// scrubRate is how many bytes a second a background pass reads.
	scrubRate = 8 << 20
	// verifiedFor is how long a clean pass remains valid. It is also how long a damaged member
	// waits before it checks again, since the damaged block may have been consumed.
	verifiedFor = 30 * time.Second
	// repairEvery is how often a damaged member looks for an intact leader.
	repairEvery = 250 * time.Millisecond
)

// scrubber is the state of Group.scrub.
type scrubber struct {
	wake     chan struct{} // capacity 1: requests a pass without pacing
	damage   sharedError   // the last damage found; nil after a clean pass
	resave   atomic.Bool   // Group.compact must replace a damaged snapshot file
	verified atomic.Pointer[time.Time]
}

func (s *scrubber) hurry() {
	tasks.Signal(s.wake)
}

// recentlyVerified reports whether a recent pass found no damage. It requests a pass if there is no
// recent one.
func (s *scrubber) recentlyVerified() bool {
	if s.damage.get() != nil {
		return false
	}
	if at := s.verified.Load(); at != nil && time.Since(*at) < verifiedFor {
		return true
	}
	s.hurry()
	return false
}

// intact reports whether other members may rely on this copy when they drop their own.
func (g *Group) intact() bool { return g.member.reads.err() == nil && g.scrubber.recentlyVerified() }

// sharedError is an error that is safe for concurrent use.
type sharedError struct{ p atomic.Pointer[error] }

func (e *sharedError) set(err error) { e.p.Store(&err) }

func (e *sharedError) get() error {
	if err := e.p.Load(); err != nil {
		return *err
	}
	return nil
}

// Pace returns a function that slows a background reader down to scrubRate. The reader calls it
// with the number of bytes that it has read, and stops if it returns false.
func Pace(stop <-chan struct{}) func(bytes int) bool {
	const minRead = 512 // for the fixed cost of a read
	pace := tasks.Pace(stop, scrubRate, tasks.PaceAhead)
	return func(bytes int) bool { return pace(max(bytes, minRead)) }
}

// scrub reads all live blocks after the start if due, every ScrubInterval, and on request.
func (g *Group) scrub(due bool) {
	s, urgent := &g.scrubber, false
	// Until the log is replayed, the state refers to blocks that the store has already deleted.
	for last := g.raft.LastIndex(); g.Applied() < min(last, g.raft.LastIndex()); {
		if !tasks.SleepUnless(g.stop, repairEvery) {
			return
		}
	}
	for ; !g.member.closing.Load(); due = true {
		if due && g.verify(urgent) {
			g.repair()
			urgent = false
			continue
		}
		var next <-chan time.Time
		if g.opts.ScrubInterval > 0 {
			next = time.After(g.opts.ScrubInterval)
		}
		select {
		case <-next:
			urgent = false
		case <-s.wake:
			urgent = true
		case <-g.stop:
			return
		}
	}
}

// verify makes one pass, and reports whether the member is damaged.
func (g *Group) verify(urgent bool) bool {
	s, m, pace := &g.scrubber, g.member, Pace(g.stop)
	load := func() error {
		_, err := g.snapshots.load()
		return err
	}
	if err := load(); errors.Is(err, errBadSnapshot) {
		g.noteDamage(err)
		s.resave.Store(true)
		return true
	} else if diskread.OfDisk(err) {
		m.reads.note(err, load, func() { s.resave.Store(true) })
	}
	for _, queue := range g.Queues() {
		for _, d := range m.recovered(queue).Blocks {
			err := m.verify(queue, d)
			if errors.Is(err, block.ErrCorrupt) {
				g.noteDamage(err)
			}
			if err != nil || m.closing.Load() || !urgent && len(s.wake) == 0 && !pace(int(d.Size)) {
				return s.damage.get() != nil
			}
		}
	}
	if m.streams != nil {
		s.damage.set(nil) // damaged segments are gaps, which are repaired in place
		if !m.streams.scrub(func(n int) bool { return !m.closing.Load() && (urgent || len(s.wake) > 0 || pace(n)) }) {
			return false
		}
	}
	s.verified.Store(new(time.Now()))
	s.damage.set(nil)
	return false
}

// verify reads a block, unless it was deleted or merged meanwhile.
func (m *member) verify(queue uint64, d block.Desc) error {
	if _, err := m.load(queue, d); err != nil && len(m.find(queue, d)) > 0 {
		return err
	}
	return nil
}

// noteDamage records damage. The first is logged and triggers a pass.
func (g *Group) noteDamage(why error) {
	if old := g.scrubber.damage.p.Swap(&why); old == nil || *old == nil {
		g.opts.Logger.Error("this node's copy of a group of quorum queues is damaged", "group", g.opts.ID, "error", why)
		g.scrubber.verified.Store(nil)
		g.scrubber.hurry()
		g.opts.OnDamage()
	}
}

// repair tries for up to verifiedFor to get the damaged copy replaced. The leader must have just
// verified its own copy: otherwise this member may hold the only intact copy of another block.
func (g *Group) repair() {
	if g.opts.Streams { // only the snapshot file is damaged, and compact replaces it
		tasks.SleepUnless(g.stop, compactEvery)
		return
	}
	for began := time.Now(); time.Since(began) < verifiedFor && tasks.SleepUnless(g.stop, repairEvery); {
		g.seekReplacement()
	}
}

// seekReplacement hands the lead to a member that has verified its copy. If such a member leads, it
// tells the owner that this copy can be replaced.
func (g *Group) seekReplacement() {
	leader := g.Leader()
	for _, m := range g.Members() {
		switch {
		case m.Node == g.opts.Node || !m.Voter:
		case leader == m.Node && g.verified(m.Node):
			g.opts.OnReplaceable(g)
		case leader == g.opts.Node && g.verified(m.Node) && g.handOver(m.Node) == nil:
			leader = ""
		}
	}
}

// verified calls Fence.Verified without making Close wait for a hung member.
func (g *Group) verified(node string) bool {
	answer := make(chan bool, 1)
	go func() { answer <- g.fence.Verified(node) }() // ends with the transport
	select {
	case yes := <-answer:
		return yes
	case <-g.stop:
		return false
	}
}
