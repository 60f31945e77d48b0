package management

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/node"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestAdjustNode changes a running node, and shows that what is not allowed changes nothing.
func TestAdjustNode(t *testing.T) {
	t.Parallel()
	r, ctx := start(t), context.Background()
	nodes := adminv1.NewNodeServiceClient(r.local)
	before := node.LogLevel.Level()
	defer node.LogLevel.Set(before)
	_, err := nodes.AdjustNode(ctx, &adminv1.AdjustNodeRequest{Settings: map[string]string{"log.level": "error", "store.sync": "always"}})
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "store.sync") || node.LogLevel.Level() != before {
		t.Errorf("a key that cannot change: %v; the level is %v", err, node.LogLevel.Level())
	}
	refuse := true
	got, err := nodes.AdjustNode(ctx, &adminv1.AdjustNodeRequest{Settings: map[string]string{"log.level": "error", "memory.limit": "4GiB"}, RefuseClients: &refuse})
	must(t, err)
	st, err := nodes.GetNodeStatus(ctx, &adminv1.GetNodeStatusRequest{})
	must(t, err)
	if !got.GetRefuseClients() || len(got.GetSettings()) != 4 || node.LogLevel.Level() != slog.LevelError || st.GetUsage().GetMemoryLimitBytes() != 4<<30 {
		t.Errorf("adjusted: %v, level %v, %v", got, node.LogLevel.Level(), st.GetUsage())
	}
	if conn, err := amqp.Dial("amqp://guest:guest@" + r.node.Addrs()[0] + "/"); err == nil {
		_ = conn.Close()
		t.Error("a client was let in")
	}
	health, err := adminv1.NewDiagnosticServiceClient(r.local).CheckHealth(ctx, &adminv1.CheckHealthRequest{})
	must(t, err)
	if health.GetOk() {
		t.Error("a node that refuses clients is healthy")
	}
	refuse = false
	_, err = nodes.AdjustNode(ctx, &adminv1.AdjustNodeRequest{RefuseClients: &refuse})
	must(t, err)
	_, ch := r.amqp()
	_, err = ch.QueueDeclare("q", false, false, false, false, nil)
	must(t, err)
	must(t, ch.Publish("", "q", false, false, amqp.Publishing{Body: make([]byte, 1234)}))
	testwait.Until(t, "the bytes of the message", func() bool {
		list, err := adminv1.NewQueueServiceClient(r.local).ListQueues(ctx, &adminv1.ListQueuesRequest{CountBytes: true})
		must(t, err)
		return list.GetQueues()[0].GetMessageBytesReady() == 1234
	})
}
