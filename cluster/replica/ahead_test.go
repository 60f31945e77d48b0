package replica

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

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
	for _, c := range []struct {
		inFlight, size int
		lazy           bool
		after          time.Duration
		want           bool
	}{{0, 16, false, 0, true}, {1, 16, false, time.Hour, false}, {1, pipelineBytes, false, 0, true},
		{0, 16, true, lazyPause - 1, false}, {0, 16, true, lazyPause, true}} {
		synctest.Test(t, func(t *testing.T) {
			p := &proposer{r: newLeaderLog(nil, 1), slots: make(chan struct{}, 1)}
			for range c.inFlight {
				p.slots <- struct{}{}
			}
			for range 2 { // the second round reuses the timer
				op := put(0, 1, c.size)
				op.Lazy = c.lazy
				p.r.Submit(op)
				time.Sleep(c.after)
				synctest.Wait()
				if got := p.due(); got != c.want {
					t.Errorf("%+v: due is %t", c, got)
				} else if got {
					<-p.r.wake
				}
				p.r.take()
			}
		})
	}
}
