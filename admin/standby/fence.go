package standby

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"maps"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// keys let the clusters prove their roles to each other when a password or a certificate no longer
// works. Each learns the other's public key from an authenticated call. A claim that a stranger repeats
// later demotes no newer primary, because generations only rise. It promotes nobody either; see believe.
type keys struct {
	Seed    []byte `json:",omitempty"` // of this cluster's private key
	Partner []byte `json:",omitempty"` // the other's public key
	// Detached has the public keys of former partners, by ID. Those must still learn of a promotion.
	Detached map[string][]byte `json:",omitempty"`
}

// without returns k after the partner with an ID was detached.
func (k *keys) without(partner string) keys {
	detached := map[string][]byte{}
	maps.Copy(detached, k.Detached)
	detached[partner] = k.Partner
	return keys{Seed: k.Seed, Detached: detached}
}

func signedBy(key, claim, signature []byte) bool {
	return len(key) == ed25519.PublicKeySize && ed25519.Verify(key, claim, signature)
}

// claimLife is how long the refusal in a claim counts. It leaves room for clocks that differ.
const claimLife = 5 * time.Minute

// latest is the time of the newest claim so far.
type latest struct{ nanos atomic.Int64 }

// advance reports whether a claim of that time is recent, and no repetition.
func (l *latest) advance(to time.Time) bool {
	before := l.nanos.Load()
	return time.Since(to).Abs() < claimLife && to.UnixNano() > before && l.nanos.CompareAndSwap(before, to.UnixNano())
}

// make creates the private key if there is none.
func (k *keys) make() {
	if k.Seed == nil {
		k.Seed = make([]byte, ed25519.SeedSize)
		_, _ = rand.Read(k.Seed) // it never fails
	}
}

func (k *keys) public() []byte {
	if k.Seed == nil {
		return nil
	}
	return ed25519.NewKeyFromSeed(k.Seed).Public().(ed25519.PublicKey)
}

// shareKeys completes the keys of a pair that an earlier release has made. It leaves a switchover alone,
// which a new revision would end.
func (s *Service) shareKeys(ctx context.Context, g *greeting) error {
	p := s.pair()
	complete := p.Keys.Seed != nil && (g.Key == nil || bytes.Equal(g.Key, p.Keys.Partner))
	settled := (p.Role == meta.Primary || p.Role == meta.Standby) && p.Deadline.IsZero()
	if complete || !settled || g.Version < meta.FeatureFence || !s.broker.State().Knows(meta.FeatureFence) {
		return nil
	}
	return s.edit(ctx, p, func(p *pair) meta.PairRole {
		p.Keys.make()
		if g.Key != nil {
			p.Keys.Partner = g.Key
		}
		return p.Role
	})
}

// signRole returns this cluster's claim, or nil if it has no key.
func (s *Service) signRole() (claim, signature []byte) {
	p := s.pairWithoutProgress()
	c := &adminv1.RoleClaim{Cluster: p.Self, Partner: p.Partner, Replaced: p.Replaced,
		Role: adminv1.StandbyRole(p.Role), Generation: p.Generation, SignTime: timestamppb.Now()}
	if s.refusals.of(outgoing, p) != "" { // its text names the user, and an unverified server reads the claim
		c.Refusal = "its calls fail for a password or a certificate; its status has the details"
	}
	claim, err := proto.Marshal(c)
	if err != nil || p.Keys.Seed == nil {
		return nil, nil
	}
	return claim, ed25519.Sign(ed25519.NewKeyFromSeed(p.Keys.Seed), claim)
}

// believe draws the consequences of a claim, and returns it. It returns nil unless the partner has signed it.
func (s *Service) believe(ctx context.Context, claim, signature []byte) *greeting {
	p, c := s.pairWithoutProgress(), new(adminv1.RoleClaim)
	if !signedBy(p.Keys.Partner, claim, signature) || proto.Unmarshal(claim, c) != nil {
		return nil
	}
	g := &greeting{Cluster: c.GetCluster(), Partner: c.GetPartner(), Replaced: c.GetReplaced(),
		Role: meta.PairRole(c.GetRole()), Generation: c.GetGeneration()}
	// Only a call with a login completes a switchover. The claim of a primary that has stepped down may
	// be a recording, from before it was promoted by force.
	promotes := p.Role == meta.Standby && g.Role == meta.Standby
	if !promotes && p.knows(g) && g.Generation > p.Generation { // so that a repeated claim costs little
		if err := s.obey(ctx, g); err != nil {
			s.log.Warn("the role of the other cluster cannot be stored", "error", textOf(err))
		}
	}
	if c.GetRefusal() != "" && s.complaint.advance(c.GetSignTime().AsTime()) {
		s.noteRefusal(ctx, incoming, c.GetRefusal())
	}
	return g
}

// Fence answers the call of that name, which anybody can make.
func (s *Service) Fence(ctx context.Context, r *adminv1.FenceRequest) (*adminv1.FenceResponse, error) {
	if !s.pairWithoutProgress().admits(r) {
		return nil, status.Error(codes.PermissionDenied, "only the other cluster of a pair may ask")
	}
	s.believe(ctx, r.GetClaim(), r.GetSignature())
	claim, signature := s.signRole()
	return &adminv1.FenceResponse{Claim: claim, Signature: signature}, nil
}

// admits reports whether r is from the partner or a former one. The IDs of both clusters must do
// if that one has never sent its key.
func (p *pair) admits(r *adminv1.FenceRequest) bool {
	c := new(adminv1.RoleClaim)
	if proto.Unmarshal(r.GetClaim(), c) != nil || c.GetPartner() != p.Self {
		return false
	}
	key, known := p.Keys.Detached[c.GetCluster()]
	if p.Role != meta.Unpaired && c.GetCluster() == p.Partner {
		key, known = p.Keys.Partner, true
	}
	return known && (key == nil || signedBy(key, r.GetClaim(), r.GetSignature()))
}

// fence exchanges claims with the other cluster. It returns that one's, or nil.
func (s *Service) fence(ctx context.Context, first int) *greeting {
	p := s.pair()
	claim, signature := s.signRole()
	if claim == nil || p.Keys.Partner == nil {
		return nil
	}
	conn, err := p.Endpoint.anonymous().dial(s.dialer, first)
	if err != nil {
		return nil
	}
	defer conn.Close()
	bounded, cancel := context.WithTimeout(ctx, passTime)
	defer cancel()
	a, err := adminv1.NewStandbyServiceClient(conn).Fence(bounded, &adminv1.FenceRequest{Claim: claim, Signature: signature})
	if err != nil {
		return nil // the ordinary call reports what is wrong with the link
	}
	return s.believe(ctx, a.GetClaim(), a.GetSignature())
}
