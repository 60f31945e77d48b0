package management

import (
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/cluster"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestPromotionAndRescue(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		kinds := []string{"classic", "quorum", "stream"}
		for _, kind := range kinds {
			a.declare(kind, kind, nil)
			a.put(kind, "copied")
		}
		a.publishMQTT("r/copied", "copied", true)
		copied := time.Now()
		b.awaitCopy()

		between(a, b, (*testnet.Proxy).Cut)
		cut := time.Now()
		a.declare("new", "quorum", nil)
		a.exchange("unmerged", "fanout", nil)
		for _, queue := range append(kinds, "new") {
			a.put(queue, "stranded")
		}
		a.publishMQTT("r/stranded", "stranded", true)
		b.awaitError()
		b.promote()
		st := b.status()
		if since := st.GetMissingSince().AsTime(); !st.GetRescuePending() || since.Before(copied) || since.After(cut) {
			t.Errorf("status %v, want a pending rescue and an instant from %v to %v", st, copied, cut)
		}
		for _, kind := range kinds {
			b.put(kind, "fresh")
		}
		for _, kind := range queueTypes {
			b.expectFlags(kind, "copied*", "fresh")
		}

		closed := a.channel().NotifyClose(make(chan *amqp.Error, 1))
		between(a, b, (*testnet.Proxy).Mend)
		a.awaitRole(superseded)
		select {
		case err := <-closed:
			if err == nil || err.Code != amqp.ConnectionForced {
				t.Errorf("the old primary closed its client with %v, want 320", err)
			}
		case <-time.After(5 * time.Second):
			t.Error("the old primary keeps its client")
		}
		a.admits(false)
		a.refused("follow before a rescue", codes.FailedPrecondition, a.tryFollow(""))

		r, err := a.pair.RescueMessages(a.ctx, &adminv1.RescueMessagesRequest{})
		a.must(err)
		if r.GetMessages() < 4 || !strings.Contains(strings.Join(r.GetDifferences(), " "), "unmerged") {
			t.Errorf("the rescue reports %v, want at least 4 messages and the exchange unmerged", r)
		}
		r, err = a.pair.RescueMessages(a.ctx, &adminv1.RescueMessagesRequest{})
		a.must(err)
		a.equal("messages of a repeated rescue", r.GetMessages(), 0)
		b.await("the end of the rescue", func(st *adminv1.Standby) bool { return !st.GetRescuePending() })

		a.must(a.tryFollow(""))
		a.awaitCopy()
		a.takeOver(b)
		for _, queue := range []string{"classic", "quorum", "new"} {
			a.expect(queue, "stranded")
		}
		a.expect("q", "old")
		a.equal("stream", a.read("stream"), "[0=copied 4000000001=fresh 4000000002=stranded]")
		a.equal("retained", a.retained("r/#"), "[copied stranded]")
		a.equal("the exchange was merged", strings.Contains(a.export(), "unmerged"), false)
	})
}

func TestRestartedPrimaryIsFenced(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.declare("expiring", "classic", amqp.Table{"x-message-ttl": 10_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
		a.put("expiring", "expired")
		b.awaitCopy()
		between(a, b, (*testnet.Proxy).Cut)
		a.put("q", "discarded")
		a.Nodes[0].Kill()
		time.Sleep(15 * time.Second)
		b.promote()
		b.expect("q", "old", "expired")
		b.put("q", "fresh")

		// It asks at its first start, and remembers at its second.
		for _, link := range []func(*testnet.Proxy){(*testnet.Proxy).Mend, (*testnet.Proxy).Cut} {
			a.Nodes[0].Kill()
			between(a, b, link)
			a.must(a.StartAll())
			a.admits(false)
			a.awaitRole(superseded)
		}
		between(a, b, (*testnet.Proxy).Mend)
		a.ok(a.pair.FollowPrimary(a.ctx, &adminv1.FollowPrimaryRequest{Discard: true, OwnAddresses: a.addresses()}))
		a.awaitCopy()
		a.takeOver(b)
		a.expect("q", "fresh")
	})
}

