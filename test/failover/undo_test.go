package failover

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/undo"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// victim is a queue that is bound to amq.topic, and about to lose its messages.
type victim struct {
	t    *testing.T
	n    *testcluster.Node
	ch   *amqp.Channel
	name string
}

func newVictim(t *testing.T, c *testcluster.Cluster, n *testcluster.Node, name, kind string, messages int) *victim {
	v := &victim{t, n, channelAt(c, n), name}
	testmust.Succeed(t, declareHere(v.ch, name, kind, 0))
	testmust.Succeed(t, v.ch.QueueBind(name, name+".*", "amq.topic", false, nil))
	v.publish(0, messages)
	return v
}

func keepByDefault(t *testing.T, n *testcluster.Node, ages string) {
	must(n.Broker().Admin().PutParameter(t.Context(), meta.Parameter{Name: meta.UndoDefaults, Value: []byte(ages)}))
}

// precious returns message i. The third has a block of its own.
func precious(i int) amqp.Publishing {
	body := bytes.Repeat([]byte{byte(i), 0xff, 0}, 100)
	if i == 2 {
		body = bytes.Repeat(body, 120)
	}
	return amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: fmt.Sprint(i), UserId: "guest", Expiration: "86400000",
		Headers: amqp.Table{"odd": i%2 == 1, "CC": []any{"nobody"}}, Body: body}
}

func (v *victim) publish(from, to int) {
	testmust.Succeed(v.t, v.ch.Confirm(false))
	var confirms []*amqp.DeferredConfirmation
	for i := from; i < to; i++ {
		confirms = append(confirms, must(v.ch.PublishWithDeferredConfirm("amq.topic", fmt.Sprint(v.name, ".", i), false, false, precious(i))))
	}
	if slices.ContainsFunc(confirms, func(c *amqp.DeferredConfirmation) bool { return !c.Wait() }) {
		v.t.Errorf("%s has refused a message", v.name)
	}
}

func (v *victim) policy(definition string) {
	must(v.n.Broker().Admin().PutPolicy(v.t.Context(), meta.Policy{VHost: "/", Name: v.name, Pattern: "^" + v.name + "$", ApplyTo: "queues", Definition: []byte(definition)}))
}

func (v *victim) purge() { must(v.ch.QueuePurge(v.name, false)) }

// settle takes n messages, and waits until their outcome is durable.
func (v *victim) settle(n int, outcome adminv1.AckMode) {
	must(v.n.Admin().GetMessages(v.t.Context(), &adminv1.GetMessagesRequest{Vhost: "/", Name: v.name, Count: uint32(n), AckMode: outcome}))
}

func (v *victim) restore(r *adminv1.RestoreKeptRequest) (last *adminv1.RestoreKeptResponse, err error) {
	r.Vhost, r.Name = "/", v.name
	err = paging.Each(must(v.n.Admin().RestoreKept(v.t.Context(), r)).Recv, func(step *adminv1.RestoreKeptResponse) error { last = step; return nil })
	return last, err
}

// expect empties the queue, which must have exactly these messages.
func (v *victim) expect(want ...int) {
	v.t.Helper()
	if n := must(v.ch.QueueDeclarePassive(v.name, true, false, false, false, nil)).Messages; n != len(want) {
		v.t.Errorf("%s has %d messages, want %d", v.name, n, len(want))
		return
	}
	deliveries := must(v.ch.Consume(v.name, v.name, true, false, false, false, nil))
	for _, i := range want {
		d := <-deliveries
		got := amqp.Publishing{DeliveryMode: d.DeliveryMode, MessageId: d.MessageId, UserId: d.UserId, Expiration: d.Expiration, Headers: d.Headers, Body: d.Body}
		if !reflect.DeepEqual(got, precious(i)) || d.Exchange != "amq.topic" || d.RoutingKey != fmt.Sprint(v.name, ".", i) || !d.Redelivered {
			v.t.Errorf("%s: want message %d, got %.400s", v.name, i, fmt.Sprintf("%+v", d))
			break
		}
	}
	testmust.Succeed(v.t, v.ch.Cancel(v.name, false))
}

