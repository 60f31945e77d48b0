package peer

import (
	"errors"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// noLog is for a queue that has nothing to be stored.
type noLog struct{ block.Log }

// TestClaimOverEndedLink checks that deliveries claimed over a link that has just ended are ready
// for the next link. A node that was suspended reads such calls.
func TestClaimOverEndedLink(t *testing.T) {
	q := queue.New(queue.Options{ID: 1, Name: "q", Log: noLog{}})
	defer q.Stop()
	p := &queue.Publication{}
	p.Block.Append(&block.Record{Properties: []byte{0, 0}})
	q.Publish(p)
	piece, _, ok, err := q.Get(false)
	if !ok || err != nil {
		t.Fatal(ok, err)
	}
	held := queue.Range{First: piece.First, Last: piece.First}
	q.Settle(&queue.Settlement{Outcome: queue.Cut, Ranges: []queue.Range{held}})
	s := &serverLink{ended: true}
	err = s.claim(q, &peerv1.Call{Queue: 1, Unsettled: appendRanges(nil, []queue.Range{held})}, &peerv1.Reply{})
	if !errors.Is(err, errEnded) {
		t.Errorf("claimed over a link that has ended: %v", err)
	}
	if st, err := q.Status(); err != nil || st.Ready != 1 || st.Unacked != 0 {
		t.Errorf("%+v, %v; want the message ready", st, err)
	}
}
