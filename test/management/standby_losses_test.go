package management

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/admin/check"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var allTypes = []string{"classic", "quorum", "stream"}

// snapshot copies the disk of a running node. Nothing writes while fake time stands still.
func (s *site) snapshot(n *testcluster.Node) (dir string) {
	s.t.Helper()
	time.Sleep(3 * time.Second)
	synctest.Wait()
	dir, err := n.CopyData()
	s.must(err)
	return dir
}

// startFrom restarts a node from another directory, and returns the former one.
func (s *site) startFrom(n *testcluster.Node, dir string) (former string) {
	s.t.Helper()
	s.must(n.Stop())
	former, n.Config.DataDir = n.Config.DataDir, dir
	s.must(s.StartAll())
	s.reconnect()
	return former
}

func (s *site) awaitKept(messages uint64) {
	s.t.Helper()
	s.await(fmt.Sprint(messages, " kept messages"), func(st *adminv1.Standby) bool { return st.GetKeptMessages() == messages })
}

// handBack checks the count, that a repetition finds nothing, and that the copy becomes complete.
func (s *site) handBack(messages uint64) {
	s.t.Helper()
	for _, want := range []uint64{messages, 0} {
		r, err := s.pair.HandBack(s.ctx, &adminv1.HandBackRequest{})
		s.must(err)
		s.must(check.Err(r.GetCheck()))
		s.equal("messages handed back", r.GetMessages(), want)
	}
	s.awaitCopy()
	s.equal("kept queues", s.status().GetKept(), "[]")
}

// rolledBackPair returns a primary that has lost "lost" in a queue of each type, and no definition.
func rolledBackPair(t *testing.T) (a, b *site, later string) {
	a, b = startPair(t)
	for _, kind := range allTypes {
		a.declare(kind, kind, nil)
		a.put(kind, "early")
	}
	a.publishMQTT("r/early", "early", true)
	older := a.snapshot(a.Nodes[0])
	for _, kind := range allTypes {
		a.put(kind, "lost")
	}
	a.publishMQTT("r/lost", "lost", true)
	b.awaitCopy()
	later = a.startFrom(a.Nodes[0], older)
	b.awaitKept(4)
	return a, b, later
}

func TestSnapshotOfPrimaryIsHandedBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b, _ := rolledBackPair(t)
		a.awaitKept(4)
		a.equal("the primary knows", a.status().GetPrimaryWentBack(), true)
		b.refused("a switchover", codes.FailedPrecondition, b.trySwitchover())
		a.refused("hand-back on the primary", codes.FailedPrecondition, errorOf(a.pair.HandBack(a.ctx, &adminv1.HandBackRequest{})))
		a.expect("classic", "early")
		for _, kind := range allTypes {
			a.put(kind, "new")
		}
		b.stopAndStart()
		b.handBack(4)
		b.takeOver(a)
		b.expect("q", "old")
		b.expect("classic", "new", "lost")
		b.expect("quorum", "early", "new", "lost")
		b.equal("stream", b.read("stream"), "[0=early 1=new 2=lost]")
		b.equal("retained", b.retained("r/#"), "[early lost]")
	})
}

func TestEmptyCopyRunsAfterHandBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.declare("empty", "quorum", nil)
		b.awaitCopy()
		older := a.snapshot(a.Nodes[0])
		a.put("q", "lost")
		b.awaitCopy()
		kept := b.queue("empty").GetId()
		a.startFrom(a.Nodes[0], older)
		b.awaitKept(1)
		b.handBack(1)
		b.await("a new copy that runs", func(*adminv1.Standby) bool {
			r, _ := b.admin.GetQueue(b.ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: "empty"}) // it is briefly missing
			return r.GetQueue().GetId() != kept && r.GetQueue().GetState() == adminv1.QueueState_QUEUE_STATE_RUNNING
		})
	})
}

