package management

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/node"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// restart starts the first node, which the test has stopped.
func (s *site) restart() {
	s.t.Helper()
	s.must(s.Nodes[0].Start())
	s.reconnect()
}

func (s *site) reconnect() {
	s.admin = s.Nodes[0].Admin()
	s.pair = adminv1.NewStandbyServiceClient(s.admin)
}

func (s *site) rescue() {
	s.t.Helper()
	r, err := s.pair.RescueMessages(s.ctx, &adminv1.RescueMessagesRequest{})
	s.must(err)
	s.must(check.Err(r.GetCheck()))
}

func (s *site) rejoinAll() {
	s.t.Helper()
	for _, n := range s.Nodes[1:] {
		s.must(n.Stop())
		cfg, log := n.Offline()
		s.ok(node.Rejoin(s.ctx, cfg, log, func(string) {}))
		s.must(n.Start())
		time.Sleep(20 * time.Second) // it gets its replicas back
	}
}

func TestRecoveredPrimaryIsFencedAndRescued(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		a.declare("c", "classic", nil)
		b.follow(a)
		between(a, b, (*testnet.Proxy).Cut)
		a.put("c", "stranded")
		for _, n := range a.Nodes {
			n.Kill()
		}
		b.promote()
		a.ok(node.Recover(a.Nodes[0].Offline()))
		between(a, b, (*testnet.Proxy).Mend)
		a.restart()
		a.admits(false)
		a.rescue()
		b.expect("c", "stranded")
	})
}

func TestRejoinInClustersThatDoNotServe(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 3)
		queues := []string{"c1", "c2", "c3"}
		for _, q := range queues {
			a.declare(q, "classic", amqp.Table{"x-queue-leader-locator": "balanced"})
			a.put(q, "copied")
		}
		b.follow(a)
		b.rejoinAll()
		b.awaitCopy()
		between(a, b, (*testnet.Proxy).Cut)
		b.promote()
		for _, q := range queues {
			b.expect(q, "copied")
			a.expect(q, "copied")
			a.put(q, "stranded")
		}
		between(a, b, (*testnet.Proxy).Mend)
		a.awaitRole(superseded)
		a.rejoinAll()
		a.rescue()
		for _, q := range queues {
			b.expect(q, "stranded")
		}
	})
}

func TestRejoinAfterAPromotionKeepsWaitingQoS2(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		home := a.Nodes[1]
		conn, err := a.DialAMQP(home.URL())
		a.must(err)
		ch, err := conn.Channel()
		a.must(err)
		a.ok(ch.QueueDeclare("c", true, false, false, false, amqp.Table{"x-queue-type": "classic", "x-queue-leader-locator": "client-local"}))
		a.must(ch.QueueBind("c", "t", "amq.topic", false, nil))
		b.follow(a)
		between(a, b, (*testnet.Proxy).Cut)
		a.put("c", "stranded")
		a.must(home.Stop())
		a.sendExactlyOnce("waiting")
		b.promote()
		between(a, b, (*testnet.Proxy).Mend)
		a.awaitRole(superseded)
		cfg, log := home.Offline()
		a.ok(node.Rejoin(a.ctx, cfg, log, func(string) { time.Sleep(3 * time.Second) })) // the store tries each second
		a.must(home.Start())
		a.rescue()
		b.expect("c", "stranded", "waiting")
	})
}

func TestDetachedStandbyRunsNoLink(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		far := startSite(t, 1)
		far.declare("out", "classic", nil)
		a.ok(a.admin.PutParameter(a.ctx, &adminv1.PutParameterRequest{Parameter: &adminv1.Parameter{Vhost: "/", Component: "shovel", Name: "in",
			Value: `{"src-uri": "amqp://guest:guest@` + far.Nodes[0].AMQP() + `", "src-queue": "out", "dest-uri": "amqp://", "dest-queue": "q"}`}}))
		b.awaitCopy()
		a.ok(a.pair.DetachStandby(a.ctx, &adminv1.DetachStandbyRequest{}))
		b.promote()
		time.Sleep(10 * time.Second)
		far.equal("consumers", far.queue("out").GetConsumers(), 1)
	})
}

