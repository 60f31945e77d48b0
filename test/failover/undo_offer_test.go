package failover

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/undo"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// loss waits for a loss of v whose offer has a number of messages, and a note with a text or else none.
func (v *victim) loss(reason string, messages uint64, note string) (found *adminv1.LostMessages) {
	v.t.Helper()
	v.soon("found", func() string {
		list := must(v.n.Admin().ListLosses(v.t.Context(), &adminv1.ListLossesRequest{})).GetLosses()
		for _, found = range list {
			noted := strings.Contains(found.RestoreNote, note) && (note != "" || found.RestoreNote == "")
			if found.Name == v.name && found.Reason == reason && found.Restore.GetMessages() == messages && noted {
				return "found"
			}
		}
		return fmt.Sprint(list)
	})
	return found
}

func TestALossOffersItsRestore(t *testing.T) {
	testwait.Long(t)
	withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		v.n = c.Nodes[1]
		v.settle(2, adminv1.AckMode_ACK_MODE_REJECT)
		v.purge()
		offer := v.loss("purged", 4, "").Restore
		rejected := v.loss("rejected", 2, "").Restore
		findings := must(v.n.Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"lost_messages"}})).GetFindings()
		if len(findings) != 1 || !strings.HasSuffix(findings[0].Remedy, rejected.Command) {
			t.Errorf("the doctor says %v, want %q", findings, rejected.Command)
		}

		time.Sleep(2 * time.Minute)
		v.publish(6, 8)
		v.purge()
		must(v.restore(offer.Request))
		v.expect(2, 3, 4, 5)
		v.loss("purged", 0, "brought them back")
		v.loss("purged", 2, "")
		v.soon("2", func() string {
			return fmt.Sprint(len(must(v.n.Admin().ListKept(t.Context(), &adminv1.ListKeptRequest{})).Kept))
		})

		bare := newVictim(t, c, c.Nodes[0], "bare", "classic", 1)
		bare.policy(`{"undo": "off"}`)
		bare.purge()
		bare.loss("purged", 0, "undo is off")

		v.publish(0, 1)
		must(v.n.Admin().DeleteVHost(t.Context(), &adminv1.DeleteVHostRequest{Name: "/"}))
		if l := v.loss("deleted", 0, "deleted virtual host"); !strings.Contains(l.Cause, "'/'") {
			t.Errorf("the loss does not name its virtual host: %v", l)
		}
	})
}

func (v *victim) askStream(r stream.Request) stream.Response {
	b := v.n.Broker()
	return must(b.Leaders().StreamHandle(b.State().Queue("/", v.name)).Call(r))
}

// crash kills the node of v before undo has stored its last deletion, and goes on at the next node.
func (v *victim) crash(c *testcluster.Cluster) {
	v.n.Kill()
	testmust.Succeed(v.t, v.n.Start())
	c.AwaitLinks()
	v.n, v.ch = c.Nodes[1], channelAt(c, c.Nodes[1])
}

// awaitStored waits until the bins have so many deleted messages, and no shelf is left.
func (v *victim) awaitStored(messages int) {
	v.t.Helper()
	v.soon(fmt.Sprint(messages, " deleted[]"), func() string { return v.kept() + fmt.Sprint(slices.Collect(v.n.Broker().State().Shelves())) })
}

func TestADeletedStreamComesBack(t *testing.T) {
	testwait.Long(t)
	withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, _ *victim) {
		v := newVictim(t, c, c.Nodes[0], "clicks", "stream", 6)
		v.askStream(stream.Request{Op: stream.OpTrim, From: queue.Position{Kind: queue.AtOffset, Offset: 1}})
		v.askStream(stream.Request{Op: stream.OpStoreOffset, Name: "billing", Offset: 3})
		contents := func() (records []byte) {
			a := v.askStream(stream.Request{Op: stream.OpRead, From: queue.Position{Kind: queue.AtFirst}})
			for _, run := range a.Runs {
				records = append(records, run.Records...)
			}
			return fmt.Append(records, a.Stats.First, v.askStream(stream.Request{Op: stream.OpQueryOffset, Name: "billing"}).Offset)
		}
		want := contents()
		must(v.ch.QueueDelete(v.name, false, false, false))
		v.crash(c)
		v.awaitStored(5)
		r := must(v.restore(&adminv1.RestoreKeptRequest{}))
		if r.Restored != 5 || !r.Declared || r.Bindings != 1 || len(r.Warnings) > 0 || !slices.Equal(contents(), want) {
			t.Errorf("the stream differs after %v", r)
		}
		v.soon("", v.kept)

		// A client declares it again, and publishes.
		time.Sleep(2 * time.Minute)
		must(v.ch.QueueDelete(v.name, false, false, false))
		v = newVictim(t, c, v.n, v.name, "stream", 2)
		offer := v.loss("deleted", 5, "").Restore.Request
		v.policy(`{"max-length-bytes": 5000}`)
		if _, err := v.restore(offer); !strings.Contains(fmt.Sprint(err), "max-length-bytes") {
			t.Errorf("a restore that would displace the new messages: %v", err)
		}
		v.policy(`{"undo": "1m"}`)
		r = must(v.restore(offer))
		if has := v.askStream(stream.Request{}).Stats; r.Restored != 5 || len(r.Warnings) != 1 || has.First != 0 || has.Next != 7 {
			t.Errorf("the stream has %+v after %v", has, r)
		}

		must(v.ch.QueueDelete(v.name, false, false, false))
		v.awaitStored(7)
		time.Sleep(time.Minute)
		v.soon("false", func() string {
			return fmt.Sprint(slices.ContainsFunc(slices.Collect(v.n.Broker().State().RecordStreams()), undo.IsBin))
		})
	})
}

