package standby

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
)

// pair is a decoded meta.Pairing.
type pair struct {
	meta.Pairing
	spec
	progress
}

// spec is the part of a pair that commands change. It is stored as JSON.
type spec struct {
	// Self and Partner are the IDs that both clusters had when they were paired. A recovery changes an ID.
	Self, Partner string
	Replaced      string // that of the cluster which a forced promotion has replaced; it outlasts the pair
	Generation    uint64
	Endpoint      endpoint
	Own           []string  // this cluster's addresses, if an operator has named them
	Since         time.Time // of the role
	Deadline      time.Time // of the switchover in progress
	Failure       string    // of the last switchover
	Followed      time.Time `json:",omitzero"` // when an operator last set Endpoint
	Keys          keys      `json:",omitzero"`
	Unskipped     []uint64  `json:",omitempty"` // cluster.Unskipped reads it too
	Silent        []uint64  `json:",omitempty"` // see silent.go; package cluster reads it too
	Remembers     bool      `json:",omitempty"` // a note has what the rescue of Replaced needs; see replaced.go
}

// progress is the part of a pair that rounds change. It is stored as JSON.
type progress struct {
	Report report
	Census *census `json:",omitempty"` // at Report.Until
	// Handover is set from the last step of a switchover until this standby hears of a primary.
	Handover *handover `json:",omitempty"`
	// Known is the highest ID in the primary's definitions as this cluster has them. A queue of this
	// cluster is the copy of the primary's with the same name, unless that has a higher ID.
	Known uint64
	Seen  meta.StateHash // of those definitions
	Mark  uint64         // the Index of their mark
	Noted []string       `json:",omitempty"` // the primary's notices on which this cluster has acted
	// Branch is set while the primary has gone back. The copies were compared with that state.
	Branch   meta.StateHash `json:",omitzero"`
	HandBack handBack       `json:",omitzero"`
	// CutKnown and CutOwn are the highest IDs of both clusters at the last complete round.
	CutKnown, CutOwn uint64
	// Pending is set from a forced promotion until the rescue. Held is what the new primary has got of
	// the old one's queues; see encodeHeld.
	Pending bool   `json:",omitempty"`
	Held    []byte `json:",omitempty"`
	// Filled has the queues whose messages a rescue has handed over, and whether it has declared them.
	Filled map[uint64]bool `json:",omitempty"`
	// Unanswered counts the rounds of a queueSender that may have arrived without its knowledge.
	Unanswered int `json:",omitempty"`
	// Omitted is what the switchover has left out that made this cluster the primary.
	Omitted []omission `json:",omitempty"`
}

// report says how far a standby has come.
type report struct {
	Until   time.Time // of the last complete round; zero if the standby no longer has all of one
	Error   string    `json:",omitempty"`
	Lagging []laggard `json:",omitempty"`
	Count   int       `json:",omitempty"`

	Kept keptReport `json:",omitzero"`
}

type laggard struct{ VHost, Name, Reason string }

func (l laggard) String() string {
	return fmt.Sprintf("queue '%s' in vhost '%s': %s", l.Name, l.VHost, l.Reason)
}

var errChanged = status.Error(codes.Aborted, "another command has changed the pair meanwhile: try again")

// pair returns a copy of the current one.
func (s *Service) pair() *pair {
	p := s.pairWithoutProgress()
	_ = json.Unmarshal(p.Progress, &p.progress) // it is empty at first
	return p
}

// pairWithoutProgress spares the calls of strangers a part that can take megabytes. Its result must
// not be stored.
func (s *Service) pairWithoutProgress() *pair {
	p := &pair{Pairing: s.broker.State().Pairing()}
	_ = json.Unmarshal(p.Spec, &p.spec) // it is empty at first
	p.Self = cmp.Or(p.Self, s.broker.ClusterID())
	return p
}

// PairedAs returns the ID by which the other cluster of a pair knows this one, or "".
func PairedAs(s *meta.State) string { return specIn(s).Self }

// PartnerID returns the ID by which this cluster knows the other one of its pair, or "".
func PartnerID(s *meta.State) string { return specIn(s).Partner }

func specIn(s *meta.State) (sp spec) {
	_ = json.Unmarshal(s.Pairing().Spec, &sp) // it is empty at first
	return sp
}

// current is pair once this node has all that is committed.
func (s *Service) current(ctx context.Context) (*pair, error) {
	err := s.catchUp(ctx)
	return s.pair(), err
}

func (s *Service) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, passTime)
	defer cancel()
	return s.blameDisks(s.broker.Cluster().CatchUp(ctx))
}

