package management

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (s *site) tryRescue() error {
	return errorOf(s.pair.RescueMessages(s.ctx, &adminv1.RescueMessagesRequest{}))
}

func TestDetachedCopyReturnsItsMessages(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for name, forgets := range map[string]bool{"promoted": false, "promoted and detached": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := startPair(t)
				withOne(nil)(a, "s", "stream")
				withOne(nil)(a, "again", "classic")
				b.awaitCopy()
				a.ok(a.pair.DetachStandby(a.ctx, &adminv1.DetachStandbyRequest{}))
				b.promote()
				b.equal("it knows that both serve", b.status().GetBesidePrimary(), true)
				b.ok(b.channel().QueueDelete("again", false, false, false))
				b.declare("again", "classic", nil)
				for _, queue := range []string{"q", "s", "again"} {
					a.put(queue, "east")
					b.put(queue, "west")
				}
				if forgets {
					b.ok(b.pair.DetachStandby(b.ctx, &adminv1.DetachStandbyRequest{}))
				}
				b.refused("follow before a rescue", codes.FailedPrecondition, b.tryFollow(a.url()))
				between(a, b, (*testnet.Proxy).Cut)
				b.refused("a rescue without the primary", codes.Unavailable, b.tryRescue())
				b.admits(true)
				between(a, b, (*testnet.Proxy).Mend)
				for range 2 {
					b.must(b.tryRescue())
				}
				b.admits(false)
				b.follow(a)
				b.takeOver(a)
				b.expect("q", "old", "east", "west")
				b.expect("again", "m", "east", "west")
				b.equal("stream", b.read("s"), "[0=m 1=east 2=west]")
			})
		})
	}
}

func TestCopyThatMissesThePromotion(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for name, returns := range map[string]bool{"returns": true, "is removed": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := startSource(t, 1), startSite(t, 3)
				var all []string
				for _, kind := range allTypes {
					for i := range 3 { // one for each node
						all = append(all, fmt.Sprint(kind, i))
						withOne(oneReplica(kind))(a, all[len(all)-1], kind)
					}
				}
				b.follow(a)
				time.Sleep(5 * time.Second) // all become voters
				between(a, b, (*testnet.Proxy).Cut)
				for _, queue := range all {
					a.put(queue, "stranded")
				}
				down := b.Nodes[2]
				down.Kill()
				time.Sleep(15 * time.Second)
				b.promote()
				time.Sleep(40 * time.Second)
				between(a, b, (*testnet.Proxy).Mend)
				a.awaitRole(superseded)
				a.refused("a rescue while copies are silent", codes.Aborted, a.tryRescue())
				if returns {
					b.must(down.Start())
				} else {
					b.ok(b.admin.RemoveNode(b.ctx, &adminv1.RemoveNodeRequest{Node: down.Name, Force: true}))
				}
				a.must(a.tryRescue())
				for _, queue := range all {
					if strings.HasPrefix(queue, "stream") {
						b.equal(queue, len(b.read(queue)), 2)
					} else {
						b.expectFlags(queue, "m*", "stranded*")
					}
				}
			})
		})
	}
}

func oneReplica(kind string) amqp.Table {
	return map[string]amqp.Table{"quorum": {"x-quorum-initial-group-size": 1}, "stream": {"x-initial-cluster-size": 1}}[kind]
}

func TestRescuesTakeTurnsAndKeepDeadlines(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		a.declare("q", "quorum", nil)
		b.follow(a)
		between(a, b, (*testnet.Proxy).Cut)
		a.put("q", "stranded")
		b.promote()
		b.define(briefTTLPolicy)
		between(a, b, (*testnet.Proxy).Mend)
		a.awaitRole(superseded)
		var all sync.WaitGroup
		for _, n := range a.Nodes {
			client := adminv1.NewStandbyServiceClient(n.Admin())
			all.Go(func() { a.equal(n.Name, errorOf(client.RescueMessages(a.ctx, &adminv1.RescueMessagesRequest{})), nil) })
		}
		all.Wait()
		time.Sleep(2 * time.Second)
		b.expect("q", "stranded")
	})
}

func TestKeptQueuesTakeMessagesUntilTheHandBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		a.must(a.channel().ExchangeDeclare("x", "fanout", true, true, false, false, nil))
		for _, kind := range allTypes {
			a.declare(kind, kind, oneReplica(kind))
			a.must(a.channel().QueueBind(kind, "", "x", false, nil))
		}
		a.publish("x", "", "lost", amqp.Publishing{})
		b.follow(a)
		time.Sleep(5 * time.Second) // all become voters
		lost := a.Nodes[0]
		lost.Kill()
		a.Nodes[0], a.Nodes[2], a.ch = a.Nodes[2], lost, nil
		a.reconnect()
		time.Sleep(20 * time.Second)
		r, err := a.admin.RemoveNode(a.ctx, &adminv1.RemoveNodeRequest{Node: lost.Name, Force: true, KeepQueues: true})
		a.must(err)
		a.equal("it names the next step", strings.Contains(fmt.Sprint(r.GetAdvice()), "hand-back"), true)
		a.publish("x", "", "between", amqp.Publishing{})
		b.awaitKept(3)
		b.handBack(3)
		b.takeOver(a)
		for _, kind := range queueTypes {
			b.expect(kind, "between", "lost")
		}
		b.equal("stream", b.read("stream"), "[0=between 1=lost]")
	})
}
