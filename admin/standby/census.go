package standby

import (
	"context"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// census is what a standby consisted of at its last complete round. The removal of a node takes copies
// along, and only the next round would notice that. After a disaster there is none.
type census struct {
	Nodes  []string
	LastID uint64
	Queues int // that are copies, up to LastID
}

func censusOf(s *meta.State) *census {
	c := &census{LastID: s.LastID()}
	for n := range s.Nodes() {
		c.Nodes = append(c.Nodes, n.Name)
	}
	c.Queues = c.count(s)
	return c
}

func (c *census) count(s *meta.State) (n int) {
	for q := range s.AllQueues() {
		if q.ID <= c.LastID && q.Lasts(meta.ThroughStandby) {
			n++
		}
	}
	return n
}

// lost returns how many of the copies may have gone with a node. c may be nil.
func (c *census) lost(s *meta.State) int {
	if c == nil || !slices.ContainsFunc(c.Nodes, func(id string) bool { return s.Node(id) == nil }) {
		return 0
	}
	return c.Queues - c.count(s)
}

// reportIn returns the report without an instant that no longer holds in s.
func (p *progress) reportIn(s *meta.State) report {
	r := p.Report
	if p.Census.lost(s) > 0 {
		r.Until = time.Time{}
	}
	return r
}

// GiveUpCopies withdraws the instant of a standby if this node, which rejoins without its messages, had
// the only copy of a queue. The next complete round states another.
func (s *Service) GiveUpCopies(ctx context.Context) error {
	p, state := s.pair(), s.broker.State()
	if p.Role != meta.Standby && p.Role != meta.Promoting { // a repeated rejoin restores the messages
		return errChanged
	}
	return s.withdrawInstant(ctx, p, func(q *meta.Queue) bool { return state.OnlyOn(q, s.broker.NodeID()) })
}

// AdmitLosses does the same for a node that starts with less than it had. It must precede the start of
// the queues, or a promotion could come first.
func (s *Service) AdmitLosses(ctx context.Context) {
	p := s.pair()
	if s.broker.Rejoining() || (p.Role != meta.Standby && p.Role != meta.Promoting) {
		return
	}
	if err := s.withdrawInstant(ctx, p, s.broker.LostAtStart); err != nil {
		s.log.Error("this node has lost copies, but the standby counts as complete until its next round", "error", err)
	}
}

// withdrawInstant does nothing unless one of the copies is lost.
func (s *Service) withdrawInstant(ctx context.Context, p *pair, lost func(*meta.Queue) bool) error {
	lostCopy := func(q *meta.Queue) bool { return lost(q) && q.Lasts(meta.ThroughStandby) }
	if !slices.ContainsFunc(slices.Collect(s.broker.State().AllQueues()), lostCopy) {
		return nil
	}
	return s.edit(ctx, p, func(p *pair) meta.PairRole {
		p.forgetInstant()
		return p.Role
	})
}
