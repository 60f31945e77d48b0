package management

import (
	"crypto/ed25519"
	"encoding/json"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/certs"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// critical reports whether the doctor of a node has a critical finding about the pair with a text.
func (s *site) critical(node int, text string) bool {
	r, err := s.Nodes[node].Admin().Diagnose(s.ctx, &adminv1.DiagnoseRequest{Checks: []string{"standby"}, MinSeverity: adminv1.Severity_SEVERITY_CRITICAL})
	s.must(err)
	return slices.ContainsFunc(r.GetFindings(), func(f *adminv1.Finding) bool { return strings.Contains(f.GetFinding(), text) })
}

func awaitRefusal(want bool, sites ...*site) {
	for _, s := range sites {
		s.t.Helper()
		s.await("the verdict on authentication", func(st *adminv1.Standby) bool { return st.GetUnauthenticated() == want })
		for i := range s.Nodes {
			s.equal("the doctor reports a refusal", s.critical(i, "cannot authenticate"), want)
		}
	}
}

func TestChangedPasswordFailsOnAllNodes(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		b.follow(a)
		a.putUser(operator, "changed", "administrator")
		awaitRefusal(true, a, b)
		b.ok(b.pair.FollowPrimary(b.ctx, &adminv1.FollowPrimaryRequest{Password: "changed"}))
		b.awaitCopy()
		awaitRefusal(false, a, b)
	})
}

func TestFenceOutlastsThePassword(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		between(a, b, (*testnet.Proxy).Cut)
		a.put("q", "stranded")
		a.putUser(operator, "changed", "administrator")
		a.Nodes[0].Kill()
		b.promote()
		b.putUser(operator, "changed", "administrator")
		between(a, b, (*testnet.Proxy).Mend)
		a.must(a.StartAll())
		a.equal("the role after the start", a.state().Pairing().Role, meta.Superseded)
		awaitRefusal(true, a, b)

		a.refused("follow before the rescue", codes.FailedPrecondition, a.tryFollow(b.urlAs(operator, "changed")))
		a.ok(a.pair.RescueMessages(a.ctx, &adminv1.RescueMessagesRequest{}))
		a.must(a.tryFollow(""))
		a.awaitCopy()
		awaitRefusal(false, a, b)
		b.expect("q", "old", "stranded")
	})
}

// certify restarts sites of one node with certificates of a new authority, and returns that.
func certify(sites ...*site) []byte {
	s := sites[0]
	r := certs.Request{Dir: testdir.New(s.t), Nodes: []string{"site"}, Valid: 24 * time.Hour}
	for _, s := range sites {
		host, _, _ := net.SplitHostPort(s.addresses()[0])
		r.Hosts = append(r.Hosts, host)
	}
	made, err := certs.Create(r)
	s.must(err)
	for _, s := range sites {
		n := s.Nodes[0]
		s.must(n.Stop())
		n.Config.Admin.Cert, n.Config.Admin.Key = made.Nodes[0].Cert, made.Nodes[0].Key
		s.must(n.Start())
	}
	ca, err := os.ReadFile(made.CA)
	s.must(err)
	return ca
}

func startPairWithTLS(t *testing.T) (a, b *site) {
	a, b = startSource(t, 1), startSite(t, 1)
	url := strings.Replace(a.url(), "grpc:", "grpcs:", 1)
	b.ok(b.pair.FollowPrimary(b.ctx, &adminv1.FollowPrimaryRequest{Url: url, Ca: certify(a, b), OwnAddresses: b.addresses()}))
	b.awaitCopy()
	return a, b
}

func TestChangedAuthorityFailsUntilFollow(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPairWithTLS(t)
		ca := certify(a, b)
		awaitRefusal(true, a, b)
		b.ok(b.pair.FollowPrimary(b.ctx, &adminv1.FollowPrimaryRequest{Password: password, Ca: ca}))
		b.awaitCopy()
		awaitRefusal(false, a, b)
		b.takeOver(a)
		a.awaitCopy() // the former primary has got the authority too
	})
}

func TestFenceOutlastsTheAuthority(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPairWithTLS(t)
		certify(a, b)
		b.promote()
		a.awaitRole(superseded)
		awaitRefusal(true, a, b)
	})
}

func TestFenceNeedsTheSignature(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.refused("a stranger", codes.PermissionDenied, errorOf(a.pair.Fence(a.ctx, &adminv1.FenceRequest{})))
		claim, err := proto.Marshal(&adminv1.RoleClaim{Cluster: b.Nodes[0].Broker().ClusterID(), Partner: a.Nodes[0].Broker().ClusterID(),
			Role: primary, Generation: 9})
		a.must(err)
		a.refused("a forgery", codes.PermissionDenied, errorOf(a.pair.Fence(a.ctx, &adminv1.FenceRequest{Claim: claim, Signature: make([]byte, 64)})))
		a.equal("role", a.status().GetRole(), primary)
	})
}

// claimFor returns what the fence of s answers to its partner.
func (s *site) claimFor(partner *site) *adminv1.FenceRequest {
	var spec struct {
		Self, Partner string
		Keys          struct{ Seed []byte }
	}
	s.must(json.Unmarshal(partner.state().Pairing().Spec, &spec))
	claim, err := proto.Marshal(&adminv1.RoleClaim{Cluster: spec.Self, Partner: spec.Partner})
	s.must(err)
	r, err := s.pair.Fence(s.ctx, &adminv1.FenceRequest{Claim: claim, Signature: ed25519.Sign(ed25519.NewKeyFromSeed(spec.Keys.Seed), claim)})
	s.must(err)
	return &adminv1.FenceRequest{Claim: r.GetClaim(), Signature: r.GetSignature()}
}

func TestFenceIgnoresRepeatedComplaint(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.putUser(operator, "changed", "administrator")
		awaitRefusal(true, a, b)
		recorded := b.claimFor(a)
		a.equal("the claim names the user", strings.Contains(string(recorded.GetClaim()), operator+"@"), false)
		a.ok(a.pair.Fence(a.ctx, recorded))
		b.ok(b.pair.FollowPrimary(b.ctx, &adminv1.FollowPrimaryRequest{Password: "changed"}))
		b.awaitCopy()
		time.Sleep(10 * time.Second) // refusals do not count right after a follow
		between(a, b, (*testnet.Proxy).Cut)
		awaitRefusal(false, a)
		a.ok(a.pair.Fence(a.ctx, recorded))
		a.equal("the alarm", a.status().GetUnauthenticated(), false)
	})
}

func TestRepeatedClaimPromotesNobody(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		done := b.beginSwitchover(a, meta.Standby)
		between(a, b, (*testnet.Proxy).Cut)
		b.refused("the switchover", codes.Aborted, <-done)
		recorded := a.claimFor(b)
		a.promote()
		b.ok(b.pair.Fence(b.ctx, recorded))
		b.equal("role", b.status().GetRole(), following)
		between(a, b, (*testnet.Proxy).Mend)
		b.awaitCopy()
	})
}

func TestFenceAnswersDetachedPrimary(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.Nodes[0].Kill()
		b.promote()
		b.ok(b.pair.DetachStandby(b.ctx, &adminv1.DetachStandbyRequest{}))
		b.putUser(operator, "changed", "administrator")
		a.must(a.StartAll())
		a.awaitRole(superseded)
	})
}
