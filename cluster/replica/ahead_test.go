package replica

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestSendAhead holds the leader's write until Raft counts the entry as committed, and then fails
// it.
func TestSendAhead(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, 1<<20, nil)
	w.do(put(0, 1, 16))
	n, r := w.leader(nil)
	g, held := n.group, make(chan struct{})
	release := sync.OnceFunc(func() { close(held) })
	defer release()
	n.disk.OnChange(func() { <-held })
	before, op := g.raft.LastIndex(), put(1, 1, 16)
	result := submit(r, op)
	testwait.Within(t, patience, "a follower to store the entry", func() bool { return g.raft.CommitIndex() > before })

	next := &raft.AppendEntriesRequest{PrevLogEntry: before + 1, LeaderCommitIndex: before + 1}
	if got := bounded(next, g.transport.durable()).LeaderCommitIndex; got != before {
		t.Errorf("followers are told that entry %d is committed; the leader has synced %d", got, before)
	}
	admitted := make(chan bool, 1)
	go func() { admitted <- g.admit(&raft.RPC{Command: next, RespChan: make(chan raft.RPCResponse, 1)}) }()
	n.disk.Off()
	release()
	testwait.Returned(t, "the answers", func() {
		if <-result == nil || has(r, op) {
			t.Error("the leader has applied an entry that it could not write")
		}
		if <-admitted {
			t.Error("the member answers for an entry that it could not write")
		}
	})
	if _, next := w.leader(n); !has(next, put(0, 1, 16)) {
		t.Error("the next leader lacks what was confirmed")
	}
}

func TestProposeByWhatIsInFlight(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		inFlight, size int
		lazy           bool
		want           time.Duration
	}{{0, 16, false, 0}, {1, 16, false, untilWoken}, {1, pipelineBytes, false, 0}, {0, 16, true, lazyPause}} {
		p := &proposer{slots: make(chan struct{}, 1), pending: []*block.Op{put(0, 1, c.size)}, urgent: !c.lazy, since: now}
		for range c.inFlight {
			p.slots <- struct{}{}
		}
		if got := p.due(now); got != c.want {
			t.Errorf("%+v: waits %v", c, got)
		}
	}
}
