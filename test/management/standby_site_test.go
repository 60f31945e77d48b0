package management

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
)

const (
	unpaired   = adminv1.StandbyRole_STANDBY_ROLE_UNSPECIFIED
	primary    = adminv1.StandbyRole_STANDBY_ROLE_PRIMARY
	following  = adminv1.StandbyRole_STANDBY_ROLE_STANDBY
	superseded = adminv1.StandbyRole_STANDBY_ROLE_SUPERSEDED

	operator, password = "operator", "violet-heron-1729"
)

var queueTypes = []string{"classic", "quorum"}

// site is a cluster that others reach through proxies. Calls and clients go to its first node.
type site struct {
	*testcluster.Cluster
	t       *testing.T
	ctx     context.Context
	admin   *testcluster.Admin
	pair    adminv1.StandbyServiceClient
	proxies []*testnet.Proxy
	ch      *amqp.Channel // see channel
}

// simulate runs a parallel test on fake time.
func simulate(t *testing.T, f func(*testing.T)) {
	t.Parallel()
	testcluster.Run(t, f)
}

// settle lets requests without an answer take effect. Fake time advances only when all nodes wait.
func settle() { time.Sleep(100 * time.Millisecond) }

func startSite(t *testing.T, nodes int, edit ...func(*config.Config)) *site {
	t.Helper()
	s := &site{t: t, ctx: t.Context()}
	edit = append([]func(*config.Config){testcluster.SyncStore}, edit...) // or a standby suspects a loss after each Kill
	s.Cluster = testcluster.Start(t, nodes, append(edit, func(c *config.Config) {
		host, _, _ := strings.Cut(c.Cluster.Listen, ":")
		c.Admin.Listen = net.JoinHostPort(host, "910")
	})...)
	for _, n := range s.Nodes {
		s.proxies = append(s.proxies, testnet.NewProxy(t, n.Config.Admin.Listen))
	}
	s.admin = s.Nodes[0].Admin()
	s.pair = adminv1.NewStandbyServiceClient(s.admin)
	return s
}

// startSource starts a site that can be followed. Its operator has no permission in any vhost.
func startSource(t *testing.T, nodes int, edit ...func(*config.Config)) *site {
	t.Helper()
	s := startSite(t, nodes, edit...)
	s.putUser(operator, password, "administrator")
	return s
}

// startPair starts a primary and its standby, of one node each. The queue "q" holds "old" on both.
func startPair(t *testing.T) (a, b *site) {
	t.Helper()
	a, b = startSource(t, 1), startSite(t, 1)
	a.declare("q", "quorum", nil)
	a.put("q", "old")
	b.follow(a)
	return a, b
}

func (s *site) must(err error) {
	s.t.Helper()
	testmust.Succeed(s.t, err)
}

// ok is must for a call whose result does not matter.
func (s *site) ok(_ any, err error) {
	s.t.Helper()
	s.must(err)
}

func errorOf(_ any, err error) error { return err }

func (s *site) equal(what string, got, want any) {
	s.t.Helper()
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		s.t.Errorf("%s: got %.4000s, want %.4000s", what, g, w)
	}
}

func (s *site) refused(what string, code codes.Code, err error) {
	s.t.Helper()
	if status.Code(err) != code || strings.Contains(err.Error(), password) {
		s.t.Errorf("%s: got %v, want %v and no password", what, err, code)
	}
}

func (s *site) putUser(name, secret, tag string) {
	s.t.Helper()
	s.ok(s.admin.PutUser(s.ctx, &adminv1.PutUserRequest{Name: name, Tags: []string{tag},
		Secret: &adminv1.Secret{Secret: &adminv1.Secret_Password{Password: secret}}}))
}

func (s *site) addresses() (list []string) {
	for _, p := range s.proxies {
		list = append(list, p.Address())
	}
	return list
}

func (s *site) urlAs(user, secret string) string {
	return "grpc://" + user + ":" + secret + "@" + strings.Join(s.addresses(), ",")
}

func (s *site) url() string { return s.urlAs(operator, password) }

