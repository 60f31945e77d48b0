package node_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/leadership/groups"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// quorum are the members of the quorum queue q of a cluster of three.
type quorum struct {
	*three
	group uint64
}

// newQuorum declares q by way of node 0, which is to lead it.
func newQuorum(t *testing.T, edit ...func(*config.Config)) *quorum {
	c := newThree(t, edit...)
	c.channel(t, 0).declare("q", amqp.Table{"x-queue-type": "quorum"})
	q := &quorum{c, c.state().Queue("/", "q").Group}
	q.wait("all are level", 0, "0 1 2")
	return q
}

func (q *quorum) def() *meta.ReplicaGroup { return q.state().ReplicaGroup(q.group) }

// leads says whether node i leads q, as far as it knows.
func (q *quorum) leads(i int) bool {
	return q.node(i) != nil && q.node(i).Broker().Leaders().Replicas().Leader(q.group) == q.node(i).Broker().NodeID()
}

// shown returns what node i knows of the members: their numbers, with * for those without a vote,
// and - and how many entries they lack if they are not level.
func (q *quorum) shown(i int) string {
	var list []string
	for _, m := range q.node(i).Broker().Leaders().Replicas().Members(q.group) {
		text := strings.TrimPrefix(q.node(i).Broker().Cluster().NodeName(m.Node), "n")
		if !m.Voter {
			text += "*"
		}
		if !m.Known {
			text += "?"
		} else if !m.Lag.CaughtUp() {
			text += fmt.Sprint("-", m.Lag.Entries)
		}
		list = append(list, text)
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

// lead has node i lead if another one does: on a busy machine any may be elected, at any time.
func (q *quorum) lead(i int) {
	for other, n := range q.nodes() {
		if other != i && n != nil && q.node(i) != nil && q.leads(other) {
			_ = n.Broker().Leaders().Replicas().HandOver(q.t.Context(), q.group, q.id(i)) // who waits for it asks again
		}
	}
}

// wait waits until node i leads and knows the members to be as shown.
func (q *quorum) wait(what string, i int, shown string) {
	q.t.Helper()
	defer func() {
		if q.t.Failed() {
			q.t.Logf("%s: node %d leads: %v, members %s", what, i, q.leads(i), q.shown(i))
		}
	}()
	testwait.Until(q.t, what, func() bool {
		q.lead(i)
		return q.leads(i) && q.shown(i) == shown
	})
}

// change has node by give q a copy on node i, or take it away.
func (q *quorum) change(by, i int, remove bool) []cluster.ChangedMembers {
	n := q.state().Nodes()
	id := ""
	for node := range n {
		if node.DisplayName == fmt.Sprint("n", i) {
			id = node.Name
		}
	}
	defer func() { q.group = q.state().Queue("/", "q").Group }()
	return q.node(by).Broker().ChangeMembers(q.t.Context(), cluster.MembersChange{Node: id, Remove: remove, Wanted: func(m *meta.Queue) bool { return m.Name == "q" }})
}

// TestChangeMembers takes a copy away and gives it back, while the queue has messages. Another one
// that has shared its members keeps them.
func TestChangeMembers(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		ch := q.channel(t, 1)
		q.channel(t, 0).declare("shares", amqp.Table{"x-queue-type": "quorum"})
		ch.send("", "q", nil, "a", "b")
		shared := q.def()
		changed := q.change(1, 2, true)
		if len(changed) != 1 || changed[0].Err != nil || len(changed[0].Queues) != 1 || len(changed[0].Along) != 0 {
			t.Fatalf("changed: %+v", changed)
		}
		if s := q.state(); s.ReplicaGroup(s.Queue("/", "shares").Group) == nil || fmt.Sprint(s.ReplicaGroup(s.Queue("/", "shares").Group)) != fmt.Sprint(shared) {
			t.Errorf("the other queue is in group %d, want it still in %v", s.Queue("/", "shares").Group, shared)
		}
		q.wait("node 2 has no copy", 0, "0 1")
		if def := q.def(); def.Size != 2 || len(def.Members) != 2 {
			t.Errorf("group %+v", def)
		}
		if again := q.change(2, 2, true); again != nil {
			t.Errorf("taken away again: %+v", again)
		}
		ch.send("", "q", nil, "c")
		if changed = q.change(0, 2, false); len(changed) != 1 || changed[0].Err != nil || len(changed[0].Members) != 3 {
			t.Fatalf("given back: %+v", changed)
		}
		if all := slices.Collect(q.state().ReplicaGroups()); len(all) != 1 || q.group != shared.ID {
			t.Errorf("%d groups, and the queue is in %d: want it back in %d, the only one", len(all), q.group, shared.ID)
		}
		q.wait("node 2 has a copy again", 0, "0 1 2")
		q.stop(0)
		testwait.Until(t, "another node leads", func() bool { return q.leads(1) || q.leads(2) })
		if got := fmt.Sprint(bodies(take(t, ch.consume("q", "c"), 3))); got != "[a b c]" {
			t.Errorf("messages %s", got)
		}
	})
}