func TestDetachedStandbyLeavesPrimaryAlone(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		for range 2 {
			a.ok(a.pair.DetachStandby(a.ctx, &adminv1.DetachStandbyRequest{}))
		}
		b.awaitError()
		b.promote()
		time.Sleep(15 * time.Second) // several greetings
		a.expectFlags("q", "old")
		b.expectFlags("q", "old*")
	})
}

func TestSwitchoverNeedsAllDurableQueues(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		down := a.Nodes[2]
		a.declare("q", "quorum", nil)
		a.put("q", "before")
		a.declare("far", "classic", nil)
		a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "far", Node: down.Name}))
		b.follow(a)
		down.Kill()
		_, err := b.pair.SwitchOver(b.ctx, &adminv1.SwitchOverRequest{Timeout: durationpb.New(10 * time.Second)})
		b.refused("switchover", codes.Aborted, err)
		if err == nil || !strings.Contains(err.Error(), down.Name) {
			t.Fatalf("got %v, want an error that names %s", err, down.Name)
		}
		a.awaitRole(primary)
		a.put("q", "after")
		b.admits(false)
		a.must(down.Start())
		a.AwaitLinks()
		b.awaitCopy()
		b.takeOver(a)
		b.expect("q", "before", "after")
	})
}

func TestUnreachableQueueIsNamed(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		down := a.Nodes[2]
		for _, queue := range []string{"near", "far"} {
			a.declare(queue, "classic", nil)
			a.put(queue, "1")
		}
		a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "far", Node: down.Name}))
		b.follow(a)
		down.Kill()
		killed := time.Now()
		b.await("the lagging queue", func(st *adminv1.Standby) bool {
			return slices.ContainsFunc(st.GetLagging(), func(q *adminv1.LaggingQueue) bool { return q.GetName() == "far" })
		})
		a.put("near", "2")
		time.Sleep(15 * time.Second)
		b.equal("the instant has advanced", b.status().GetCompleteUntil().AsTime().After(killed), false)
		between(a, b, (*testnet.Proxy).Cut)
		b.promote()
		b.expect("near", "1", "2")
		b.expect("far", "1")
	})
}

// restored backs a site up, and restores that into a new one.
func (s *site) restored() (_ *site, _ backup.Info, warnings string) {
	s.t.Helper()
	dir := testdir.New(s.t)
	s.ok(backup.Create(s.ctx, s.admin, dir, backup.CreateOptions{Warn: func(w string) { warnings += w }}))
	saved, err := backup.Open(dir)
	s.must(err)
	s.must(saved.Verify(s.ctx, func(int, int) {}))
	to := startSite(s.t, 1)
	to.ok(saved.Restore(to.ctx, to.admin, backup.RestoreOptions{}))
	return to, saved.Info, warnings
}

func TestPromotionReusesNoOffset(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.declare("s", "stream", nil)
		a.put("s", "copied")
		b.awaitCopy()
		between(a, b, (*testnet.Proxy).Cut)
		a.put("s", "read")
		b.promote()
		b.must(b.Nodes[0].Stop())
		b.must(b.StartAll())
		b.put("s", "x", "y")

		ch := b.channel()
		b.must(ch.Qos(10, 0, false))
		resumed, err := ch.Consume("s", "", false, false, false, false, amqp.Table{"x-stream-offset": 2})
		b.must(err)
		b.equal("the first message of a reader that resumes", string((<-resumed).Body), "x")
		c, info, _ := b.restored()
		b.equal("messages in the backup", info.Messages, 1+3)
		for _, s := range []*site{b, c} {
			s.equal("stream", s.read("s"), "[0=copied 4000000001=x 4000000002=y]")
			q, err := s.channel().QueueDeclarePassive("s", true, false, false, false, nil)
			s.must(err)
			s.equal("count", q.Messages, 3)
		}
	})
}

