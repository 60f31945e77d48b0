package management

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/undo"
	"github.com/brokerd/brokerd/node/config"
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

// shelved waits until all deleted copies with a name have reached undo, and counts their messages.
func (s *site) shelved(name string) (n uint64) {
	s.t.Helper()
	bin := undo.Name{VHost: s.state().VHostIdentity("/"), Queue: name}
	s.await("the end of the shelves", func(*adminv1.Standby) bool { return len(bin.Shelves(s.state())) == 0 })
	r, err := s.admin.ListKept(s.ctx, &adminv1.ListKeptRequest{Vhost: "/"})
	s.must(err)
	for _, k := range r.GetKept() {
		if k.GetQueue() == name {
			n += k.GetMessages()
		}
	}
	return n
}

func TestReturnedAndDiscardedCopiesSkipUndo(t *testing.T) {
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
			b.equal(name+" in undo", b.shelved(name), 0)
		}
	})
}

// revertStore restarts the first node with the store of a snapshot. Its cluster does not notice that.
func (s *site) revertStore(snapshot string) {
	s.t.Helper()
	s.must(s.Nodes[0].Stop())
	dir := filepath.Join(s.Nodes[0].Config.DataDir, "messages")
	s.must(os.RemoveAll(dir))
	s.must(os.Rename(filepath.Join(snapshot, "messages"), dir))
	s.restart()
}

// pairWithHoles returns a primary whose queue "c" has "consumed" again, has common, and lacks "lost".
// The standby keeps its copy apart.
func pairWithHoles(t *testing.T, autoDelete bool, common ...string) (a, b *site) {
	a, b = startSource(t, 1), startSite(t, 1)
	a.ok(a.channel().QueueDeclare("c", true, autoDelete, false, false, nil))
	a.put("c", "consumed")
	a.put("c", common...)
	b.follow(a)
	older := a.snapshot(a.Nodes[0])
	a.must(a.get("c").Ack(false))
	b.await("the acknowledgement", func(*adminv1.Standby) bool { return int(b.counts(b.state().AnyQueue("/", "c")).Ready) == len(common) })
	a.put("c", "lost")
	b.awaitCopy()
	a.revertStore(older)
	b.awaitKept(1)
	b.await("the barred queue", func(st *adminv1.Standby) bool { return strings.Contains(fmt.Sprint(st.GetLagging()), "hand-back") })
	return a, b
}

func TestCopyWithHolesKeepsWhatItsSourceLacks(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for autoDelete, shelved := range map[bool]int{false: 2, true: 0} {
		t.Run(fmt.Sprint("auto-delete ", autoDelete), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := pairWithHoles(t, autoDelete, "common1", "common2")
				b.handBack(1)
				b.equal("messages in undo", b.shelved("c"), shelved)
				a.expect("c", "consumed", "common1", "common2", "lost")
			})
		})
	}
}

// damage restarts the first node with wrong bytes in each stored copy of a large message.
func (s *site) damage(body string) {
	s.t.Helper()
	s.must(s.Nodes[0].Stop())
	dir := filepath.Join(s.Nodes[0].Config.DataDir, "messages", "values")
	entries, err := os.ReadDir(dir)
	s.must(err)
	piece, found := []byte(body[:32]), false
	for _, entry := range entries {
		file := filepath.Join(dir, entry.Name())
		data, err := os.ReadFile(file)
		s.must(err)
		if bytes.Contains(data, piece) {
			found = true
			s.must(os.WriteFile(file, bytes.ReplaceAll(data, piece, make([]byte, len(piece))), 0o600))
		}
	}
	s.equal("the message is in a value log", found, true)
	s.restart()
}

func TestDamageAfterTheComparisonIsHandedBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		damaged := noise(0, 256<<10)
		a, b := pairWithHoles(t, true, damaged, "sound")
		a.damage(damaged)
		a.expect("c", "consumed", "sound")
		b.handBack(2)
		a.expect("c", damaged, "lost")
	})
}

func TestUnsyncedWritesAreHandedBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1, func(c *config.Config) { c.Store.Sync = config.SyncOS }), startSite(t, 1)
		a.declare("c", "classic", nil)
		a.put("c", "synced")
		b.follow(a)
		synced := a.snapshot(a.Nodes[0])
		a.put("c", "lost")
		b.awaitCopy()
		a.revertStore(synced)
		b.awaitKept(1)
		b.handBack(1)
		a.expect("c", "synced", "lost")
	})
}
