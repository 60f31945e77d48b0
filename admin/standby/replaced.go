package standby

import (
	"context"

	"github.com/brokerd/brokerd/cluster/meta"
)

// A primary that was promoted by force may get a new standby, and swap roles with that, before the
// cluster that it has replaced returns. The rounds of a standby replace its progress, so it keeps what
// the rescue needs in a note. That is valid while spec.Remembers is set.

// promotion is the part of a forced promotion's progress that a rescue asks for.
type promotion struct {
	Known uint64
	Held  []byte
}

const promotions meta.PairNotes[promotion] = "promotion"

const lastPromotion = "last"

// rememberReplaced prepares a primary to become a standby. It forgets a replaced cluster that has
// become its partner again, because that one has been rescued or has given up its messages.
func (s *Service) rememberReplaced(ctx context.Context, p *pair) error {
	state := s.broker.State()
	switch {
	case p.Replaced == "" || p.Replaced == p.Partner || !state.Knows(meta.FeatureKeptCopies):
		p.Replaced, p.Remembers = "", false
		if len(promotions.All(state)) > 0 {
			return unlessMissing(s.proposer(ctx)(promotions.Delete(lastPromotion)))
		}
	case !p.Remembers:
		p.Remembers = true
		return s.proposer(ctx)(promotions.Put(lastPromotion, promotion{p.Known, p.Held}))
	}
	return nil
}

// progressFor returns the answer to opLacks for the cluster with an ID.
func (p *pair) progressFor(s *meta.State, cluster string) progress {
	if !p.Remembers || cluster != p.Replaced {
		return p.progress
	}
	was := promotions.All(s)[lastPromotion]
	return progress{Known: was.Known, Held: was.Held}
}