// TestMajorityIsKept refuses changes after which the queue would stand still, and says who is
// behind.
func TestMajorityIsKept(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		q.stop(2)
		ch := q.channel(t, 0)
		testwait.Until(t, "the leader sees that node 2 is behind", func() bool {
			q.lead(0)
			ch.send("", "q", nil, "m")
			return strings.HasPrefix(q.shown(0), "0 1 2-")
		})
		if f := q.node(0).Broker().Leaders().Replicas().Stats(); f.Led != 1 || f.Lag.Entries == 0 || f.Lag.Time == 0 || f.Standing.Applied == 0 {
			t.Errorf("figures %+v", f)
		}
		for i, n := range q.nodes()[:2] {
			if n.Broker().WithoutMajority() != 0 {
				t.Errorf("node %d sees no majority", i)
			}
		}
		changed := q.change(0, 1, true)
		if len(changed) != 1 || !errors.Is(changed[0].Err, groups.ErrCannotChange) || !strings.Contains(changed[0].Err.Error(), "1 of 2 members could be reached then, which is no majority; n2 cannot") {
			t.Fatalf("node 1 removed: %+v", changed)
		}
		q.start(2)
		q.wait("node 2 has caught up", 0, "0 1 2")
		q.stop(1)
		q.stop(2)
		testwait.Until(t, "node 0 sees that there is no majority", func() bool { return q.node(0).Broker().WithoutMajority() == 1 })
		if changed = q.change(0, 2, true); len(changed) != 1 || !errors.Is(changed[0].Err, groups.ErrCannotChange) {
			t.Errorf("without a majority: %+v", changed)
		}
	})
}

// TestCriticalBesideMemberBehind has a node run that takes no part in the queue. The cluster can do
// without that one, and without none of the others.
func TestCriticalBesideMemberBehind(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t, func(c *config.Config) { c.HTTP.Listen = "127.0.0.1:0" })
		answers := func(want [3]int) bool {
			for i, n := range q.nodes() {
				code, text := get(t, n, "/api/health/checks/node-is-quorum-critical", "guest", "guest")
				if code != want[i] || code != http.StatusOK && !strings.Contains(text, "1 quorum queues would have no majority") {
					return false
				}
			}
			return true
		}
		testwait.Until(t, "no node to be critical", func() bool { return answers([3]int{http.StatusOK, http.StatusOK, http.StatusOK}) })
		q.stop(2)
		// A member repairs a journal that is merely missing. A file in its place keeps the member
		// closed.
		journal := filepath.Join(q.Nodes[2].Config.DataDir, "replicas")
		if err := errors.Join(os.RemoveAll(journal), os.WriteFile(journal, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		q.start(2)
		q.AwaitLinks()
		testwait.Until(t, "node 2 to fail to open its journal", func() bool { return q.replicas(2).Trouble() != nil })
		q.channel(t, 0).send("", "q", nil, "m")
		testwait.Until(t, "the other two to be critical", func() bool {
			return answers([3]int{http.StatusServiceUnavailable, http.StatusServiceUnavailable, http.StatusOK})
		})
	})
}

