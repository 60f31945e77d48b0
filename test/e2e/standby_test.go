//go:build e2e

package e2e

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/socket"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

// region is an empty cluster with default timeouts. Its admin listeners use TLS, and other regions
// reach them through proxies with a round trip of 80 ms.
type region struct {
	*group
	ca      *authority
	proxies []*testnet.Proxy
	admins  []*grpc.ClientConn // to each node's socket
}

func startRegion(ca *authority, name, program string, nodes int) *region {
	t := ca.t
	t.Helper()
	r := &region{group: newGroup(t, nodes), ca: ca}
	cert, key := ca.issue(name)
	for _, m := range r.nodes {
		m.proc.Program = program
		m.proc.Env = slices.DeleteFunc(m.proc.Env, func(entry string) bool {
			name, _, _ := strings.Cut(strings.TrimPrefix(entry, "BROKERD_"), "=")
			return slices.Contains([]string{"CLUSTER_NODE_TIMEOUT", "CLUSTER_SILENCE_TIMEOUT", "CLUSTER_QUEUE_WAIT", "LOG_LEVEL"}, name)
		})
		p := testnet.NewProxy(t, testnet.FreeAddress(t))
		p.Delay(40 * time.Millisecond)
		m.set("admin.listen", p.Target)
		m.set("admin.tls.cert", cert)
		m.set("admin.tls.key", key)
		m.set("memory.limit", "1GiB")
		conn, err := grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return socket.Dial(ctx, socket.Path(m.dir)) }))
		testmust.Succeed(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		r.proxies, r.admins = append(r.proxies, p), append(r.admins, conn)
	}
	r.start()
	ch := r.nodes[0].channel()
	for i, m := range r.nodes {
		testmust.Succeed(t, m.proc.Listening(r.proxies[i].Target))
		r.ok(ch.QueueDelete(probeQueue(m), false, false, false))
	}
	return r
}

func (r *region) ok(_ any, err error) {
	r.t.Helper()
	testmust.Succeed(r.t, err)
}

// api returns a client of the first node that runs.
func (r *region) api() adminv1.StandbyServiceClient {
	return adminv1.NewStandbyServiceClient(r.admins[max(0, slices.IndexFunc(r.nodes, (*member).running))])
}

func (r *region) addresses() (list []string) {
	for _, p := range r.proxies {
		list = append(list, p.Address())
	}
	return list
}

// tryFollow follows a source whose certificate must be signed by ca.
func (r *region) tryFollow(source *region, ca *authority) error {
	pem, err := os.ReadFile(ca.file)
	testmust.Succeed(r.t, err)
	_, err = r.api().FollowPrimary(r.t.Context(), &adminv1.FollowPrimaryRequest{
		Url: "grpcs://guest:guest@" + strings.Join(source.addresses(), ","), Ca: pem, OwnAddresses: r.addresses()})
	return err
}

func (r *region) follow(source *region) {
	r.t.Helper()
	testmust.Succeed(r.t, r.tryFollow(source, r.ca))
	r.awaitCopy()
}

func (r *region) awaitStatus(what string, ok func(*adminv1.Standby) bool) {
	r.t.Helper()
	for begin := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		answer, err := r.api().GetStandby(r.t.Context(), &adminv1.GetStandbyRequest{})
		if err == nil && ok(answer.GetStandby()) {
			return
		}
		if time.Since(begin) > 4*patience {
			r.t.Fatalf("waited in vain for %s: status %v, error %v", what, answer, err)
		}
	}
}

// awaitCopy waits until the standby has all that was confirmed so far.
func (r *region) awaitCopy() {
	r.t.Helper()
	now := time.Now()
	r.awaitStatus("a complete copy", func(s *adminv1.Standby) bool { return s.GetCompleteUntil().AsTime().After(now) })
}

