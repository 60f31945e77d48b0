package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// stateful is a cluster with one exchange of each kind that keeps state, declared on node 0. The
// queues of the same names are declared on node 1.
type stateful struct {
	*three
	api    grpc.ClientConnInterface // of node 1
	checks int
}

var statefulExchanges = []string{"later", "once", "past"}

func newStateful(t *testing.T, edit ...func(*config.Config)) *stateful {
	c := &stateful{three: newThree(t, edit...)}
	c.api = c.node(1).Admin().As(guestOf(c.node(1)), "test")
	home, ch := c.channel(t, 0), c.channel(t, 1)
	home.exchange("later", "x-delayed-message", amqp.Table{"x-delayed-type": "fanout"})
	home.exchange("once", "fanout", amqp.Table{"x-message-deduplication": true})
	home.exchange("past", "x-recent-history", nil)
	for _, name := range []string{"later", "once"} {
		ch.declare(name, nil)
		ch.bind(name, "", name)
	}
	home.send("later", "", amqp.Table{"x-delay": 3_600_000}, "a", "b", "c")
	home.send("past", "", nil, "a", "b")
	testwait.Until(t, "confirm", func() bool { return home.sendID("once", 0) })
	ch.drain("once")
	return c
}

// copies returns the number of copies of each store.
func (c *stateful) copies(t *testing.T) (list []int) {
	for _, name := range statefulExchanges {
		r, err := adminv1.NewExchangeServiceClient(c.api).GetExchange(t.Context(), &adminv1.GetExchangeRequest{Vhost: "/", Name: name})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range r.GetExchange().GetStores() {
			list = append(list, len(s.GetMembers()))
		}
	}
	return list
}

// check waits until the stores have n copies, and checks that they work and have what newStateful
// has put there.
func (c *stateful) check(t *testing.T, n int) {
	t.Helper()
	testwait.Until(t, fmt.Sprint(n, " copies"), func() bool { return slices.Equal(c.copies(t), []int{n, n, n}) })
	ch := c.channel(t, 2)
	testwait.Until(t, "confirm", func() bool { return ch.sendID("once", 0) })
	if got := ch.drain("once"); len(got) > 0 {
		t.Errorf("repeats let through: %q", got)
	}
	c.checks++
	fresh := fmt.Sprint("past", c.checks)
	ch.declare(fresh, nil)
	ch.bind(fresh, "", "past")
	if got := ch.drain(fresh); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("history: %q, want a and b", got)
	}
	ch.send("later", "", amqp.Table{"x-delay": 1}, "soon")
	testwait.Until(t, "a message that is due", func() bool { return slices.Equal(ch.drain("later"), []string{"soon"}) })
	s, err := c.node(2).Broker().Leaders().Handle(c.state().AnyQueue("/", "amq.delayed.later")).Status()
	if err != nil || s.Ready != 3 {
		t.Errorf("%d messages are delayed, want 3: %v", s.Ready, err)
	}
}

// TestExchangeStateSurvivesRemoval removes the node on which exchanges were declared. Those with
// copies lose nothing. Those without are named before and after, and the durable ones stay.
func TestExchangeStateSurvivesRemoval(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newStateful(t, func(cfg *config.Config) { cfg.Queue.DefaultType = "quorum" })
		c.check(t, 3)
		home, ch := c.channel(t, 0), c.channel(t, 1)
		home.exchange("alone", "x-delayed-message", amqp.Table{"x-delayed-type": "fanout", "x-queue-type": "classic"})
		home.exchange("small", "x-recent-history", amqp.Table{"x-message-deduplication": true, "x-quorum-initial-group-size": 1})
		home.declare("single", amqp.Table{"x-queue-type": "classic"})
		ch.declare("kept", nil)
		ch.bind("kept", "", "alone")
		ch.bind("kept", "", "small")
		names := func(who, text string) {
			t.Helper()
			for _, want := range []string{"delayed messages of exchange 'alone'", "recent history of exchange 'small'",
				"deduplication keys of exchange 'small'", "queue 'single'"} {
				if !strings.Contains(text, want) || strings.Contains(text, "'later'") {
					t.Errorf("%s says %q, want %q and nothing of 'later'", who, text, want)
				}
			}
		}
		found, err := adminv1.NewDiagnosticServiceClient(c.api).Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"single_copy"}})
		ch.must(err)
		said := ""
		for _, f := range found.GetFindings() {
			said += f.GetFinding() + ": " + f.GetEvidence() + "\n"
		}
		names("doctor", said)

		gone, nodes := c.id(0), adminv1.NewClusterServiceClient(c.api)
		c.stop(0)
		c.check(t, 3)
		testwait.Until(t, "a refusal for what would be lost", func() bool {
			_, err = nodes.RemoveNode(t.Context(), &adminv1.RemoveNodeRequest{Node: gone})
			return err == nil || strings.Contains(err.Error(), "node is needed")
		})
		names("the refusal", fmt.Sprint(err))
		r, err := nodes.RemoveNode(t.Context(), &adminv1.RemoveNodeRequest{Node: gone, Force: true})
		ch.must(err)
		var lost []string
		for _, l := range r.GetLost() {
			lost = append(lost, l.GetName()+": "+l.GetWhat())
		}
		if want := []string{"alone: delayed messages", "small: deduplication keys", "small: recent history", "single: queue"}; !slices.Equal(lost, want) {
			t.Errorf("lost: %q, want %q", lost, want)
		}
		c.check(t, 2)
		ch.send("small", "", id(1), "first", "repeat")
		ch.send("alone", "", amqp.Table{"x-delay": 1}, "due")
		if got := bodies(take(t, ch.consume("kept", ""), 2)); !slices.Equal(got, []string{"first", "due"}) {
			t.Errorf("exchanges that have lost their state route %q, want first and due", got)
		}
	})
}

// TestConvertExchange gives exchanges copies by a policy, moves their stores to another group, and
// takes the copies away by a call.
func TestConvertExchange(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newStateful(t, testcluster.UpgradedFrom(t, meta.Release07))
		c.check(t, 1)
		ch := c.channel(t, 1)
		setPolicy := func(pattern string) {
			_, err := c.node(1).Broker().Cluster().Propose(t.Context(), meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: "copies",
				Pattern: pattern, ApplyTo: "exchanges", Definition: []byte(`{"queue-type":"quorum"}`)}})
			ch.must(err)
		}
		setPolicy("^(later|once|past)$")
		c.check(t, 3)
		setPolicy("^none$")
		for _, store := range []string{"amq.delayed.later", "amq.guard.once", "amq.history.past"} {
			(&quorum{three: c.three}).transfer(1, store, 2)
		}
		c.check(t, 3)
		for _, name := range statefulExchanges {
			_, err := adminv1.NewExchangeServiceClient(c.api).ConvertExchange(t.Context(),
				&adminv1.ConvertExchangeRequest{Vhost: "/", Name: name, Type: "classic"})
			ch.must(err)
		}
		c.check(t, 1)
	})
}
