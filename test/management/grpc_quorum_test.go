package management

import (
	"context"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestQuorumQueues(t *testing.T) {
	t.Parallel()
	r := start(t)
	ctx := context.Background()
	queues := adminv1.NewQueueServiceClient(r.local)
	for _, q := range []*adminv1.Queue{{Name: "q", Type: "quorum"}, {Name: "c", Type: "classic"}} {
		q.Vhost, q.Durable = "/", true
		for _, want := range []bool{true, false} {
			made, err := queues.DeclareQueue(ctx, &adminv1.DeclareQueueRequest{Queue: q})
			must(t, err)
			if made.GetCreated() != want {
				t.Errorf("%s: created %v, want %v", q.GetName(), made.GetCreated(), want)
			}
		}
	}
	_, err := queues.DeclareQueue(ctx, &adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: "/", Name: "t", Type: "quorum"}})
	wantCode(t, err, codes.FailedPrecondition)
	list, err := queues.ListQueues(ctx, &adminv1.ListQueuesRequest{Vhost: "/"})
	must(t, err)
	shown := ""
	for _, q := range list.GetQueues() {
		shown += fmt.Sprintln(q.GetName(), q.GetType(), len(q.GetMembers()), len(q.GetOnline()), q.GetArguments()["x-queue-type"].GetStringValue())
	}
	if shown != "c classic 0 0 \nq quorum 1 1 quorum\n" {
		t.Errorf("listed:\n%s", shown)
	}
	one, err := queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: "q"})
	must(t, err)
	if q := one.GetQueue(); q.GetType() != "quorum" || len(q.GetMembers()) != 1 {
		t.Errorf("shown: %v", q)
	}
}

// TestNewQueueHasALeaderSoon asks for messages of a queue whose group is being made.
func TestNewQueueHasALeaderSoon(t *testing.T) {
	r := start(t)
	queues := adminv1.NewQueueServiceClient(r.local)
	_, err := queues.DeclareQueue(t.Context(), &adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: "/", Name: "q", Type: "quorum", Durable: true}})
	must(t, err)
	_, err = queues.PeekMessages(t.Context(), &adminv1.PeekMessagesRequest{Vhost: "/", Name: "q"})
	must(t, err)
}