// refusesAs waits for a role, and checks that a client is refused in it.
func (r *region) refusesAs(role adminv1.StandbyRole) {
	r.t.Helper()
	r.awaitStatus(role.String(), func(s *adminv1.Standby) bool { return s.GetRole() == role })
	if conn, err := r.nodes[0].tryDial(); err == nil {
		closeQuietly(conn)
		r.t.Errorf("a cluster with %v admits a client", role)
	}
}

// betweenRegions calls f for each proxy of two regions.
func betweenRegions(a, b *region, f func(*testnet.Proxy)) {
	for _, p := range slices.Concat(a.proxies, b.proxies) {
		f(p)
	}
}

// TestStandbyDrill loses the primary, and returns to it without losing a message.
func TestStandbyDrill(t *testing.T) {
	t.Parallel()
	ctx, ca := t.Context(), newAuthority(t, t.TempDir(), "regions")
	a, b := startRegion(ca, "a", executable, 1), startRegion(ca, "b", executable, 1)
	queues := []string{"classic", "quorum"}
	put := func(r *region, body string) {
		c := newConfirmer(t, r.nodes[0].dial(), len(queues))
		for _, queue := range queues {
			c.publish(queue, []byte(body))
		}
		c.flush()
	}
	expect := func(r *region, want ...string) {
		t.Helper()
		for _, queue := range queues {
			if got := r.nodes[0].takeAll(queue); !slices.Equal(got, want) {
				t.Errorf("%s has %q, want %q", queue, got, want)
			}
		}
	}
	a.nodes[0].led("classic", nil)
	a.nodes[0].led("quorum", quorumQueue)
	put(a, "copied")
	if err := b.tryFollow(a, newAuthority(t, t.TempDir(), "other")); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Fatalf("follow with another authority: %v, want a refusal of the certificate", err)
	}
	b.follow(a)
	b.refusesAs(adminv1.StandbyRole_STANDBY_ROLE_STANDBY)
	put(a, "followed")
	b.awaitCopy()

	betweenRegions(a, b, (*testnet.Proxy).Cut)
	put(a, "stranded")
	a.nodes[0].kill()
	betweenRegions(a, b, (*testnet.Proxy).Mend)
	b.ok(b.api().PromoteStandby(ctx, &adminv1.PromoteStandbyRequest{Force: true}))
	expect(b, "copied", "followed")
	put(b, "fresh")

	a.nodes[0].start()
	a.refusesAs(adminv1.StandbyRole_STANDBY_ROLE_SUPERSEDED)
	a.ok(a.api().RescueMessages(ctx, &adminv1.RescueMessagesRequest{}))
	a.ok(a.api().FollowPrimary(ctx, &adminv1.FollowPrimaryRequest{}))
	a.awaitCopy()
	put(b, "last")
	a.ok(a.api().SwitchOver(ctx, &adminv1.SwitchOverRequest{}))
	expect(a, "fresh", "stranded", "last")
	b.refusesAs(adminv1.StandbyRole_STANDBY_ROLE_STANDBY)
	b.awaitCopy()
	a.nodes[0].stop()
	b.nodes[0].stop()
}

func TestStandbyRefusesOldPrimary(t *testing.T) {
	t.Parallel()
	const lastWithoutStandby = "362dbb5c"
	old := goBuild(t, testproc.Checkout(t, lastWithoutStandby), "brokerd")
	ca := newAuthority(t, t.TempDir(), "regions")
	a, b := startRegion(ca, "a", old, 1), startRegion(ca, "b", executable, 1)
	if err := b.tryFollow(a, ca); status.Code(err) != codes.FailedPrecondition || !strings.Contains(strings.ToLower(err.Error()), "upgrade") {
		t.Errorf("got %v, want a refusal that asks for an upgrade", err)
	}
	a.nodes[0].led("serves", nil)
	b.nodes[0].led("serves", nil)
}

