package failover

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// ailments returns why the cluster's health check fails on a node, or "" if it passes.
func ailments(t *testing.T, n *testcluster.Node) string {
	r := must(n.Admin().CheckHealth(t.Context(), &adminv1.CheckHealthRequest{}))
	if r.GetOk() {
		return ""
	}
	return r.String()
}

func diagnosed(t *testing.T, n *testcluster.Node, check string) string {
	return fmt.Sprint(must(n.Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{check}})).GetFindings())
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("got %q, want %q in it", got, want)
	}
}

// withBusyLeader runs a test in which the first node leads the metadata, a quorum queue and a stream.
// write makes a large change to each by way of the second node, within a limit of fake time.
func withBusyLeader(t *testing.T, test func(t *testing.T, c *testcluster.Cluster, write func(limit time.Duration))) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		kinds := []string{"quorum", "stream"}
		for _, kind := range kinds {
			testmust.Succeed(t, declareHere(channelAt(c, c.Nodes[0]), kind, kind, 0))
		}
		ch := channelAt(c, c.Nodes[1])
		testmust.Succeed(t, ch.Confirm(false))
		write := func(limit time.Duration) {
			t.Helper()
			began := time.Now()
			large := began.String() + strings.Repeat("x", 4000)
			for _, kind := range kinds {
				select {
				case <-time.After(limit):
					t.Fatalf("no confirm from the %s within %v", kind, limit)
				case acked := <-publishAside(ch, kind, large):
					if !acked {
						t.Fatalf("the %s has refused a message", kind)
					}
				}
			}
			testmust.Succeed(t, ch.QueueBind("quorum", "", "amq.headers", false, amqp.Table{"large": large}))
			if took := time.Since(began); took > limit {
				t.Fatalf("the writes took %v, want at most %v", took, limit)
			}
		}
		write(5 * time.Second)
		if !c.Nodes[0].Broker().Meta().IsLeader() {
			t.Fatal("the first node does not lead the metadata")
		}
		test(t, c, write)
	})
}

func publishAside(ch *amqp.Channel, queue, body string) <-chan bool {
	confirm := must(ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: []byte(body)}))
	acked := make(chan bool, 1)
	go func() { acked <- confirm.Wait() }()
	return acked
}

func TestLeaderWithoutLargePacketsGivesWay(t *testing.T) {
	testwait.Long(t)
	withBusyLeader(t, func(t *testing.T, c *testcluster.Cluster, write func(time.Duration)) {
		sick, well := c.Nodes[0], c.Nodes[1]
		c.LoseLarge(sick)
		write(15 * time.Second)
		for range 20 { // longer than a preferred leader takes to return
			time.Sleep(2 * time.Second)
			write(time.Second)
		}
		for _, n := range c.Nodes {
			wantText(t, ailments(t, n), "heartbeats but no data")
		}
		wantText(t, diagnosed(t, well, "links"), "node 'n1' carries heartbeats but no data")
		if ready(c, sick, "") || !ready(c, well, "") {
			t.Error("want only the nodes of the majority to be ready")
		}
		c.Heal()
		testwait.Until(t, "health", func() bool { return ailments(t, sick) == "" })
		write(15 * time.Second)
	})
}

func TestLinkWithoutLargePacketsIsRelayed(t *testing.T) {
	testwait.Long(t)
	withBusyLeader(t, func(t *testing.T, c *testcluster.Cluster, write func(time.Duration)) {
		c.LoseLargeBetween(c.Nodes[0], c.Nodes[1])
		write(15 * time.Second)
		wantText(t, diagnosed(t, c.Nodes[2], "links"), "heartbeats but no data")
		c.Heal()
		time.Sleep(20 * time.Second)
		wantText(t, diagnosed(t, c.Nodes[2], "links"), "[]")
		write(time.Second)
	})
}

func TestOtherFaultsChokeNoLink(t *testing.T) {
	testwait.Long(t)
	withBusyLeader(t, func(t *testing.T, c *testcluster.Cluster, write func(time.Duration)) {
		for range 3 {
			c.LoseLarge(c.Nodes[0])
			time.Sleep(5 * time.Second)
			c.Heal()
			time.Sleep(2 * time.Second)
		}
		c.Isolate(c.Nodes[2])
		time.Sleep(12 * time.Second)
		c.Heal()
		c.AwaitLinks()
		c.EachLink(c, func(a, b *testcluster.Node) {
			c.Slow(a, b, 300*time.Millisecond)
			a.SlowDisk(200 * time.Millisecond)
		})
		for range 4 {
			write(time.Minute)
		}
		if strings.Contains(c.Log(), "heartbeats but no data") {
			t.Error("a link was found choked")
		}
	})
}