func TestPromotionAfterRemovedNodeNamesNoInstant(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1), startSite(t, 3)
		lost := b.Nodes[2]
		for _, queue := range []string{"p", "q", "r"} { // one for each node
			withOne(nil)(a, queue, "classic")
		}
		b.follow(a)
		a.Nodes[0].Kill()
		lost.Kill()
		time.Sleep(15 * time.Second)
		b.ok(b.admin.RemoveNode(b.ctx, &adminv1.RemoveNodeRequest{Node: lost.Name, Force: true}))
		b.equal("the status has an instant", b.status().GetCompleteUntil() != nil, false)
		r, err := b.pair.PromoteStandby(b.ctx, &adminv1.PromoteStandbyRequest{Force: true})
		b.must(err)
		if r.GetStandby().GetMissingSince() != nil || !strings.Contains(strings.Join(r.GetWarnings(), ""), "removed node") {
			t.Errorf("got %v, want a warning and no instant", r)
		}
	})
}

func TestPromotionAfterRejoinNamesNoInstant(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1), startSite(t, 3)
		for _, queue := range []string{"p", "q", "r"} { // one for each node
			withOne(nil)(a, queue, "classic")
		}
		b.follow(a)
		time.Sleep(5 * time.Second) // all become voters
		a.Nodes[0].Kill()
		b.rejoinAll()
		b.equal("the status has an instant", b.status().GetCompleteUntil() != nil, false)
		b.promote()
		b.equal("the promotion has an instant", b.status().GetMissingSince() != nil, false)
	})
}

func TestBackupOfStaleStandbyHasItsAge(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		withOne(amqp.Table{"x-message-ttl": 30_000})(a, "brief", "classic")
		b.awaitCopy()
		a.Nodes[0].Kill()
		time.Sleep(40 * time.Second)
		c, info, warnings := b.restored()
		b.equal("date", info.Created, b.status().GetCompleteUntil().AsTime())
		b.equal("it warns", strings.Contains(warnings, "behind its primary"), true)
		c.expect("brief", "m")
	})
}

func TestLeaderlessStreamReusesNoOffset(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1), startSite(t, 3)
		streams := []string{"p", "q", "r"} // they spread over the nodes
		for _, name := range streams {
			withOne(amqp.Table{"x-initial-cluster-size": 1})(a, name, "stream")
		}
		b.follow(a)
		a.Nodes[0].Kill()
		down := b.Nodes[2]
		if !slices.ContainsFunc(streams, func(name string) bool { return down.Broker().Engine(b.state().Queue("/", name).ID) != nil }) {
			down = b.Nodes[1]
		}
		down.Kill()
		time.Sleep(15 * time.Second)
		b.promote()
		b.ok(b.pair.DetachStandby(b.ctx, &adminv1.DetachStandbyRequest{}))
		owes := func() bool { return len(cluster.Unskipped(b.state().Pairing())) > 0 }
		b.equal("a stream lacks its gap", owes(), true)
		b.must(down.Start())
		b.await("the late gaps", func(*adminv1.Standby) bool { return !owes() })
		for _, name := range streams {
			b.put(name, "new")
			b.equal("the new message follows a gap", strings.HasSuffix(strings.Join(b.read(name), " "), "000000001=new"), true)
		}
	})
}

func TestSecondPromotionReusesNoOffset(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		withOne(nil)(a, "s", "stream")
		b.awaitCopy()
		b.promote()
		b.put("s", "first")
		a.awaitRole(superseded)
		b.Nodes[0].Kill()
		a.promote()
		a.put("s", "second")
		a.must(a.Nodes[0].Stop())
		a.must(a.StartAll())
		c, _, _ := a.restored()
		for _, s := range []*site{a, c} {
			s.equal("stream", s.read("s"), "[0=m 8000000001=second]")
		}
	})
}
