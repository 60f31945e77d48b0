package node_test

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// TestCommitAcrossALinkReset commits an acknowledgement through another node while the classic
// queue's disk hangs. The link breaks, and the node sends it again when the message is already gone.
func TestCommitAcrossALinkReset(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		home, ch := c.channel(t, 0), c.channel(t, 1)
		home.declare("jobs", nil)
		home.send("", "jobs", nil, "a job")
		tx := orPanic(orPanic(c.DialAMQP(c.Nodes[1].URL())).Channel())
		noError(t, tx.Tx())
		job := <-orPanic(tx.Consume("jobs", "", false, false, false, false, nil))
		noError(t, job.Ack(false))

		c.Nodes[0].HangDisk()
		committed := make(chan error, 1)
		go func() { committed <- tx.TxCommit() }()
		time.Sleep(100 * time.Millisecond) // fake time: the acknowledgement reaches the queue
		c.Reset(c.Nodes[0], c.Nodes[1])
		select {
		case err := <-committed:
			t.Fatalf("the commit has ended with %v before the disk has stored it", err)
		case <-time.After(2 * time.Second):
		}
		c.Nodes[0].MendDisk()
		noError(t, <-committed)
		ch.holdsExactly(t, "jobs")
	})
}
