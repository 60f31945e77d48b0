package failover

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// rival sets a second policy for the queue.
func (v *victim) rival(priority int32, applyTo, definition string) {
	must(v.n.Broker().Admin().PutPolicy(v.t.Context(), meta.Policy{VHost: "/", Name: v.name + " rival", Pattern: "^" + v.name + "$",
		Priority: priority, ApplyTo: applyTo, Definition: []byte(definition)}))
}

func (v *victim) undoAge() string {
	b := v.n.Broker()
	return b.SettingsOf(b.State().Queue("/", v.name)).UndoAge
}

// The node of the classic queues is down during the changes, so no engine of theirs sees both settings.
func TestNoChangeEndsItsOwnUndo(t *testing.T) {
	testwait.Long(t)
	changes := []struct {
		name, want string
		make       func(*victim)
	}{
		{"displaced", "6 maxlen", func(v *victim) { v.rival(1, "queues", `{"max-length": 0}`) }},
		{"replaced", "6 maxlen", func(v *victim) { v.policy(`{"max-length-bytes": 1, "undo": "off"}`) }},
		{"shortened", "6 maxlen", func(v *victim) { v.policy(`{"max-length": 0, "undo": "1s"}`) }},
		{"expires", "6 deleted", func(v *victim) { v.policy(`{"expires": 1000}`) }},
		{"uncovered", "6 maxlen", func(v *victim) {
			v.rival(-1, "queues", `{"max-length": 0}`)
			testmust.Succeed(v.t, v.n.Broker().Admin().DeletePolicy(v.t.Context(), "/", v.name, false))
		}},
		{"imported", "6 maxlen", func(v *victim) {
			file := `{"policies": [{"name": "Q", "pattern": "^none$", "definition": {"undo": "1D"}},
				{"name": "Q cap", "pattern": "^Q$", "priority": -1, "definition": {"max-length": 0}}]}`
			must(v.n.Admin().ApplyDefinitions(v.t.Context(), &adminv1.ApplyDefinitionsRequest{Vhost: "/",
				Definitions: []byte(strings.ReplaceAll(file, "Q", v.name))}))
		}},
	}
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		home := c.Nodes[1]
		var victims []*victim
		for _, kind := range []string{"classic", "quorum"} {
			for _, change := range changes {
				v := newVictim(t, c, home, kind+"-"+change.name, kind, 6)
				v.policy(`{"undo": "1D"}`)
				victims = append(victims, v)
			}
		}
		testmust.Succeed(t, home.Stop())
		for i, v := range victims {
			v.n = c.Nodes[0]
			changes[i%len(changes)].make(v)
		}
		testmust.Succeed(t, home.Start())
		c.AwaitLinks()
		time.Sleep(5 * time.Second) // of fake time; more than the shortened age
		for i, v := range victims {
			v.soon(changes[i%len(changes)].want, v.kept)
		}

		v := newVictim(t, c, home, "converted", "classic", 6)
		v.policy(`{"undo": "1D"}`)
		v.rival(1, "quorum_queues", `{"max-length": 0}`)
		must(home.Admin().ConvertQueue(t.Context(), &adminv1.ConvertQueueRequest{Vhost: "/", Name: v.name, Type: "quorum"}))
		v.soon("6 maxlen", v.kept)
	})
}

func TestEndOfMergingKeepsUndo(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		v := newVictim(t, c, c.Nodes[0], "orders", "classic", 0)
		must(v.n.Broker().Admin().PutVHost(t.Context(), meta.VHost{Name: "/", Policies: meta.PoliciesMerged}))
		v.policy(`{"undo": "1D", "dead-letter-exchange": "amq.fanout"}`)
		v.rival(1, "queues", `{"message-ttl": 0}`)
		must(v.n.Broker().Admin().PutVHost(t.Context(), meta.VHost{Name: "/", Policies: meta.PoliciesFirst}))
		v.publish(0, 6)
		v.soon("6 expired", v.kept)
	})
}

func TestRestoreRenewsFormerUndo(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		v, to := newVictim(t, c, c.Nodes[0], "orders", "classic", 6), newVictim(t, c, c.Nodes[0], "other", "classic", 0)
		v.policy(`{"undo": "1D"}`)
		v.purge()
		to.policy(`{"undo": "10s"}`)
		to.policy(`{"message-ttl": 45000}`)
		must(v.restore(&adminv1.RestoreKeptRequest{To: to.name}))
		to.soon("6 expired", to.kept)
	})
}