// soon waits until get returns want.
func (v *victim) soon(want string, get func() string) {
	v.t.Helper()
	for began := time.Now(); get() != want; time.Sleep(250 * time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			v.t.Fatalf("%s: got %q, want %q", v.name, get(), want)
		}
	}
}

// kept describes what is in the bins, and the gaps.
func (v *victim) kept() string {
	r, err := v.n.Admin().ListKept(v.t.Context(), &adminv1.ListKeptRequest{Vhost: "/", Name: v.name})
	if err != nil {
		return err.Error()
	}
	var parts []string
	for _, k := range r.GetKept() {
		parts = append(parts, fmt.Sprint(k.GetMessages()-k.GetWaiting(), " ", k.GetReason()))
	}
	for _, g := range r.GetGaps() {
		parts = append(parts, fmt.Sprint(g.GetMessages(), " missed"))
	}
	return strings.Join(parts, ", ")
}

// lost describes the queue's losses.
func (v *victim) lost() (all string) {
	for _, l := range must(v.n.Admin().ListLosses(v.t.Context(), &adminv1.ListLossesRequest{Vhost: "/", Queue: v.name})).GetLosses() {
		all += fmt.Sprint(l.GetMessages(), " ", l.GetReason())
	}
	return all
}

// warnings names the queues of whose losses the doctor warns.
func (v *victim) warnings() (all string) {
	for _, f := range must(v.n.Admin().Diagnose(v.t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"lost_messages"}})).GetFindings() {
		all += f.GetObject()
	}
	return all
}

func diskAlarmAt(t *testing.T, n *testcluster.Node) int64 {
	return int64(must(n.Admin().GetNodeStatus(t.Context(), &adminv1.GetNodeStatusRequest{})).GetUsage().GetDiskMinFreeBytes())
}

var lossOfMistake = map[string]string{"purge": "6 purged", "delete": "6 deleted", "unused": "6 deleted", "ttl": "6 expired", "limit": "6 overflow",
	"target": "6 dead-letter-unroutable"}

var mistakes = []struct {
	name, reason string
	make         func(*victim)
}{
	{"purge", "purged", func(v *victim) { v.publish(0, 6); v.purge() }},
	{"delete", "deleted", func(v *victim) {
		v.publish(0, 6)
		testmust.Succeed(v.t, v.ch.Qos(2, 0, false))
		deliveries := must(v.ch.Consume(v.name, "", false, false, false, false, nil))
		<-deliveries
		must(v.ch.QueueDelete(v.name, false, false, false))
		for range deliveries { // until the consumer is cancelled
		}
	}},
	{"unused", "deleted", func(v *victim) { v.publish(0, 6); must(v.ch.QueueDelete(v.name, true, false, false)) }},
	{"ttl", "expired", func(v *victim) { v.policy(`{"message-ttl": 0}`); v.publish(0, 6) }},
	{"limit", "maxlen", func(v *victim) { v.publish(0, 6); v.policy(`{"max-length": 0}`) }},
	{"target", "rejected", func(v *victim) {
		v.policy(`{"dead-letter-exchange": "misspelt"}`)
		v.publish(0, 6)
		v.settle(6, adminv1.AckMode_ACK_MODE_REJECT)
	}},
	{"consumer", "acknowledged", func(v *victim) { v.publish(0, 6); v.settle(6, adminv1.AckMode_ACK_MODE_ACKNOWLEDGE) }},
}

