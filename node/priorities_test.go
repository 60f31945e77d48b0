package node_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestTwoPrioritiesStayWithQueue sets queue.quorum_priorities on one node only. Each queue keeps
// the order that it was declared with, through conversions and the loss of that node.
func TestTwoPrioritiesStayWithQueue(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t, func(c *config.Config) {
			if c.Node.Name == "n0" {
				c.Queue.QuorumPriorities = config.TwoPriorities
			}
		})
		with, ch := q.channel(t, 0), q.channel(t, 1)
		quorum := amqp.Table{"x-queue-type": "quorum"}
		setVersion := func(version uint32) {
			n := *q.state().Node(q.id(2))
			n.CommandVersion = version
			_, err := q.node(0).Broker().Cluster().Meta().Propose(t.Context(), meta.PutNode{Node: n})
			ch.must(err)
		}
		setVersion(10)
		with.declare("during an upgrade", quorum)
		setVersion(meta.CommandVersion)
		with.declare("converted", quorum)
		with.declare("classic", nil)
		with.declare("own", amqp.Table{"x-queue-type": "quorum", "x-max-priority": 9})
		ch.declare("elsewhere", quorum)
		with.declare("elsewhere", quorum)

		const published, weighted = "0 4 5 9 6 7", "5 9 0 6 7 4"
		for _, name := range []string{"q", "during an upgrade", "converted", "classic", "own", "elsewhere"} {
			for body := range strings.FieldsSeq(published) {
				c, err := with.PublishWithDeferredConfirm("", name, false, false,
					amqp.Publishing{Priority: body[0] - '0', Body: []byte(body)})
				if err != nil || !c.Wait() {
					t.Fatalf("%s was not confirmed by %q, error %v", body, name, err)
				}
			}
		}
		expect := func(name, want string) {
			t.Helper()
			var got []string
			for range strings.FieldsSeq(want) {
				d, _, err := ch.Get(name, true)
				ch.must(err)
				got = append(got, string(d.Body))
			}
			if strings.Join(got, " ") != want {
				t.Errorf("%q delivered the priorities %v, want %s", name, got, want)
			}
		}
		expect("during an upgrade", published)
		expect("classic", published)
		expect("elsewhere", published)
		expect("own", "9 7 6 5 4 0")

		queues := adminv1.NewQueueServiceClient(q.node(1).Admin().As(guestOf(q.node(1)), "test"))
		for _, step := range [][2]string{{"classic", "5 9 0"}, {"quorum", "6 7 4"}} {
			_, err := queues.ConvertQueue(t.Context(), &adminv1.ConvertQueueRequest{Vhost: "/", Name: "converted", Type: step[0]})
			ch.must(err)
			expect("converted", step[1])
		}

		q.stop(0)
		testwait.Until(t, "the next leader to count 4 high messages of 6", func() bool {
			r, _ := queues.GetQueue(t.Context(), &adminv1.GetQueueRequest{Vhost: "/", Name: "q"})
			return r.GetQueue().GetMessagesReadyHigh() == 4 && r.GetQueue().GetMessagesReady() == 6
		})
		expect("q", weighted)
	})
}
