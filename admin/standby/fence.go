package standby

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// keys let the clusters prove their roles to each other when a password or a certificate no longer
// works. Each learns the other's public key from an authenticated call. A claim that somebody repeats
// later changes no role wrongly, because generations only rise.
type keys struct {
	Seed    []byte `json:",omitempty"` // of this cluster's private key
	Partner []byte `json:",omitempty"` // the other's public key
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
	p := s.pair()
	claim, err := proto.Marshal(&adminv1.RoleClaim{Cluster: p.Self, Partner: p.Partner, Replaced: p.Replaced,
		Role: adminv1.StandbyRole(p.Role), Generation: p.Generation, Refusal: s.refusals.of(outgoing, p)})
	if err != nil || p.Keys.Seed == nil {
		return nil, nil
	}
	return claim, ed25519.Sign(ed25519.NewKeyFromSeed(p.Keys.Seed), claim)
}

// believe draws the consequences of a claim, and returns it. It returns nil unless the partner has signed it.
func (s *Service) believe(ctx context.Context, claim, signature []byte) *greeting {
	key, c := s.pair().Keys.Partner, new(adminv1.RoleClaim)
	if len(key) != ed25519.PublicKeySize || !ed25519.Verify(key, claim, signature) || proto.Unmarshal(claim, c) != nil {
		return nil
	}
	g := &greeting{Cluster: c.GetCluster(), Partner: c.GetPartner(), Replaced: c.GetReplaced(),
		Role: meta.PairRole(c.GetRole()), Generation: c.GetGeneration()}
	if err := s.obey(ctx, g); err != nil {
		s.log.Warn("the role of the other cluster cannot be stored", "error", textOf(err))
	}
	if c.GetRefusal() != "" {
		s.noteRefusal(ctx, incoming, c.GetRefusal())
	}
	return g
}

// Fence answers the call of that name, which anybody can make.
func (s *Service) Fence(ctx context.Context, r *adminv1.FenceRequest) (*adminv1.FenceResponse, error) {
	// This cluster has no key of one that it has detached, but that one must still learn of a promotion.
	c, self := new(adminv1.RoleClaim), s.pairedID()
	if proto.Unmarshal(r.GetClaim(), c) != nil || self == "" || c.GetPartner() != self {
		return nil, status.Error(codes.PermissionDenied, "only the other cluster of a pair may ask")
	}
	s.believe(ctx, r.GetClaim(), r.GetSignature())
	claim, signature := s.signRole()
	return &adminv1.FenceResponse{Claim: claim, Signature: signature}, nil
}

// pairedID returns spec.Self, or "". It spares the call of a stranger the progress, which can be large.
func (s *Service) pairedID() string {
	var stored struct{ Self string }
	_ = json.Unmarshal(s.broker.State().Pairing().Spec, &stored) // it is empty at first
	return stored.Self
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
