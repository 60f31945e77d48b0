package management

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// announce stores the notice of a loss, and does nothing to the queue.
func (s *site) announce(kind meta.NoticeKind, name string) {
	s.t.Helper()
	s.must(s.Nodes[0].Broker().Cluster().NotifyStandby(s.ctx, kind, s.state().AnyQueue("/", name)))
}

// loseAndRedeclare replaces a queue by an empty one, as after the removal of its node.
func (s *site) loseAndRedeclare(name string) {
	s.t.Helper()
	s.announce(meta.QueueLost, name)
	s.ok(s.channel().QueueDelete(name, false, false, false))
	s.declare(name, "classic", nil)
}

func TestHandedBackCopyWaitsForItsSuccessor(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		a.declare("c", "classic", nil)
		a.declare("other", "classic", nil)
		a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "other", Node: a.Nodes[1].Name}))
		a.put("c", "lost")
		b.follow(a)
		a.loseAndRedeclare("c")
		a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "c", Node: a.Nodes[2].Name}))
		b.awaitKept(1)
		b.awaitCopy()
		kept := b.state().AnyQueue("/", "c").ID

		// The other queue lags, and so holds the copy until the successor is out of reach.
		a.must(a.Nodes[1].Stop())
		time.Sleep(20 * time.Second)
		b.ok(b.pair.HandBack(b.ctx, &adminv1.HandBackRequest{}))
		between(a, b, (*testnet.Proxy).Cut)
		a.must(a.StartAll())
		a.must(a.Nodes[2].Stop())
		between(a, b, (*testnet.Proxy).Mend)
		b.await("only the successor to lag", func(st *adminv1.Standby) bool { return st.GetError() == "" && len(st.GetLagging()) == 1 })
		time.Sleep(20 * time.Second) // further rounds
		b.equal("the last copy is deleted", b.state().Deleted(kept), false)

		a.must(a.StartAll())
		b.awaitCopy()
		b.equal("the copy is replaced", b.state().Deleted(kept), true)
		b.await("the former copy in undo", func(*adminv1.Standby) bool { return len(b.undoable("/")) == 1 })
	})
}

func TestCopyWithHolesGoesToUndo(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.put("q", "second")
		older := a.snapshot(a.Nodes[0])
		a.must(a.get("q").Ack(false))
		b.await("the acknowledgement", func(*adminv1.Standby) bool { return b.counts(b.state().AnyQueue("/", "q")).Ready == 1 })
		a.startFrom(a.Nodes[0], older)
		b.awaitCopy()
		b.await("the former copy in undo", func(*adminv1.Standby) bool { return len(b.undoable("/")) == 1 })
		b.equal("kept queues", b.status().GetKept(), "[]")
	})
}

func TestErasedSuccessorLeavesTheKeptCopy(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.loseAndRedeclare("q")
		b.awaitKept(1)
		b.awaitCopy()
		a.announce(meta.MessagesLost, "q")
		b.awaitCopy()
		a.ok(a.admin.DeleteQueue(a.ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: "q", Forever: true}))
		b.awaitCopy()
		b.handBack(1)
		a.expect("q", "old")
	})
}

func TestFailedHandBackListsWhatItRestored(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.declare("c", "classic", amqp.Table{"x-max-length": 1})
		older := a.snapshot(a.Nodes[0])
		a.putUser("revived", password, "management")
		for i := range 102 {
			a.must(a.channel().QueueBind("c", fmt.Sprint(i), "amq.direct", false, nil))
		}
		a.put("c", "lost")
		b.awaitCopy()
		a.startFrom(a.Nodes[0], older)
		b.awaitKept(1)
		a.put("c", "new")
		lists := func(outcome any) bool {
			text := fmt.Sprint(outcome)
			return strings.Contains(text, "user 'revived'") && strings.Contains(text, "and 3 more")
		}
		b.equal("the error lists them", lists(errorOf(b.pair.HandBack(b.ctx, &adminv1.HandBackRequest{}))), true)
		a.expect("c", "new")
		for _, first := range []bool{true, false} {
			r, err := b.pair.HandBack(b.ctx, &adminv1.HandBackRequest{})
			b.must(err)
			b.equal("the answer lists them", lists(r.GetRestored()), first)
		}
	})
}

func TestSnapshotWithoutMarkKeepsTenantsApart(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		between(a, b, (*testnet.Proxy).Cut)
		settle()
		a.ok(a.Nodes[0].Broker().Meta().Propose(a.ctx, meta.PairNotes[any]("mark").Delete("last")))
		older := a.snapshot(a.Nodes[0])
		between(a, b, (*testnet.Proxy).Mend)
		a.order("shop")
		a.order("shop")
		a.put("q", "lost")
		b.awaitCopy()
		between(a, b, (*testnet.Proxy).Cut)
		a.startFrom(a.Nodes[0], older)
		a.order("shop")
		between(a, b, (*testnet.Proxy).Mend)
		b.awaitKept(3)
		b.handBack(3)
		b.takeOver(a)
		b.equal("orders", b.orders(), "map[shop:1 shop.rescued-1:2]")
		b.expect("q", "old", "lost")
	})
}

func TestOnlyADiscardedCopySkipsUndo(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.declare("returned", "classic", nil)
		a.put("returned", "lost")
		b.awaitCopy()
		for _, name := range []string{"q", "returned"} {
			kept := b.state().AnyQueue("/", name).ID
			a.loseAndRedeclare(name)
			b.awaitKept(1)
			b.ok(b.pair.HandBack(b.ctx, &adminv1.HandBackRequest{Discard: name == "q"}))
			b.await("a new copy", func(*adminv1.Standby) bool {
				c := b.state().AnyQueue("/", name)
				return c != nil && c.ID != kept
			})
		}
		b.await("one copy in undo", func(*adminv1.Standby) bool { return fmt.Sprint(b.undoable("/")) == "[returned]" })
	})
}
