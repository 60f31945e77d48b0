package node_test

import (
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// An exchange is declared with the arguments of RabbitMQ's plugin, through a node that then stops.
func TestDelayedMessagesOutliveOneNode(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		home, ch := c.channel(t, 0), c.channel(t, 1)
		home.exchange("later", "x-delayed-message", amqp.Table{"x-delayed-type": "fanout"})
		ch.declare("due", amqp.Table{"x-queue-type": "quorum"})
		ch.bind("due", "", "later")
		home.send("later", "", amqp.Table{"x-delay": 20_000}, "before")
		c.stop(0)
		ch.send("later", "", amqp.Table{"x-delay": 500}, "second node")
		c.channel(t, 2).send("later", "", amqp.Table{"x-delay": 1000}, "third node")
		got := bodies(take(t, ch.consume("due", ""), 3))
		if slices.Sort(got); !slices.Equal(got, []string{"before", "second node", "third node"}) {
			t.Errorf("got %q, want all three messages", got)
		}
	})
}

// The default waits for the end of the upgrade, and leaves existing exchanges to the operator.
func TestDelayingExchangesDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t, testcluster.UpgradedFrom(t, meta.Release07))
		ch, n := c.channel(t, 1), c.node(1)
		api := n.Admin().As(guestOf(n), "test")
		warned := func() (names []string) {
			r := orPanic(adminv1.NewDiagnosticServiceClient(api).Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{"single_copy"}}))
			for _, f := range r.GetFindings() {
				if f.GetSeverity() == adminv1.Severity_SEVERITY_WARNING {
					names = append(names, f.GetObject())
				}
			}
			return names
		}
		ch.exchange("old", "x-delayed-message", amqp.Table{"x-delayed-type": "fanout"})
		ch.declare("due", amqp.Table{"x-queue-type": "quorum"})
		ch.bind("due", "", "old")
		ch.send("old", "", amqp.Table{"x-delay": 20_000}, "stored")
		if got := warned(); got != nil {
			t.Errorf("during the upgrade, doctor warns of %q", got)
		}

		ch.must(c.Nodes[1].FinishUpgrade(false))
		for name, want := range map[string]string{"old": "classic", "new": "quorum", "chosen": "classic"} {
			args := amqp.Table{"x-delayed-type": "fanout"}
			if name == "chosen" {
				args["x-queue-type"] = "classic"
			}
			ch.exchange(name, "x-delayed-message", args)
			if got := n.Broker().State().AnyQueue("/", "amq.delayed."+name).StorageType(); got != want {
				t.Errorf("the store of %s is %s, want %s", name, got, want)
			}
		}
		if got := warned(); !slices.Equal(got, []string{"old"}) {
			t.Errorf("doctor warns of %q, want old", got)
		}

		orPanic(adminv1.NewExchangeServiceClient(api).ConvertExchange(t.Context(),
			&adminv1.ConvertExchangeRequest{Vhost: "/", Name: "old", Type: "quorum"}))
		if got := warned(); got != nil {
			t.Errorf("after the conversion, doctor warns of %q", got)
		}
		if got := bodies(take(t, ch.consume("due", ""), 1)); got[0] != "stored" {
			t.Errorf("got %q, want the message from before the upgrade", got)
		}
	})
}