// become stores p with a role under a new revision, unless the pair has changed since p was read.
func (s *Service) become(ctx context.Context, p *pair, role meta.PairRole) (err error) {
	if role == meta.Primary && p.Role > meta.Yielding {
		s.Configuration.Prepare(ctx)
	}
	changes := role != p.Role
	if changes {
		p.Role, p.Since = role, time.Now()
	}
	if p.Spec, err = json.Marshal(p.spec); err == nil {
		err = s.update(ctx, p, meta.UpdatePairing(p.Pairing))
	}
	if err != nil {
		return err
	}
	if p.Revision++; changes {
		s.log.Warn("the cluster has a new role", "role", roleNames[role], "generation", p.Generation)
		s.broker.Records().Audit().Add(audit.ActorOf(ctx).Sign(audit.Entry{Kind: audit.Change, Action: "ChangeRole", Object: roleNames[role], Detail: p.Endpoint.String()}))
	}
	return nil
}

// claim returns the pair under a new revision, if it has a role. So no earlier follower or rescue can
// change anything any more, and the caller has their last progress.
func (s *Service) claim(ctx context.Context, role meta.PairRole) (*pair, error) {
	p, err := s.current(ctx)
	if err != nil || p.Role != role {
		return nil, cmp.Or(err, errChanged)
	} else if role == meta.Unpaired {
		return p, nil
	}
	p.Progress = nil
	r, err := s.broker.Cluster().Propose(ctx, meta.UpdatePairing(p.Pairing))
	if now := s.pair(); err == nil && r.Created && now.Revision == p.Revision+1 {
		return now, nil
	}
	return nil, cmp.Or(s.blameDisks(err), errChanged)
}

// edit changes a pair that still has the role and generation of was, and gives it the returned role.
func (s *Service) edit(ctx context.Context, was *pair, change func(*pair) meta.PairRole) error {
	for p := was; p.Role == was.Role && p.Generation == was.Generation; p = s.pair() {
		p, err := s.claim(ctx, was.Role)
		if err == nil && p.Generation != was.Generation {
			break
		} else if err == nil {
			err = s.become(ctx, p, change(p))
		}
		if err != errChanged {
			return err
		}
	}
	return errChanged
}

var roleNames = [...]string{"unpaired", "primary", "yielding", "standby", "promoting", "superseded"}

// store is become for only the progress. The revision stays.
func (s *Service) store(ctx context.Context, p *pair) error {
	return s.update(ctx, p, meta.UpdatePairing{Revision: p.Revision})
}

func (s *Service) update(ctx context.Context, p *pair, c meta.UpdatePairing) (err error) {
	if c.Progress, err = json.Marshal(p.progress); err != nil {
		return err
	}
	// A new spec ends the context of the job that stores it.
	r, err := s.broker.Cluster().Propose(context.WithoutCancel(ctx), c)
	if err == nil && !r.Created {
		return errChanged
	}
	return s.blameDisks(err)
}

func (s *Service) greeting() greeting {
	p := s.pair()
	g := greeting{Cluster: p.Self, Partner: p.Partner, Replaced: p.Replaced, Role: p.Role, Generation: p.Generation,
		Version: meta.CommandVersion, Rescued: p.Role == meta.Standby || p.Role == meta.Superseded && !p.Pending, Report: p.reportIn(s.broker.State())}
	g.Key = p.Keys.public()
	for n := range s.broker.State().Nodes() {
		g.Version = min(g.Version, cmp.Or(n.CommandVersion, g.Version))
	}
	return g
}

// knows reports whether g is from the other cluster of this pair.
func (p *pair) knows(g *greeting) bool {
	return p.Role != meta.Unpaired && g.Cluster == p.Partner && (g.Partner == p.Self || g.Replaced == p.Self)
}

// learn draws the consequences of another cluster's greeting.
func (s *Service) learn(ctx context.Context, g *greeting) error {
	if !s.pair().knows(g) {
		return nil
	}
	s.hear(g)
	if err := s.obey(ctx, g); err != nil {
		return err
	}
	return s.shareKeys(ctx, g)
}

// obey changes this cluster's role as that of the other one demands.
func (s *Service) obey(ctx context.Context, g *greeting) error {
	p := s.pair()
	if !p.knows(g) {
		return nil
	}
	var err error
	switch later := g.Generation > p.Generation; {
	case later && p.Role <= meta.Yielding:
		p.Generation, p.Deadline, p.progress = g.Generation, time.Time{}, progress{Pending: true}
		err = s.become(ctx, p, meta.Superseded)
	case later && p.Role == meta.Standby && g.Role == meta.Standby: // it has stepped down for this cluster
		p.Generation, p.Deadline, p.Forced, p.progress = g.Generation, time.Time{}, false, progress{Omitted: p.Handover.omitted()}
		if err = s.become(ctx, p, meta.Primary); err == nil {
			s.recordOmitted(ctx, p.Omitted)
		}
	case later && p.Role != meta.Promoting:
		err = s.edit(ctx, p, func(p *pair) meta.PairRole { p.Generation = g.Generation; return p.Role })
	case g.Generation == p.Generation && g.Rescued && p.Pending && p.Role == meta.Primary:
		p.progress = progress{}
		err = s.store(ctx, p)
	}
	if err == errChanged {
		if err = s.catchUp(ctx); err == nil {
			return s.obey(ctx, g)
		}
	}
	return err
}