func TestDelayedMessagesComeBack(t *testing.T) {
	testwait.Long(t)
	for _, kind := range []string{"classic", "quorum"} {
		t.Run(kind, func(t *testing.T) {
			withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
				v.purge()
				v.name = "later"
				args := amqp.Table{"x-delayed-type": "direct", "x-queue-type": kind}
				testmust.Succeed(t, v.ch.ExchangeDeclare(v.name, "x-delayed-message", true, false, false, false, args))
				testmust.Succeed(t, v.ch.QueueBind("orders", "bound", v.name, false, nil))
				began := time.Now()
				for i, key := range []string{"bound", "unbound", "bound"} {
					m := precious(i)
					m.Headers["x-delay"] = int32(30_000 + i*45_000)
					must(v.ch.PublishWithDeferredConfirm(v.name, key, false, false, m)).Wait()
				}
				testmust.Succeed(t, v.ch.ExchangeDelete(v.name, false, false))
				v.crash(c)
				v.awaitStored(3)
				time.Sleep(time.Until(began.Add(40 * time.Second)))

				r, err := v.restore(&adminv1.RestoreKeptRequest{})
				if r.GetRestored() != 2 || !r.Declared || r.Bindings != 1 || !strings.Contains(fmt.Sprint(err), "1 messages stay kept") {
					t.Fatalf("got %v, %v", r, err)
				}
				deliveries := must(v.ch.Consume("orders", "", true, false, false, false, nil))
				expect := func(i int, due time.Time) {
					t.Helper()
					d := <-deliveries
					if late := time.Since(due); !slices.Equal(d.Body, precious(i).Body) || late < -time.Second || late > 20*time.Second {
						t.Errorf("got message %s, %v after the time of message %d", d.MessageId, late, i)
					}
				}
				expect(0, time.Now())
				expect(2, began.Add(2*time.Minute))
				must(v.restore(&adminv1.RestoreKeptRequest{To: "orders"}))
				expect(1, time.Now())
			})
		})
	}
}

func TestWiderUndoWaitsForTheEndOfAnUpgrade(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.UpgradedFrom(t, meta.Release05))
		keepByDefault(t, c.Nodes[0], `{"undo": "1D"}`)
		v := newVictim(t, c, c.Nodes[0], "both", "stream", 1)
		testmust.Succeed(t, v.ch.ExchangeDeclare(v.name, "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "direct"}))
		must(v.ch.QueueDelete(v.name, false, false, false))
		testmust.Succeed(t, v.ch.ExchangeDelete(v.name, false, false))
		if names := undo.Names(v.n.Broker().State()); len(names) > 0 {
			t.Errorf("undo keeps %v, which the earlier release cannot read", names)
		}
	})
}

func TestTheLatestBurstIsOfferedAlone(t *testing.T) {
	withUndo(t, 1, func(t *testing.T, _ *testcluster.Cluster, v *victim) {
		v.policy(`{"dead-letter-exchange": "missing"}`)
		for _, burst := range []int{2, 4} {
			for range burst {
				d, _, err := v.ch.Get(v.name, false)
				testmust.Succeed(t, err)
				testmust.Succeed(t, d.Reject(false))
			}
			time.Sleep(20 * time.Second)
		}
		l := v.loss("dead-letter-unroutable", 6, "")
		if len(l.Clients) != 1 || !strings.Contains(l.Cause, "rejected") || len(l.Restore.Bursts) != 2 {
			t.Fatalf("want the consumer, its rejections and two bursts in %v", l)
		}
		latest := l.Restore.Bursts[0]
		kept := must(v.n.Admin().ListKept(t.Context(), &adminv1.ListKeptRequest{}))
		findings := must(v.n.Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"lost_messages"}}))
		if !strings.Contains(kept.String(), latest.Command) || !strings.Contains(findings.String(), latest.Command) {
			t.Errorf("want %q in %v and in %v", latest.Command, kept, findings)
		}
		must(v.restore(latest.Request))
		v.expect(2, 3, 4, 5)
		v.soon("RestoreKept 4;", func() string { return v.audited("purge") })
	})
}