func TestStandbyThatStartsWithLessNamesNoInstant(t *testing.T) {
	testwait.Long(t)
	for name, lose := range map[string]func(b *site, older string){
		"snapshot": func(b *site, older string) { b.startFrom(b.Nodes[0], older) },
		"no store": func(b *site, _ string) {
			b.must(b.Nodes[0].Stop())
			b.must(os.RemoveAll(filepath.Join(b.Nodes[0].Config.DataDir, "messages")))
			b.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := startSource(t, 1), startSite(t, 3)
				queues := []string{"p", "q", "r"} // one for each node
				for _, queue := range queues {
					a.declare(queue, "classic", nil)
				}
				b.follow(a)
				time.Sleep(5 * time.Second) // all become voters
				older := b.snapshot(b.Nodes[0])
				for _, queue := range queues {
					a.put(queue, "lost")
				}
				b.awaitCopy()
				a.Nodes[0].Kill()
				b.startFrom(b.Nodes[0], b.Nodes[0].Config.DataDir)
				b.equal("a plain restart leaves the instant", b.status().GetCompleteUntil() != nil, true)
				lose(b, older)
				b.equal("the status has an instant", b.status().GetCompleteUntil() != nil, false)
				b.promote()
				b.equal("the promotion has an instant", b.status().GetMissingSince() != nil, false)
			})
		})
	}
}

func TestOtherEndsOfARollback(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for name, end := range map[string]func(a, b *site, later string) (want []string){
		"promotion": func(a, b *site, _ string) []string {
			a.put("quorum", "new")
			b.promote()
			a.awaitRole(superseded)
			a.rescue()
			return []string{"early", "lost", "new"}
		},
		"discard": func(a, b *site, _ string) []string {
			b.ok(b.pair.HandBack(b.ctx, &adminv1.HandBackRequest{Discard: true}))
			b.takeOver(a)
			return []string{"early"}
		},
		"the later disk": func(a, b *site, later string) []string {
			a.startFrom(a.Nodes[0], later)
			b.awaitCopy()
			b.awaitKept(0)
			b.takeOver(a)
			return []string{"early", "lost"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b, later := rolledBackPair(t)
				b.expect("quorum", end(a, b, later)...)
			})
		})
	}
}

func TestLostStoreIsKeptWhileCopyingGoesOn(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.declare("c", "classic", amqp.Table{"x-max-length": 2})
		a.put("c", "lost1", "lost2")
		b.awaitCopy()
		between(a, b, (*testnet.Proxy).Cut)
		a.must(a.Nodes[0].Stop())
		a.must(os.RemoveAll(filepath.Join(a.Nodes[0].Config.DataDir, "messages")))
		a.restart()
		a.put("c", "new")
		a.stopAndStart() // this run finds nothing amiss
		between(a, b, (*testnet.Proxy).Mend)
		b.awaitCopy()
		b.awaitKept(2)
		b.refused("hand-back into a full queue", codes.Aborted, errorOf(b.pair.HandBack(b.ctx, &adminv1.HandBackRequest{})))
		b.mentions(b.trySwitchover(), "see --discard in brokerctl standby hand-back --help")
		b.mentions(b.trySwitchover(), "queue 'c' in vhost '/': it is full on the primary")
		a.expect("c", "new", "lost1")
		b.takeOver(a) // it hands back the rest
		b.expect("c", "lost2")
	})
}

// pairWithLostStore returns a primary that has lost "lost1" and "lost2" in the queue "c".
func pairWithLostStore(t *testing.T, nodes int) (a, b *site) {
	a, b = startSource(t, nodes), startSite(t, 1)
	a.declare("q", "quorum", nil)
	a.put("q", "old")
	b.follow(a)
	a.declare("c", "classic", nil)
	a.put("c", "lost1", "lost2")
	b.awaitCopy()
	a.must(a.Nodes[0].Stop())
	a.must(os.RemoveAll(filepath.Join(a.Nodes[0].Config.DataDir, "messages")))
	a.restart()
	b.awaitKept(2)
	return a, b
}

