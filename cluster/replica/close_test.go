package replica

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// hangingTransport has the heartbeats for one member wait until the line is closed, once hangs is
// set.
type hangingTransport struct {
	*raft.InmemTransport
	to             raft.ServerID
	hangs, waiting *atomic.Bool
	closed         chan struct{}
	once           *sync.Once
}

func (l hangingTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, m *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	if id == l.to && l.hangs.Load() {
		l.waiting.Store(true)
		<-l.closed
	}
	return l.InmemTransport.AppendEntries(id, to, m, answer)
}

func (l hangingTransport) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.InmemTransport.Close()
}

// TestCloseDoesNotWaitForAnswers ends a leader that waits for a member which hangs.
func TestCloseDoesNotWaitForAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 12, 1<<20, nil)
		for _, n := range w.nodes {
			w.stop(n)
		}
		deaf, hangs, waiting := w.nodes[0], new(atomic.Bool), new(atomic.Bool)
		w.line = func(of *raft.InmemTransport) raft.Transport {
			l := hangingTransport{of, raft.ServerID(deaf.id), hangs, waiting, make(chan struct{}), new(sync.Once)}
			t.Cleanup(func() { _ = l.Close() }) // or a test that fails would not end
			return l
		}
		for _, n := range w.nodes[1:] {
			w.start(n)
		}
		leader, _ := w.leader(deaf)
		hangs.Store(true)
		testwait.Within(t, patience, "the leader to wait for an answer", waiting.Load)
		var closed atomic.Bool
		go func(g *Group) {
			_ = g.Close()
			closed.Store(true)
		}(leader.group)
		testwait.Within(t, patience, "the leader to end", closed.Load)
	})
}