// audited describes the queue's entries of one kind in the audit trail.
func (v *victim) audited(kind string) (all string) {
	r, _ := v.n.Admin().GetAudit(v.t.Context(), &adminv1.GetAuditRequest{Kind: kind, Object: v.name}) // it may have no leader yet
	for _, e := range r.GetEntries() {
		all += fmt.Sprint(e.Action, " ", e.GetMessages(), ";")
	}
	return all
}

func TestADeletionIsKnownAfterAKill(t *testing.T) {
	testwait.Long(t)
	withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, first *victim) {
		first.purge() // creates the group of records
		v := newVictim(t, c, c.Nodes[2], "pay", "quorum", 5)
		time.Sleep(time.Minute)
		must(v.ch.QueueDelete(v.name, false, false, false))
		c.Nodes[2].Kill()
		v.n = c.Nodes[0]
		v.loss("deleted", 5, "")
		testmust.Succeed(t, c.Nodes[2].Start())
		c.AwaitLinks()
		v.soon("DeleteQueue 5;", func() string { return v.audited("delete") })
	})
}

func TestRestoredMessagesDoNotExpireTwice(t *testing.T) {
	withUndo(t, 1, func(t *testing.T, c *testcluster.Cluster, _ *victim) {
		v := newVictim(t, c, c.Nodes[0], "texts", "quorum", 0)
		must(v.ch.PublishWithDeferredConfirm("", v.name, false, false, amqp.Publishing{Expiration: "20000"})).Wait()
		v.purge()
		must(v.restore(v.loss("purged", 1, "").Restore.Request))
		v.soon("1 expired", v.kept) // after another loss, the expiration still applies

		must(v.restore(v.loss("expired", 1, "").Restore.Request))
		time.Sleep(30 * time.Second) // of fake time
		if d, ok, err := v.ch.Get(v.name, true); !ok || d.Expiration != "20000" {
			t.Errorf("got %+v and %v, want the unchanged message", d, err)
		}
	})
}

func TestLossesRememberThatAQueueWasAutoDelete(t *testing.T) {
	withUndo(t, 1, func(t *testing.T, _ *testcluster.Cluster, v *victim) {
		v.name = "brief"
		must(v.ch.QueueDeclare(v.name, true, true, false, false, nil))
		testmust.Succeed(t, v.ch.QueueBind(v.name, v.name+".*", "amq.topic", false, nil))
		v.publish(0, 2)
		v.settle(1, adminv1.AckMode_ACK_MODE_REJECT)
		<-must(v.ch.Consume(v.name, "only", false, false, false, false, nil))
		testmust.Succeed(t, v.ch.Close())
		if l := v.loss("deleted", 0, "nothing of auto-delete queues"); l.Cause != "the queue was auto-delete" {
			t.Errorf("the deletion has the cause %q", l.Cause)
		}
		v.loss("rejected", 0, "nothing of auto-delete queues")
	})
}

func TestTheExchangeOfALossCanBeExplained(t *testing.T) {
	withUndo(t, 1, func(t *testing.T, _ *testcluster.Cluster, v *victim) {
		r, err := v.n.Admin().ExplainRoute(t.Context(), &adminv1.ExplainRouteRequest{Vhost: "/", Exchange: "amq.default", RoutingKey: v.name})
		if !slices.Equal(r.GetQueues(), []string{v.name}) {
			t.Errorf("got %v and %v, want the queue", r, err)
		}
	})
}

func TestRestoreSaysThatTrimmedMessagesAreNotKept(t *testing.T) {
	withUndo(t, 1, func(t *testing.T, c *testcluster.Cluster, other *victim) {
		v := newVictim(t, c, c.Nodes[0], "clicks", "stream", 2)
		v.askStream(stream.Request{Op: stream.OpTrim, From: queue.Position{Kind: queue.AtOffset, Offset: 1}})
		if _, err := v.restore(&adminv1.RestoreKeptRequest{}); !strings.Contains(fmt.Sprint(err), "retention") {
			t.Errorf("got %v, want a refusal that names retention", err)
		}
		for _, request := range []*adminv1.RestoreKeptRequest{{To: other.name}, {Kind: undo.KindStream}} {
			if r, err := v.restore(request); err != nil || !strings.Contains(fmt.Sprint(r.GetWarnings()), "retention") {
				t.Errorf("%v: got %v and %v, want a warning that names retention", request, r, err)
			}
		}
	})
}
