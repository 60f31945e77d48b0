package management

import (
	"fmt"
	"strings"
	"testing"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// order adds a message to the queue "orders" of a vhost, and creates both if need be.
func (s *site) order(vhost string) {
	s.t.Helper()
	s.define(fmt.Sprintf(`{"vhosts": [{"name": %[1]q}], "queues": [{"vhost": %[1]q, "name": "orders", "durable": true}]}`, vhost))
	s.ok(s.admin.PublishMessage(s.ctx, &adminv1.PublishMessageRequest{Vhost: vhost, RoutingKey: "orders",
		Properties: &adminv1.Properties{DeliveryMode: new(uint32(2))}}))
}

// orders counts them by vhost.
func (s *site) orders() map[string]int {
	counts := map[string]int{}
	for q := range s.state().Queues() {
		if q.Name == "orders" {
			counts[q.VHost] = s.counts(q).Ready
		}
	}
	return counts
}

func TestFormerPrimaryGivesNextTenantNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1, lastingConfig), startSite(t, 1, lastingConfig)
		for _, vhost := range []string{"recreated", "deleted", "same"} {
			a.order(vhost)
			a.ok(a.admin.PurgeQueue(a.ctx, &adminv1.PurgeQueueRequest{Vhost: vhost, Name: "orders"}))
		}
		b.follow(a)
		between(a, b, (*testnet.Proxy).Cut)
		for _, vhost := range []string{"recreated", "deleted", "same", "twice"} {
			a.order(vhost)
		}
		b.promote()
		for _, vhost := range []string{"recreated", "deleted"} {
			b.ok(b.admin.DeleteVHost(b.ctx, &adminv1.DeleteVHostRequest{Name: vhost}))
		}
		b.order("recreated")
		b.order("twice")
		between(a, b, (*testnet.Proxy).Mend)
		a.awaitRole(superseded)
		r, err := a.pair.RescueMessages(a.ctx, &adminv1.RescueMessagesRequest{})
		a.must(err)
		a.equal("the rescue names the detour", strings.Contains(r.String(), "twice.rescued-1"), true)
		a.must(a.tryFollow(""))
		rescued := b.state().VHostIdentity("twice.rescued-1")
		a.takeOver(b)
		b.awaitCopy()
		b.equal("the new standby keeps its vhost", b.state().HasVHost(rescued), true)
		a.equal("orders", a.orders(), "map[recreated:1 same:1 twice:1 twice.rescued-1:1]")
		a.equal("the next tenant's undo", a.undoable("recreated"), "[]")
		a.equal("the same tenant has its undo", len(a.undoable("same")) > 0, true)
	})
}

// After a rollback, the next tenant's vhost has the same name and the same ID.
func TestHandBackGivesNextTenantNothing(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		older := a.snapshot(a.Nodes[0])
		a.order("shop")
		a.order("shop")
		b.awaitCopy()
		a.startFrom(a.Nodes[0], older)
		a.order("shop")
		b.handBack(2)
		b.takeOver(a)
		b.equal("orders", b.orders(), "map[shop:1 shop.rescued-1:2]")
	})
}

func TestRevivedTenantGetsNothingOfTheNext(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1, lastingConfig), startSite(t, 1, lastingConfig)
		a.order("shop")
		b.follow(a)
		older := a.snapshot(a.Nodes[0])
		a.ok(a.admin.DeleteVHost(a.ctx, &adminv1.DeleteVHostRequest{Name: "shop"}))
		a.order("shop")
		b.awaitCopy()
		a.ok(a.admin.DeleteQueue(a.ctx, &adminv1.DeleteQueueRequest{Vhost: "shop", Name: "orders"}))
		b.await("the deleted queue in undo", func(*adminv1.Standby) bool { return len(b.undoable("shop")) == 1 })
		a.startFrom(a.Nodes[0], older)
		b.handBack(0)
		b.equal("the first tenant's undo", b.undoable("shop"), "[]")
	})
}

func TestRescueAfterDetach(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		between(a, b, (*testnet.Proxy).Cut)
		a.put("q", "stranded")
		b.promote()
		b.ok(b.pair.DetachStandby(b.ctx, &adminv1.DetachStandbyRequest{}))
		between(a, b, (*testnet.Proxy).Mend)
		a.awaitRole(superseded)
		a.rescue()
		b.expect("q", "old", "stranded")
	})
}