func TestFormerUndoEnds(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		v := newVictim(t, c, c.Nodes[0], "orders", "classic", 0)
		for _, step := range [][2]string{
			{`{"undo": "1D", "max-length": 5}`, "1D"},
			{`{"max-length": 6}`, ""},
			{`{"undo": "1D"}`, "1D"},
			{`{"message-ttl": 5}`, "1D"},
			{`{"message-ttl": 5, "undo": "off"}`, "off"},
			{`{"undo": "10s", "dead-letter-exchange": "right"}`, "10s"},
			{`{"dead-letter-exchange": "wrong"}`, "10s"},
		} {
			v.policy(step[0])
			if got := v.undoAge(); got != step[1] {
				t.Errorf("after %s, undo is %q, want %q", step[0], got, step[1])
			}
		}
		testmust.Succeed(t, v.n.Stop())
		testmust.Succeed(t, v.n.Start())
		v.soon("", v.undoAge)
	})
}

func TestNoTimerDestroysRestoredMessages(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1)
		v := newVictim(t, c, c.Nodes[0], "orders", "classic", 0)
		v.policy(`{"undo": "1D"}`)
		for i, target := range []struct{ policy, want string }{
			{`{"max-length": 9}`, "1 ready"},
			{`{"undo": "1h"}`, "1 ready"},
			{`{"dead-letter-exchange": "misspelt"}`, "1 expired"},
			{`{"expires": 2000}`, "1 deleted"},
			{`{"dead-letter-exchange": "misspelt", "undo": "off"}`, ""},
		} {
			must(v.ch.PublishWithDeferredConfirm("", v.name, false, false, amqp.Publishing{Expiration: "60"})).Wait()
			v.soon("1 expired", v.kept)
			to := newVictim(t, c, v.n, fmt.Sprint("target", i), "classic", 0)
			to.policy(target.policy)
			r, err := v.restore(&adminv1.RestoreKeptRequest{To: to.name})
			if target.want == "" {
				if status.Code(err) != codes.FailedPrecondition || v.kept() != "1 expired" {
					t.Errorf("under %s: got %v, and %q stay kept; want a refusal", target.policy, err, v.kept())
				}
				continue
			}
			if err != nil || r.GetRestored() != 1 || len(r.GetWarnings()) == 0 {
				t.Errorf("under %s: got %v and %v, want one message and a warning", target.policy, r, err)
			}
			time.Sleep(4 * time.Second) // of fake time
			got := to.kept()
			if got == "" {
				got = fmt.Sprint(must(to.ch.QueueDeclarePassive(to.name, true, false, false, false, nil)).Messages, " ready")
			}
			if got != target.want {
				t.Errorf("under %s: got %q, want %q", target.policy, got, target.want)
			}
		}
	})
}

// Another node's disk alarm keeps the messages from the bins.
func TestNoMoveDropsKeptMessages(t *testing.T) {
	withUndo(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		full := c.Nodes[1]
		full.FillDisk(diskAlarmAt(t, full) - 1)
		v.soon("true", func() string { return fmt.Sprint(v.n.Broker().Undo().Bins().Short()) })
		v.purge()
		move := &adminv1.MoveQueueRequest{Vhost: "/", Name: v.name, Node: c.Nodes[2].Name}
		if _, err := v.n.Admin().MoveQueue(t.Context(), move); !strings.Contains(fmt.Sprint(err), "undo keeps") {
			t.Errorf("got %v, want the move to fail for the kept messages", err)
		}
		full.MendDisk()
		v.soon("6 purged", v.kept)
		must(v.n.Admin().MoveQueue(t.Context(), move))
	})
}

func TestNoJoinDropsKeptMessages(t *testing.T) {
	withUndo(t, 1, func(t *testing.T, _ *testcluster.Cluster, v *victim) {
		b := v.n.Broker()
		must(v.ch.QueueDelete(v.name, false, false, false))
		testmust.Succeed(t, b.Admin().DeleteParameter(t.Context(), "", "", meta.UndoDefaults))
		v.soon("6 deleted", v.kept)
		if err := b.Cluster().Unoccupied(); !strings.Contains(fmt.Sprint(err), v.name) {
			t.Errorf("got %v, want a refusal that names the deleted queue", err)
		}
		must(v.n.Admin().EraseKept(t.Context(), &adminv1.EraseKeptRequest{Vhost: "/", Name: v.name}))
		testmust.Succeed(t, b.Cluster().Unoccupied())
	})
}
