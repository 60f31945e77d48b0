package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// gatedTransport holds up the entries for one member as long as gate is locked. Heartbeats go on.
type gatedTransport struct {
	*raft.InmemTransport
	gate *tasks.RWMutex
	to   raft.ServerID
}

func (l gatedTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := l.InmemTransport.AppendEntriesPipeline(id, to)
	if err != nil || id != l.to {
		return p, err
	}
	return slowPipeline{p, l.gate}, nil
}

type slowPipeline struct {
	raft.AppendPipeline
	gate *tasks.RWMutex
}

func (p slowPipeline) AppendEntries(m *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.gate.RLock()
	defer p.gate.RUnlock()
	return p.AppendPipeline.AppendEntries(m, answer)
}

// TestLaggingFollowerCatchesUpWhenIdle has a member fall behind on a slow line. Once that is fast
// again the member gets all it needs, though nobody writes anything any more.
func TestLaggingFollowerCatchesUpWhenIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 11, 1<<20, nil)
		for _, n := range w.nodes {
			w.stop(n)
		}
		slow, gate := w.nodes[0], new(tasks.RWMutex)
		w.commitTimeout = time.Hour
		w.line = func(of *raft.InmemTransport) raft.Transport { return gatedTransport{of, gate, raft.ServerID(slow.id)} }
		for _, n := range w.nodes {
			w.start(n)
		}
		leader, _ := w.leader(slow)
		piped := uint64(0)
		testwait.Within(t, patience, "entries to go through the pipeline", func() bool {
			w.do(put(piped, 1, 16))
			piped++
			return piped > 10 && slow.group.raft.LastIndex() == leader.group.raft.LastIndex()
		})
		gate.Lock()
		for i := range uint64(5 * maxSent) {
			w.do(put(piped+i, 1, 16))
		}
		gate.Unlock()
		testwait.Within(t, patience, "the member to have everything", func() bool { return slow.group.raft.LastIndex() == leader.group.raft.LastIndex() })
	})
}