// TestHandOver has another member lead, which the leader from before does not undo.
func TestHandOver(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		to := q.id(1)
		if err := q.node(2).Broker().Leaders().Replicas().HandOver(t.Context(), q.group, to); !errors.Is(err, groups.ErrCannotHandOver) {
			t.Errorf("asked of a node that does not lead: %v", err)
		}
		handOver := func() {
			if err := q.node(0).Broker().Leaders().Replicas().HandOver(t.Context(), q.group, to); err != nil {
				t.Error(err)
			}
		}
		var requests sync.WaitGroup // as for several queues of the group
		for range 3 {
			requests.Go(handOver)
		}
		requests.Wait()
		handOver() // this one arrives late
		if !q.leads(1) {
			t.Error("node 1 does not lead")
		}
		if def := q.def(); def.Preferred != to {
			t.Errorf("%s is to lead, want %s", def.Preferred, to)
		}
		ch := q.channel(t, 0)
		ch.send("", "q", nil, "a")
		if got := fmt.Sprint(bodies(take(t, ch.consume("q", "c"), 1))); got != "[a]" {
			t.Errorf("messages %s", got)
		}
	})
}

// TestMinorityIsListed asks a node that is no member about a queue whose last leader has lost the
// other member.
func TestMinorityIsListed(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		if changed := q.change(0, 2, true); len(changed) != 1 || changed[0].Err != nil {
			t.Fatalf("changed: %+v", changed)
		}
		q.wait("node 2 has no copy", 0, "0 1")
		testwait.Until(t, "node 2 to have heard that both others have agreed on that", func() bool { return q.shown(2) == "" })
		q.stop(1)
		testwait.Until(t, "node 0 does not lead any more", func() bool { return !q.leads(0) })
		client := q.node(2).Admin().As(guestOf(q.node(2)), "test")
		r, err := adminv1.NewQueueServiceClient(client).ListQueues(t.Context(), &adminv1.ListQueuesRequest{})
		if err != nil || len(r.GetQueues()) != 1 {
			t.Fatalf("listed %v, %v", r, err)
		}
		if one := r.GetQueues()[0]; one.GetLeader() != "" || one.GetState() != adminv1.QueueState_QUEUE_STATE_DOWN || len(one.GetMembers()) != 2 || len(one.GetOnline()) != 1 {
			t.Errorf("listed %v", one)
		}
		members, err := adminv1.NewMemberServiceClient(client).ListMembers(t.Context(), &adminv1.ListMembersRequest{Vhost: "/", Name: "q"})
		if err != nil || members.GetLeader() != "" || len(members.GetMembers()) != 2 {
			t.Errorf("members %v, %v", members, err)
		}
		found, err := adminv1.NewDiagnosticServiceClient(client).Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"quorum_majority"}})
		if err != nil || len(found.GetFindings()) != 1 || !strings.Contains(found.GetFindings()[0].GetEvidence(), "1 of 2 members can be reached, not n1") {
			t.Errorf("found %v, %v", found, err)
		}
		health, err := adminv1.NewDiagnosticServiceClient(client).CheckHealth(t.Context(), &adminv1.CheckHealthRequest{})
		if err != nil || health.GetOk() || !strings.Contains(health.String(), "1 quorum queues have no majority") {
			t.Errorf("health %v, %v", health, err)
		}
	})
}

// TestQueuesInGroupsOfOthers declares queues whose groups other nodes lead already.
func TestQueuesInGroupsOfOthers(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch := c.channel(t, 0)
		for i := range 6 {
			name := fmt.Sprint("q", i)
			ch.declare(name, amqp.Table{"x-queue-type": "quorum", "x-queue-leader-locator": "balanced"})
			got := ch.consume(name, "")
			ch.send("", name, nil, name)
			if list := take(t, got, 1); string(list[0].Body) != name {
				t.Errorf("got %q from %s", list[0].Body, name)
			}
		}
		if groups := slices.Collect(c.state().ReplicaGroups()); len(groups) != 3 {
			t.Errorf("%d groups, want one for each node", len(groups))
		}
	})
}