// Some of the timeouts end while the messages of the switchover's hand-back are on their way.
func TestSwitchoverThatTimesOutHandsBackOnce(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		const delay = 200 * time.Millisecond
		a, b := pairWithLostStore(t, 1)
		between(a, b, func(p *testnet.Proxy) { p.Delay(delay) })
		for timeout := delay; b.status().GetKeptMessages() > 0 && timeout < time.Minute; timeout += delay / 2 {
			b.refused("a switchover in "+timeout.String(), codes.Aborted,
				errorOf(b.pair.SwitchOver(b.ctx, &adminv1.SwitchOverRequest{Timeout: durationpb.New(timeout)})))
		}
		b.takeOver(a)
		b.expect("c", "lost1", "lost2")
	})
}

// awaitSentRound waits until messages of a hand-back set out.
func (s *site) awaitSentRound() {
	testwait.Within(s.t, time.Minute, "no messages are on their way", func() bool {
		return strings.Contains(string(s.Nodes[0].Node().Broker().State().Pairing().Progress), "Unanswered")
	})
}

// The link breaks between the arrival of the messages and that of their receipt. The standby then tries
// another node of the primary at once.
func TestHandBackReportsARoundThatItSendsAgain(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		const delay = 200 * time.Millisecond
		a, b := pairWithLostStore(t, 3)
		between(a, b, func(p *testnet.Proxy) { p.Delay(delay); p.Drop() })
		handed := make(chan *adminv1.HandBackResponse, 1)
		go func() {
			r, _ := b.pair.HandBack(b.ctx, &adminv1.HandBackRequest{})
			handed <- r
		}()
		b.awaitSentRound()
		time.Sleep(delay * 3 / 2)
		between(a, b, (*testnet.Proxy).Drop)
		failures := (<-handed).GetCheck().GetFailures()
		a.expect("c", "lost1", "lost2", "lost1", "lost2")
		b.equal("the check tells of duplicates", strings.Contains(strings.Join(failures, ""), "messages twice"), true)
	})
}

func TestStandbyStopsDuringASilentHandBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := pairWithLostStore(t, 1)
		between(a, b, func(p *testnet.Proxy) { p.Delay(200 * time.Millisecond); p.Drop() })
		handed := make(chan error, 1)
		go func() { handed <- errorOf(b.pair.HandBack(b.ctx, &adminv1.HandBackRequest{})) }()
		b.awaitSentRound()
		between(a, b, (*testnet.Proxy).Stall)
		began := time.Now()
		b.must(b.Nodes[0].Stop())
		b.equal("the stop waits for the primary", time.Since(began) > 5*time.Second, false)
		between(a, b, (*testnet.Proxy).Resume)
		b.equal("the hand-back fails", <-handed != nil, true)
	})
}

func TestRemovedNodeIsHandedBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 3)
		b.follow(a)
		lost := a.Nodes[0]
		a.declare("stream", "stream", amqp.Table{"x-initial-cluster-size": 1})
		a.put("stream", "lost")
		a.declare("redeclared", "classic", nil)
		a.put("redeclared", "lost")
		a.must(a.channel().ExchangeDeclare("later", "x-delayed-message", true, false, false, false,
			amqp.Table{"x-delayed-type": "fanout", "x-queue-type": "classic"})) // a replicated store would outlast the node
		a.bind("later")
		a.publish("later", "", "due", amqp.Publishing{Headers: amqp.Table{"x-delay": 20_000}})
		a.device("device", func(c *testmqtt.Client) { a.must(c.Subscribe(1, "t")) })
		a.ok(a.admin.ConvertQueue(a.ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: "mqtt-subscription-deviceqos1", Type: "classic"}))
		a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "mqtt-subscription-deviceqos1", Node: lost.Name}))
		a.publishMQTT("t", "lost", false)
		b.awaitCopy()

		lost.Kill()
		a.Nodes[0], a.Nodes[2], a.ch = a.Nodes[2], lost, nil
		a.reconnect()
		time.Sleep(20 * time.Second)
		a.ok(a.admin.RemoveNode(a.ctx, &adminv1.RemoveNodeRequest{Node: lost.Name, Force: true}))
		b.awaitCopy()
		b.awaitKept(4)
		a.declare("redeclared", "quorum", nil)
		a.put("redeclared", "new")
		b.await("the barred queue", func(st *adminv1.Standby) bool { return strings.Contains(fmt.Sprint(st.GetLagging()), "hand-back") })
		b.handBack(4)

		a.expect("later", "due")
		a.equal("stream", a.read("stream"), "[0=lost]")
		a.publishMQTT("t", "new", false)
		a.device("device", func(c *testmqtt.Client) { a.equal("session", a.received(c), "[lost new]") })
		b.takeOver(a)
		b.expect("redeclared", "new", "lost")
	})
}

func TestSnapshotOfOneNodeIsHandedBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		b.follow(a)
		a.declare("c", "classic", nil)
		a.put("c", "early")
		older := a.snapshot(a.Nodes[0])
		a.put("c", "lost")
		b.awaitCopy()
		a.stopAndStart() // the other nodes know of this run
		between(a, b, (*testnet.Proxy).Cut)
		a.startFrom(a.Nodes[0], older)
		a.stopAndStart()
		between(a, b, (*testnet.Proxy).Mend)
		b.awaitKept(1)
		b.handBack(1)
		a.expect("c", "early", "lost")
	})
}

// undoable returns the queues of a vhost for which undo has messages.
func (s *site) undoable(vhost string) (names []string) {
	s.t.Helper()
	r, err := s.admin.ListKept(s.ctx, &adminv1.ListKeptRequest{Vhost: vhost})
	s.must(err)
	for _, k := range r.GetKept() {
		if k.GetMessages() > 0 {
			names = append(names, k.GetQueue())
		}
	}
	return names
}

func TestErasureReachesTheStandby(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.define(`{"policies": [{"vhost": "/", "name": "undo", "pattern": "^u-", "apply-to": "queues", "definition": {"undo": "1D"}}]}`)
		remove := func(name string) {
			a.ok(a.admin.DeleteQueue(a.ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: name, Forever: name == "u-forever"}))
		}
		names := []string{"u-early", "u-late", "u-forever", "u-kept", "plain"}
		for _, name := range names {
			a.declare(name, "classic", nil)
			a.put(name, "secret")
		}
		b.awaitCopy()
		remove(names[0])
		b.await("the deleted queue in undo", func(*adminv1.Standby) bool { return len(b.undoable("/")) == 1 })
		between(a, b, (*testnet.Proxy).Cut)
		for _, name := range names[1:] {
			remove(name)
		}
		for _, name := range names[:2] {
			a.ok(a.admin.EraseKept(a.ctx, &adminv1.EraseKeptRequest{Vhost: "/", Name: name}))
		}
		between(a, b, (*testnet.Proxy).Mend)
		b.takeOver(a)
		a.awaitCopy()
		b.equal("in undo", b.undoable("/"), "[u-kept]")
	})
}

func TestRedeclaredQueueCostsNoOther(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		for _, name := range []string{"new", "packed", "empty", "filled"} {
			a.declare(name, "classic", nil)
		}
		a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "packed", Node: a.Nodes[2].Name}))
		a.put("new", "order1")
		a.put("filled", "order2")
		b.follow(a)
		between(a, b, (*testnet.Proxy).Cut)
		a.expect("new", "order1")
		a.expect("filled", "order2")
		a.put("packed", "order1", "order2")
		for _, name := range []string{"empty", "filled"} {
			a.ok(a.channel().QueueDelete(name, false, false, false))
			a.declare(name, "classic", nil)
			a.put(name, "later")
		}
		a.Nodes[2].Kill()
		between(a, b, (*testnet.Proxy).Mend)
		b.await("the redeclared queue", func(*adminv1.Standby) bool {
			r, _ := b.admin.GetQueue(b.ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: "empty"})
			return r.GetQueue().GetMessagesReady() == 1
		})
		time.Sleep(5 * time.Second) // further rounds
		between(a, b, (*testnet.Proxy).Cut)
		b.promote()
		b.equal("an instant is named", b.status().GetMissingSince() != nil, true)
		b.expect("new", "order1")
		b.expect("filled", "order2")
	})
}