// The node that leads the queues and the bins is killed. It has stored the losses of the early
// queues in the bins by then, and holds those of the late ones.
func TestMistakesAreUndone(t *testing.T) {
	testwait.Long(t)
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		home, other := c.Nodes[1], c.Nodes[2]
		keepByDefault(t, home, `{"undo": "1D", "replay": "1h"}`)
		var victims []*victim
		for _, when := range []string{"early", "late"} {
			first := len(victims)
			for _, kind := range []string{"classic", "quorum"} {
				for _, m := range mistakes {
					victims = append(victims, newVictim(t, c, home, when+"-"+kind+"-"+m.name, kind, 0))
				}
			}
			var all sync.WaitGroup
			for i, v := range victims[first:] {
				all.Go(func() { mistakes[i%len(mistakes)].make(v) })
			}
			all.Wait()
			for i := 0; i < len(victims) && first == 0; i++ {
				victims[i].soon("6 "+mistakes[i%len(mistakes)].reason, victims[i].kept)
			}
		}
		time.Sleep(20 * time.Millisecond) // of fake time; less than the bins or the list of losses wait
		home.Kill()
		testmust.Succeed(t, home.Start())
		c.AwaitLinks()
		ch := channelAt(c, other)
		for i, v := range victims {
			m := mistakes[i%len(mistakes)]
			v.n, v.ch = other, ch
			if m.reason != undo.Deleted { // the bins may have a leader before the queue has
				must(ch.QueueDeclarePassive(v.name, true, false, false, false, nil))
			}
			v.soon("6 "+m.reason, v.kept)
			v.soon(lossOfMistake[m.name], v.lost)
			v.policy(`{"replay": "off"}`) // replaces the wrong one
			r := &adminv1.RestoreKeptRequest{}
			if m.reason == undo.Acknowledged {
				r.Reasons = []string{m.reason}
			}
			if got := must(v.restore(r)); got.GetRestored() != 6 || got.GetDeclared() != (m.reason == undo.Deleted) || len(got.GetWarnings()) > 0 {
				t.Errorf("%s: %v", v.name, got)
			}
			v.expect(0, 1, 2, 3, 4, 5)
			v.soon("", v.kept)
			if strings.Contains(v.warnings(), v.name) {
				t.Errorf("%s: the doctor still warns", v.name)
			}
			s := other.Broker().State()
			if !strings.Contains(v.name, s.Queue("/", v.name).Type) || len(slices.Collect(s.BindingsTo("/", meta.ToQueue, v.name))) != 1 {
				t.Errorf("%s has lost its type or its binding", v.name)
			}
		}

		v := newVictim(t, c, home, "moved", "classic", 3)
		v.purge()
		must(home.Admin().MoveQueue(t.Context(), &adminv1.MoveQueueRequest{Vhost: "/", Name: v.name, Node: other.Name}))
		v.soon("3 purged", v.kept)
	})
}

