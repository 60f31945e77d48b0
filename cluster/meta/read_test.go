package meta

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// lateAnswers is a transport that can keep the answers of followers back. It has no pipelines.
type lateAnswers struct {
	*raft.InmemTransport
	until atomic.Pointer[chan struct{}] // is closed; nil for at once
}

func (l *lateAnswers) AppendEntries(id raft.ServerID, to raft.ServerAddress, r *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	err := l.InmemTransport.AppendEntries(id, to, r, answer)
	if until := l.until.Load(); until != nil && err == nil {
		<-*until
	}
	return err
}

func (l *lateAnswers) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// TestReadIndexAfterPause asks a leader that finds the answers of its followers from before it
// stood still, when another member leads already: they do not say that nothing has changed since.
func TestReadIndexAfterPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, t.TempDir())
		t.Cleanup(net.close)
		transports := map[string]*lateAnswers{}
		net.opts = func(o *Options) {
			l := &lateAnswers{InmemTransport: o.Transport.(*raft.InmemTransport)}
			transports[o.NodeID], o.Transport = l, l
		}
		for _, id := range ids(3) {
			net.start(id, ids(3))
		}
		lead, next := net.leader(), net.follower()
		id := lead.opts.NodeID

		answers := make(chan struct{})
		transports[id].until.Store(&answers)
		time.Sleep(lead.opts.ElectionTimeout / 4) // for each follower to answer; the leader does not miss that yet
		net.isolate(id, true)
		next.commits.elect()
		testwait.Until(t, "another leader", next.IsLeader)
		propose(t, next, queue("new"))
		if !lead.IsLeader() {
			t.Fatal("the former leader knows already")
		}

		read := make(chan error, 1)
		go func() { read <- lead.ReadIndex(t.Context()) }()
		synctest.Wait()
		transports[id].until.Store(nil)
		close(answers)
		synctest.Wait()
		net.isolate(id, false)
		if err := <-read; err != nil || lead.State().Queue("/", "new") == nil {
			t.Errorf("read: %v, and the queue that was declared before is %v", err, lead.State().Queue("/", "new"))
		}
	})
}
