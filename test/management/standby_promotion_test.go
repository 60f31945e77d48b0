package management

import (
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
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
		a.equal("stream", a.read("stream"), "[0=copied 1=fresh 2=stranded]")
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

func TestSwitchoverNeedsAllNodes(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		down := a.Nodes[2]
		a.declare("q", "quorum", nil)
		a.put("q", "before")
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