func TestRestoreSelects(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		n := c.Nodes[0]
		v := newVictim(t, c, n, "orders", "classic", 2)
		v.purge() // undo is off
		v.policy(`{"undo": "1h"}`)
		v.publish(0, 2)
		must(n.Admin().PurgeQueue(t.Context(), &adminv1.PurgeQueueRequest{Vhost: "/", Name: v.name, Forever: true}))
		v.publish(0, 4)
		v.purge()
		v.publish(4, 6)
		v.settle(2, adminv1.AckMode_ACK_MODE_REJECT)
		v.soon("4 purged, 2 rejected", v.kept)
		between := timestamppb.New(time.Now().Add(time.Millisecond))
		v.publish(6, 10)
		v.purge()

		if got := must(v.restore(&adminv1.RestoreKeptRequest{DryRun: true, Until: between})); got.GetRestored() != 6 {
			t.Errorf("a dry run: %v", got)
		}
		must(v.restore(&adminv1.RestoreKeptRequest{Since: between, Filter: &adminv1.MessageFilter{RoutingKeyRegex: "[179]"}}))
		v.expect(7, 9)
		v.soon("6 purged, 2 rejected", v.kept)
		v.policy(`{"undo": "off"}`) // by itself, or it would outlast the next change
		for _, wrong := range []string{`{"message-ttl": 1}`, `{"max-length": 1}`} {
			v.policy(wrong)
			if got, err := v.restore(&adminv1.RestoreKeptRequest{}); err == nil {
				t.Errorf("a restore under %s: %v", wrong, got)
			}
		}
		v.policy(`{"undo": "5s"}`)
		must(v.restore(&adminv1.RestoreKeptRequest{}))
		v.expect(0, 1, 2, 3, 4, 5, 6, 8)

		// Dead letters are kept only if no queue takes them.
		full := newVictim(t, c, n, "full", "classic", 0)
		full.policy(`{"max-length": 1, "overflow": "reject-publish", "undo": "1h"}`)
		v.policy(`{"undo": "5s", "dead-letter-exchange": "", "dead-letter-routing-key": "full"}`)
		v.publish(0, 4)
		v.settle(4, adminv1.AckMode_ACK_MODE_REJECT)
		v.soon("3 rejected", v.kept)
		v.soon("", v.kept) // by their age
		must(n.Admin().DeleteQueue(t.Context(), &adminv1.DeleteQueueRequest{Vhost: "/", Name: full.name, Forever: true}))
		full.soon("", full.kept)

		v.publish(0, 2)
		v.policy(`{"undo": "1h", "expires": 100}`)
		v.soon("2 deleted", v.kept)
		must(n.Admin().EraseKept(t.Context(), &adminv1.EraseKeptRequest{Vhost: "/", Name: v.name}))
		v.soon("", v.kept)
	})
}

func TestKeptMessagesGiveWay(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		n := c.Nodes[0]
		keepByDefault(t, n, `{"undo": "1D", "replay": "1D"}`)
		v := newVictim(t, c, n, "orders", "classic", 2)
		v.purge()
		v.publish(2, 3)
		v.settle(1, adminv1.AckMode_ACK_MODE_ACKNOWLEDGE)
		v.soon("1 acknowledged, 2 purged", v.kept)
		testmust.Succeed(t, n.Broker().Admin().SetVHostLimits(t.Context(), "/", cluster.Limits{"max-stored-bytes": 10_000}))
		v.publish(0, 1) // is not blocked
		v.soon("2 purged, 1 missed", v.kept)

		n.FillDisk(diskAlarmAt(t, n) * 5 / 4)
		v.purge()
		v.soon("1 missed, 3 missed", v.kept)
		findings := must(n.Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{})).String()
		if n.Broker().Cluster().DiskAlarm() || !strings.Contains(findings, "cannot be brought back") || !strings.Contains(findings, "a mistake may be final") {
			t.Errorf("want no alarm, and a finding: %s", findings)
		}

		// A later vhost of the same name sees nothing, and the bins go.
		n.MendDisk()
		v.publish(0, 1)
		v.purge()
		v.soon("1 purged, 1 missed, 3 missed", v.kept)
		must(n.Admin().DeleteVHost(t.Context(), &adminv1.DeleteVHostRequest{Name: "/"}))
		must(n.Admin().PutVHost(t.Context(), &adminv1.PutVHostRequest{Vhost: &adminv1.VHost{Name: "/"}}))
		if got := v.kept(); got != "" {
			t.Errorf("the new vhost has %s", got)
		}
		v.soon("false", func() string {
			return fmt.Sprint(slices.ContainsFunc(slices.Collect(n.Broker().State().RecordStreams()), undo.IsBin))
		})
	})
}

