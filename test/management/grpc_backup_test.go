package management

import (
	"context"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/block"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestRestoreSlowly fills a queue for longer than it would be there unused, and one that is deleted
// meanwhile.
func TestRestoreSlowly(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1)
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		ch := s.channel()
		var b block.Block
		b.Append(&block.Record{Body: []byte("body")})
		message := block.AppendStored(nil, block.Header{Count: 1}, b.Records)
		queues := adminv1.NewQueueServiceClient(s.admin)
		for _, deleted := range []bool{true, false} {
			_, err := ch.QueueDeclare("q", false, false, false, false, amqp.Table{"x-expires": 1000})
			must(t, err)
			stream, err := adminv1.NewBackupServiceClient(s.admin).RestoreQueue(ctx)
			must(t, err)
			must(t, stream.Send(&adminv1.RestoreQueueRequest{Vhost: "/", Name: "q", Blocks: message}))
			testwait.Until(t, "the first message is there", func() bool {
				q, err := queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: "q"})
				must(t, err)
				return q.GetQueue().GetMessagesReady() == 1
			})
			if deleted {
				_, err := ch.QueueDelete("q", false, false, false)
				must(t, err)
			} else {
				_, err := ch.QueueDeclare("unused", false, false, false, false, amqp.Table{"x-expires": 1000})
				must(t, err)
				testwait.Until(t, "a queue that is not filled expires", func() bool {
					_, err := queues.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: "unused"})
					return status.Code(err) == codes.NotFound
				})
			}
			must(t, stream.Send(&adminv1.RestoreQueueRequest{Blocks: message}))
			answer, err := stream.CloseAndRecv()
			if deleted {
				wantCode(t, err, codes.NotFound)
				continue
			}
			if err != nil || answer.GetMessages() != 2 {
				t.Errorf("%v, %v", answer, err)
			}
		}
		logs, err := adminv1.NewWatchServiceClient(s.admin).WatchLogs(ctx, &adminv1.WatchLogsRequest{Tail: 1000, NoFollow: true})
		must(t, err)
		named := 0
		for {
			line, err := logs.Recv()
			if err != nil {
				break
			}
			for _, a := range line.GetAttributes() {
				if a.GetKey() == "request" && strings.Contains(line.String(), "RestoreQueue") && strings.Contains(a.GetValue(), `"q"`) {
					named++
				}
			}
		}
		if named != 2 {
			t.Errorf("%d lines of the log say which queue was filled, want 2", named)
		}
	})
}

// TestSaveAgain saves queues twice, the second time from where the first ended: only what one node
// leads for good has its offsets still.
func TestSaveAgain(t *testing.T) {
	t.Parallel()
	r := start(t)
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	for _, kind := range []string{"classic", "quorum"} {
		_, err := adminv1.NewQueueServiceClient(r.local).DeclareQueue(ctx, &adminv1.DeclareQueueRequest{
			Queue: &adminv1.Queue{Vhost: "/", Name: kind, Type: kind, Durable: true}})
		must(t, err)
	}
	_, ch := r.amqp()
	must(t, ch.Confirm(false))
	client := adminv1.NewBackupServiceClient(r.local)
	list, err := client.ListBackup(ctx, &adminv1.ListBackupRequest{})
	must(t, err)
	saved := 0
	for {
		part, err := list.Recv()
		if err != nil {
			break
		}
		for _, q := range part.GetQueues() {
			c, err := ch.PublishWithDeferredConfirm("", q.GetName(), false, false, amqp.Publishing{Body: []byte("body")})
			must(t, err)
			if !c.Wait() {
				t.Fatal("not confirmed")
			}
			request := &adminv1.SaveQueueRequest{Id: q.GetId()}
			for again := range 2 {
				stream, err := client.SaveQueue(ctx, request)
				must(t, err)
				var end *adminv1.SavedQueue
				for end == nil {
					m, err := stream.Recv()
					must(t, err)
					end = m.GetEnd()
				}
				if want := again == 1 && q.GetName() == "classic"; end.GetPartial() != want || end.GetMessages() != 1 {
					t.Errorf("%s, time %d: %v", q.GetName(), again, end)
				}
				request.From, request.Epoch = end.GetNext(), end.GetEpoch()
				saved++
			}
		}
	}
	if saved != 4 {
		t.Errorf("%d times saved", saved)
	}
}