func TestSwitchoverWaitsForRestore(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.must(a.Nodes[0].Broker().Admin().Freeze(a.ctx, cluster.UnfinishedRestore{Source: "a backup"}))
		_, err := b.pair.SwitchOver(b.ctx, &adminv1.SwitchOverRequest{Timeout: durationpb.New(3 * time.Second)})
		if b.refused("switchover", codes.Aborted, err); err != nil && !strings.Contains(err.Error(), "restore") {
			t.Errorf("got %v, want the restore as the cause", err)
		}
		a.expect("q", "old")
	})
}

func TestStandbyWithFullDiskCatchesUp(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		b.Nodes[0].FillDisk(10 << 20)
		b.awaitError()
		a.expect("q", "old")
		a.put("q", "new")
		time.Sleep(10 * time.Second)
		if st := b.status(); st.GetLaggingCount() != 1 || st.GetCompleteUntil() == nil || !strings.Contains(st.GetError(), "disk") {
			t.Errorf("status %v, want the disk, the queue and the earlier instant", st)
		}
		time.Sleep(time.Minute)
		b.equal("the instant is given up", b.status().GetCompleteUntil() == nil, true)
		b.Nodes[0].MendDisk()
		b.awaitCopy()
		b.promote()
		b.expect("q", "new")
	})
}

func TestStoredPasswordIsNotRedirected(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, b := startPair(t)
		_, err := b.pair.FollowPrimary(b.ctx, &adminv1.FollowPrimaryRequest{OwnAddresses: []string{"127.0.0.1:1"}})
		b.refused("other addresses without the password", codes.InvalidArgument, err)
	})
}

func TestRescueDisplacesAndRepeatsNothing(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1), startSite(t, 3)
		a.declare("q", "quorum", nil)
		a.declare("ring", "quorum", amqp.Table{"x-max-length": 3})
		a.put("q", "copied")
		b.follow(a)
		between(a, b, (*testnet.Proxy).Cut)
		a.put("ring", "east1", "east2", "east3")
		a.define(`{"vhosts": [{"name": "new"}], "queues": [{"vhost": "new", "name": "q", "durable": true}],
			"permissions": [{"vhost": "new", "user": "guest", "configure": ".*", "write": ".*", "read": ".*"}]}`)
		a.ok(a.admin.PublishMessage(a.ctx, &adminv1.PublishMessageRequest{Vhost: "new", RoutingKey: "q"}))
		for _, n := range b.Nodes {
			n.Kill()
		}
		b.must(b.StartAll(b.Nodes...))
		b.reconnect()
		b.promote() // before the copies have leaders
		b.put("ring", "west1", "west2")
		between(a, b, (*testnet.Proxy).Mend)
		a.awaitRole(superseded)
		a.refused("promotion beside its successor", codes.FailedPrecondition, errorOf(a.pair.PromoteStandby(a.ctx, &adminv1.PromoteStandbyRequest{Force: true})))
		a.refused("rescue into a full queue", codes.Aborted, errorOf(a.pair.RescueMessages(a.ctx, &adminv1.RescueMessagesRequest{})))
		b.expect("ring", "west1", "west2", "east1")
		a.rescue()
		b.expect("ring", "east2", "east3")
		b.expect("q", "copied")
		b.ok(b.admin.GetQueue(b.ctx, &adminv1.GetQueueRequest{Vhost: "new", Name: "q"}))
	})
}

func TestSwitchoverNeedsTheWayBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		b.proxies[0].Cut()
		_, err := b.pair.SwitchOver(b.ctx, &adminv1.SwitchOverRequest{Timeout: durationpb.New(10 * time.Second)})
		b.refused("switchover", codes.Aborted, err)
		a.expect("q", "old")
	})
}

func TestSwitchoverLeavesFullDisk(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.declare("c", "classic", nil)
		a.put("c", "consumed", "left")
		b.awaitCopy()
		a.Nodes[0].FillDisk(2 << 20) // enough for the metadata, but not for the store
		time.Sleep(5 * time.Second)
		a.must(a.get("c").Ack(false))
		b.await("the refused write", func(st *adminv1.Standby) bool { return st.GetLaggingCount() > 0 })
		b.ok(b.pair.SwitchOver(b.ctx, &adminv1.SwitchOverRequest{}))
		b.expect("c", "left")
		a.Nodes[0].MendDisk()
		a.awaitCopy()
	})
}