func TestKeptMessagesNeedRights(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		n := c.Nodes[0]
		keepByDefault(t, n, `{"undo": "1D"}`)
		v := newVictim(t, c, n, "orders", "classic", 2)
		newVictim(t, c, n, "other", "classic", 0)
		v.purge()
		v.soon("2 purged", v.kept)
		const kept = "brokerd/undo/%2F/orders"
		for _, step := range []struct{ configure, write, read, method, path, body, want string }{
			{".*", ".*", "other", "GET", "brokerd/undo/%2F", "", `"kept":[]`},
			{"", "", "orders", "GET", "brokerd/undo/%2F", "", `"messages":2`},
			{".*", ".*", "other", "GET", "brokerd/undo", "", `"kept":[]`},
			{"", "", "orders", "GET", "brokerd/undo", "", `"command":"brokerctl undo restore orders --vhost / --reason purged --cluster-id `},
			{"", "", "orders", "GET", "brokerd/losses", "", `"reasons":["purged"],"since":`},
			{"", "", "orders", "GET", "brokerd/losses?restore=false", "", `"restore":null`},
			{".*", ".*", "other", "POST", kept, `{"to": "other"}`, "refused"},
			{".*", "other", ".*", "POST", kept, `{}`, "refused"},
			{".*", "other", ".*", "POST", kept, `{"to": "other"}`, "refused"},
			{"", ".*", ".*", "DELETE", kept, "", "refused"},
			{"", ".*", ".*", "DELETE", "queues/%2F/orders/contents?forever=true", "", "refused"},
			{"", ".*", "orders", "POST", kept, `{"to": "other", "headers": {"odd": true}}`, `"restored":1`},
			{"", "orders", "orders", "POST", kept, `{"reasons": ["purged"]}`, `"restored":1`},
			{".*", "", "", "DELETE", "queues/%2F/orders", "", "X-Brokerd-Kept-Since"},
			{"", ".*", ".*", "POST", kept, `{}`, "refused"},
			{".*", ".*", "orders", "POST", kept, `{}`, "binding from exchange"},
			{".*", ".*", ".*", "POST", kept, `{}`, `"bindings":1`},
		} {
			must(n.Broker().Cluster().Propose(t.Context(), meta.SetPermission{
				Permission: meta.Permission{User: "guest", VHost: "/", Configure: step.configure, Write: step.write, Read: step.read}}))
			r := must(http.NewRequest(step.method, "http://guest:guest@"+n.HTTP()+"/api/"+step.path, strings.NewReader(step.body)))
			r.Header.Set("Content-Type", "application/json")
			r.Close = true
			if got := string(must(httputil.DumpResponse(must(c.HTTPClient().Do(r)), true))); !strings.Contains(got, step.want) {
				t.Errorf("%v: got %s", step, got)
			}
		}
		v.expect(0)
	})
}

// Another node's disk alarm keeps both shelves from ending.
func TestShelvesOutlastADiskAlarm(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		home, full := c.Nodes[0], c.Nodes[1]
		b := home.Broker()
		keepByDefault(t, home, `{"undo": "1D"}`)
		classic, quorum := newVictim(t, c, home, "classic", "classic", 2), newVictim(t, c, home, "quorum", "quorum", 0)
		group := b.State().Queue("/", quorum.name).Group
		full.FillDisk(diskAlarmAt(t, full) - 1)
		classic.soon("true", func() string { return fmt.Sprint(b.Cluster().DiskAlarm()) })
		for _, v := range []*victim{classic, quorum} {
			if r := must(home.Admin().DeleteQueue(t.Context(), &adminv1.DeleteQueueRequest{Vhost: "/", Name: v.name})); r.GetKeptSince() != nil {
				t.Errorf("%s: undo is offered during the alarm", v.name)
			}
		}
		time.Sleep(3 * time.Second)
		must(b.Cluster().Propose(t.Context(), meta.DropReplicaGroup{ID: group})) // as after a regrouping
		if _, err := b.Cluster().Propose(t.Context(), meta.RemoveNode{Node: b.NodeID()}); !errors.Is(err, meta.ErrNodeInUse) {
			t.Fatalf("removing the node of a shelf: %v", err)
		}
		full.MendDisk()
		for _, v := range []*victim{classic, quorum} {
			if r := must(v.restore(&adminv1.RestoreKeptRequest{})); !r.GetDeclared() || r.GetBindings() != 1 {
				t.Errorf("%s: %v", v.name, r)
			}
		}
		classic.expect(0, 1)
	})
}
