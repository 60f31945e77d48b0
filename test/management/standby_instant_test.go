package management

import (
	"fmt"
	"testing"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testnet"
)

// awaitReplaced waits until the standby has deleted a copy, and only one queue lags.
func (s *site) awaitReplaced(id uint64) {
	s.t.Helper()
	s.await("the deletion of the copy", func(st *adminv1.Standby) bool { return s.state().Deleted(id) && st.GetLaggingCount() == 1 })
}

// A message moves out of a queue, which is then declared again, and into one that the standby cannot read.
func TestInstantCoversNoReplacedCopy(t *testing.T) {
	for _, target := range []string{"left", "other"} {
		t.Run(target, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := startSource(t, 3), startSite(t, 1)
				names := []string{"left", "other"}
				for _, name := range names {
					a.declare(name, "classic", nil)
					a.put(name, "order")
				}
				b.follow(a)
				former := b.state().AnyQueue("/", "left").ID
				between(a, b, (*testnet.Proxy).Cut)
				for _, name := range names {
					a.expect(name, "order")
					a.ok(a.channel().QueueDelete(name, false, false, false))
					a.declare(name, "classic", nil)
					node := a.Nodes[0]
					if name == target {
						node = a.Nodes[2]
					}
					a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: name, Node: node.Name}))
				}
				a.put(target, "order")
				a.Nodes[2].Kill()
				between(a, b, (*testnet.Proxy).Mend)
				b.awaitReplaced(former)
				b.equal("an instant is named", b.status().GetCompleteUntil() != nil, false)

				a.must(a.StartAll())
				b.takeOver(a)
				b.expect(target, "order")
			})
		})
	}
}

func TestInstantCoversNoFormerTenant(t *testing.T) {
	for _, empty := range []bool{false, true} {
		t.Run(fmt.Sprint("empty=", empty), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := startSource(t, 3), startSite(t, 1)
				a.declare("target", "classic", nil)
				a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "target", Node: a.Nodes[2].Name}))
				a.order("shop")
				if empty {
					a.ok(a.admin.PurgeQueue(a.ctx, &adminv1.PurgeQueueRequest{Vhost: "shop", Name: "orders"}))
				}
				b.follow(a)
				former := b.state().AnyQueue("shop", "orders").ID
				between(a, b, (*testnet.Proxy).Cut)
				a.put("target", "order")
				a.ok(a.admin.DeleteVHost(a.ctx, &adminv1.DeleteVHostRequest{Name: "shop"}))
				a.define(`{"vhosts": [{"name": "shop"}]}`)
				a.Nodes[2].Kill()
				between(a, b, (*testnet.Proxy).Mend)
				b.awaitReplaced(former)
				b.equal("an instant is named", b.status().GetCompleteUntil() != nil, empty)

				a.must(a.StartAll())
				b.awaitCopy()
			})
		})
	}
}
