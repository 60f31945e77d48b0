package management

import (
	"context"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestStoppedNodes stops a node that leads nothing but an exchange with messages, and then one that
// leads nothing at all. No answer takes the exchange for a queue, and each says what is missing.
func TestStoppedNodes(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	ctx := context.Background()
	a := startClustered(t, "a")
	cluster := adminv1.NewClusterServiceClient(a.local)
	address := a.node.Broker().Cluster().Nodes()[0].Address
	b, c := startClustered(t, "b", address), startClustered(t, "c", address)
	_, ch := c.amqp()
	must(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false,
		amqp.Table{"x-delayed-type": "direct", "x-queue-type": "classic"}))
	_, ch = a.amqp()
	_, err := ch.QueueDeclare("q", true, false, false, false, nil)
	must(t, err)
	must(t, ch.QueueBind("q", "q", "later", false, nil))

	nodes, err := cluster.ListNodes(ctx, &adminv1.ListNodesRequest{})
	must(t, err)
	for i, want := range []uint64{1, 0, 0} {
		if n := nodes.GetNodes()[i]; n.GetQueues() != want {
			t.Errorf("node %s leads %d queues, want %d", n.GetName(), n.GetQueues(), want)
		}
	}
	x, err := adminv1.NewExchangeServiceClient(a.local).GetExchange(ctx, &adminv1.GetExchangeRequest{Vhost: "/", Name: "later"})
	must(t, err)
	if node := x.GetExchange().GetNode(); node != "c" {
		t.Errorf("the exchange is on %q, want c", node)
	}

	gone := func(r *rig, severity adminv1.Severity, evidence string) {
		t.Helper()
		name := r.node.Broker().NodeID()
		r.stop()
		testwait.Until(t, "the node is gone", func() bool { return !a.node.Broker().Cluster().Reachable(name) })
		found, err := adminv1.NewDiagnosticServiceClient(a.local).Diagnose(ctx, &adminv1.DiagnoseRequest{Checks: []string{"nodes"}})
		must(t, err)
		for _, f := range found.GetFindings() {
			if f.GetObject() != "" && (f.GetSeverity() != severity || !strings.Contains(f.GetEvidence(), evidence)) {
				t.Errorf("finding %v, want %v: %s", f, severity, evidence)
			}
		}
	}
	gone(c, adminv1.Severity_SEVERITY_CRITICAL, "it leads exchange 'later' in vhost '/', ")
	p, err := adminv1.NewMessageServiceClient(a.local).PublishMessage(ctx, &adminv1.PublishMessageRequest{Vhost: "/", Exchange: "later", RoutingKey: "q",
		Properties: &adminv1.Properties{Headers: map[string]*adminv1.Value{"x-delay": {Kind: &adminv1.Value_IntValue{IntValue: 1000}}}}})
	must(t, err)
	if want := "exchange 'later' keeps its messages on node 'c', which cannot be reached"; p.GetConfirmed() || p.GetReason() != want {
		t.Errorf("published: %v, want %s", p, want)
	}
	_, err = cluster.RemoveNode(ctx, &adminv1.RemoveNodeRequest{Node: "c"})
	if want := `"c" leads exchange 'later' in vhost '/'; start the node again`; status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), want) {
		t.Errorf("removal: %v, want %s", err, want)
	}
	_, err = cluster.RemoveNode(ctx, &adminv1.RemoveNodeRequest{Node: "c", Force: true})
	must(t, err)
	_, err = adminv1.NewExchangeServiceClient(a.local).DeleteExchange(ctx, &adminv1.DeleteExchangeRequest{Vhost: "/", Name: "later"})
	must(t, err) // it has outlived its node
	gone(b, adminv1.Severity_SEVERITY_WARNING, "it leads no queues")
}
