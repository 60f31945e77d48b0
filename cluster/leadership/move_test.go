package leadership

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
	"github.com/brokerd/brokerd/test/kit/testbubble"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestMovesWhileStarting asks a node for moves before it has its queues, as the others may.
func TestMovesWhileStarting(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		s := &moveService{leaders: makeNode(t, "a").Leaders}
		_, move := s.Move(t.Context(), &peerv1.MoveRequest{Queue: 1, To: "b"})
		for what, err := range map[string]error{"move": move, "rebalance": s.Rebalance(&peerv1.RebalanceRequest{}, nothing{})} {
			if status.Code(err) != codes.Unavailable {
				t.Errorf("%s: %v, want %s", what, err, codes.Unavailable)
			}
		}
	})
}

// nothing is a stream that nobody reads.
type nothing struct {
	grpc.ServerStreamingServer[peerv1.RebalanceProgress]
}

func (nothing) Context() context.Context { return context.Background() }

// TestMoveRemembersDeadLetters checks that a moved queue still recognizes a duplicate of a dead
// letter from another node.
func TestMoveRemembersDeadLetters(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, q := startPair(t)
		letter := func(h queue.Handle) {
			t.Helper()
			p := &queue.Publication{SenderRetains: true, Origin: &queue.Origin{Queue: 1 << 20, Run: 1<<64 - 1, First: 1, Open: 1}}
			p.Block.Append(&block.Record{Flags: block.Persistent, RoutingKey: []byte("k"), Properties: []byte{0, 0}})
			answer := make(chan *queue.Batch, 1)
			p.Batch = &queue.Batch{First: 1, Last: 1, Complete: func(b *queue.Batch) { answer <- b }}
			p.Batch.Add()
			h.Publish(p)
			if b := <-answer; b.Lost() || b.Unstored() || len(b.Refused()) > 0 {
				t.Errorf("the letter is not taken: lost %t, unstored %t, refused %v", b.Lost(), b.Unstored(), b.Refused())
			}
		}
		letter(a.Handle(q))
		must(t, a.MoveQueue(t.Context(), "v", "q", "b"))
		now := b.queues.get(q.ID).queue
		letter(a.Handle(q))
		letter(b.Handle(q))
		if s, err := now.Status(); err != nil || s.Ready != 1 {
			t.Errorf("%+v, %v; want one message", s, err)
		}
	})
}

// TestDrainAwaitsSuccessor drains a node while a third one is slow to re-attach its clients. The
// drain must not end before the queue resumes.
func TestDrainAwaitsSuccessor(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a, b, c, q := startThree(t)
		testwait.Until(t, "b to lead", func() bool { return a.MoveQueue(t.Context(), "v", "q", "b") == nil })
		testwait.Until(t, "b to run the queue", func() bool { return b.queues.get(q.ID) != nil })
		testwait.Closed(t, "the queue to go on at b", b.queues.get(q.ID).begun)
		c.hold(t, a)
		release := sync.OnceFunc(c.holding.Unlock)
		defer release()
		began, drained := time.Now(), make(chan struct{})
		go func() {
			defer close(drained)
			_ = b.Drain(t.Context()) // on a busy machine a step may fail, and the next one is taken
		}()
		testwait.Until(t, "a to lead", func() bool { return a.queues.get(q.ID) != nil })
		select {
		case <-drained:
			if time.Since(began) < successorTime {
				t.Error("the drain is over while the queue waits for its clients")
			}
		case <-time.After(time.Second):
		}
		release()
		testwait.Closed(t, "the drain", drained)
	})
}