// between calls f for each proxy of two sites.
func between(a, b *site, f func(*testnet.Proxy)) {
	for _, p := range slices.Concat(a.proxies, b.proxies) {
		f(p)
	}
}

// traffic returns the bytes that pass between two sites during f.
func traffic(a, b *site, f func()) (n int64) {
	between(a, b, func(p *testnet.Proxy) { n -= p.Passed() })
	f()
	between(a, b, func(p *testnet.Proxy) { n += p.Passed() })
	return n
}

func (s *site) status() *adminv1.Standby {
	s.t.Helper()
	r, err := s.pair.GetStandby(s.ctx, &adminv1.GetStandbyRequest{})
	s.must(err)
	return r.GetStandby()
}

// await waits until each running node reports a status that ok accepts.
func (s *site) await(what string, ok func(*adminv1.Standby) bool) {
	s.t.Helper()
	for _, n := range s.Nodes {
		for begin := time.Now(); n.Running(); settle() {
			r, err := adminv1.NewStandbyServiceClient(n.Admin()).GetStandby(s.ctx, &adminv1.GetStandbyRequest{})
			if err == nil && ok(r.GetStandby()) {
				break
			}
			if time.Since(begin) > time.Minute {
				s.t.Fatalf("%s: waited in vain for %s: status %v, error %v", n.Name, what, r, err)
			}
		}
	}
}

func (s *site) awaitRole(role adminv1.StandbyRole) {
	s.t.Helper()
	s.await(role.String(), func(st *adminv1.Standby) bool { return st.GetRole() == role })
}

func (s *site) awaitError() {
	s.t.Helper()
	s.await("an error", func(st *adminv1.Standby) bool { return st.GetError() != "" })
}

// awaitCopy waits until the standby has all that has happened so far.
func (s *site) awaitCopy() {
	s.t.Helper()
	settle()
	now := time.Now()
	s.await("a complete copy", func(st *adminv1.Standby) bool { return st.GetCompleteUntil().AsTime().After(now) })
}

func (s *site) tryFollow(url string) error {
	return errorOf(s.pair.FollowPrimary(s.ctx, &adminv1.FollowPrimaryRequest{Url: url, OwnAddresses: s.addresses()}))
}

func (s *site) follow(source *site) {
	s.t.Helper()
	s.must(s.tryFollow(source.url()))
	s.awaitCopy()
}

// takeOver makes s the primary by a switchover, and checks that repeating it changes nothing.
func (s *site) takeOver(old *site) {
	s.t.Helper()
	settle()
	before := s.status().GetGeneration()
	for _, first := range []bool{true, false} {
		r, err := s.pair.SwitchOver(s.ctx, &adminv1.SwitchOverRequest{})
		s.must(err)
		s.must(check.Err(r.GetCheck()))
		s.equal("the switchover changed the role", r.GetChanged(), first)
		s.equal("the generation has risen", r.GetStandby().GetGeneration() > before, true)
	}
	s.awaitRole(primary)
	old.awaitRole(following)
}

// promote makes s the primary by force, and checks that repeating it changes nothing.
func (s *site) promote() {
	s.t.Helper()
	for _, first := range []bool{true, false} {
		r, err := s.pair.PromoteStandby(s.ctx, &adminv1.PromoteStandbyRequest{Force: true})
		s.must(err)
		s.equal("the promotion changed the role", r.GetChanged(), first)
	}
	s.awaitRole(primary)
}

func (s *site) define(definitions string) {
	s.t.Helper()
	s.ok(s.admin.ImportDefinitions(s.ctx, &adminv1.ImportDefinitionsRequest{Definitions: []byte(definitions)}))
}

func (s *site) export() string {
	s.t.Helper()
	r, err := s.admin.ExportDefinitions(s.ctx, &adminv1.ExportDefinitionsRequest{})
	s.must(err)
	return string(r.GetDefinitions())
}

func (s *site) queue(name string) *adminv1.Queue {
	s.t.Helper()
	r, err := s.admin.GetQueue(s.ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: name})
	s.must(err)
	return r.GetQueue()
}