// TestStandbyUpgrade upgrades a pair of the first release with standbys, one site at a time. Each release
// follows the other on the way.
func TestStandbyUpgrade(t *testing.T) {
	t.Parallel()
	const firstWithStandby, size, backlog = "1581d0b4", 64 << 10, 64
	old := goBuild(t, testproc.Checkout(t, firstWithStandby), "brokerd")
	ctx, ca := t.Context(), newAuthority(t, t.TempDir(), "regions")
	a, b := startRegion(ca, "a", old, 1), startRegion(ca, "b", old, 1)
	queues := []string{"classic", "quorum", "stream"}
	for _, kind := range queues {
		a.ok(a.nodes[0].channel().QueueDeclare(kind, true, false, false, false, amqp.Table{"x-queue-type": kind}))
	}
	var want []string
	put := func(r *region, bodies ...string) {
		c := newConfirmer(t, r.nodes[0].dial(), len(queues))
		for _, body := range bodies {
			for _, queue := range queues {
				c.publish(queue, []byte(body))
			}
		}
		c.flush()
		want = append(want, bodies...)
	}
	passed := func() (n int64) {
		betweenRegions(a, b, func(p *testnet.Proxy) { n += p.Passed() })
		return n
	}
	step := func(name string, primary, standby *region, do func()) {
		before := passed()
		do()
		put(primary, name)
		standby.awaitCopy()
		n := passed() - before
		t.Logf("%s: %d bytes", name, n)
		if n >= size*backlog {
			t.Errorf("%s has cost as much as the copy of a queue", name)
		}
	}
	upgrade := func(r *region) {
		r.nodes[0].stop()
		r.nodes[0].proc.Program = executable
		r.nodes[0].start()
		r.awaitStatus("the admin API", func(*adminv1.Standby) bool { return true })
	}
	put(a, slices.Repeat([]string{strings.Repeat("x", size)}, backlog)...)
	b.follow(a)
	if n := passed(); n < 3*size*backlog {
		t.Fatalf("the first copy has cost only %d bytes, so another would go unnoticed", n)
	}
	step("the standby's upgrade", a, b, func() { upgrade(b) })
	step("the switchover", b, a, func() { b.ok(b.api().SwitchOver(ctx, &adminv1.SwitchOverRequest{})) })
	step("the switchover back", a, b, func() { a.ok(a.api().SwitchOver(ctx, &adminv1.SwitchOverRequest{})) })
	step("the primary's upgrade", a, b, func() { upgrade(a) })
	step("the finish", a, b, func() {
		a.ok(adminv1.NewUpgradeServiceClient(a.admins[0]).FinishUpgrade(ctx, &adminv1.FinishUpgradeRequest{}))
	})

	// The pair has got the keys of its fence without another follow.
	betweenRegions(a, b, (*testnet.Proxy).Cut)
	promoted, err := b.api().PromoteStandby(ctx, &adminv1.PromoteStandbyRequest{Force: true})
	if err != nil || len(promoted.GetWarnings()) > 0 {
		t.Fatalf("the promotion: %v, error %v", promoted, err)
	}
	for _, queue := range queues[:2] {
		if got := b.nodes[0].takeAll(queue); !slices.Equal(got, want) {
			t.Errorf("%s has %.30q, want %.30q", queue, got, want)
		}
	}
	if q, err := b.nodes[0].channel().QueueDeclarePassive("stream", true, false, false, false, nil); err != nil || q.Messages != len(want) {
		t.Errorf("the stream has %d messages, want %d; error %v", q.Messages, len(want), err)
	}
	for _, r := range []*region{a, b} {
		r.ok(adminv1.NewUserServiceClient(r.admins[0]).DeleteUser(ctx, &adminv1.DeleteUserRequest{Name: "guest"}))
	}
	betweenRegions(a, b, (*testnet.Proxy).Mend)
	a.refusesAs(adminv1.StandbyRole_STANDBY_ROLE_SUPERSEDED)
}
