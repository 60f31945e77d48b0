package raftlag

import (
	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/planted"
)

// ack says that a follower has synced the log of the leader of term, up to index.
type ack struct{ term, index uint64 }

// Answered takes a follower's response, and waits until Raft may see it (rule 4). After an error, Raft
// must not. The owner calls it for each AppendEntries request outside a pipeline.
func (l *Log) Answered(id raft.ServerID, m *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	// Raft counts a follower only for the entries in a request that it has accepted.
	if !response.Success || len(m.Entries) == 0 || planted.On(planted.CountUnsynced) {
		return nil
	}
	a := ack{m.Term, m.Entries[len(m.Entries)-1].Index}
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.acks[id]; a.term > old.term || (a.term == old.term && a.index > old.index) {
		l.acks[id] = a
		l.changed.Broadcast()
	}
	return l.await(a.index, func() bool { return l.othersHave(a) })
}

// othersHave reports whether a holds for a majority of the voters without this one. mu is held.
func (l *Log) othersHave(a ack) bool {
	voters, have := 0, 0
	for _, s := range l.members {
		if s.Suffrage == raft.Voter {
			voters++
		}
		if theirs := l.acks[s.ID]; l.otherVoter(s) && theirs.term == a.term && theirs.index >= a.index {
			have++
		}
	}
	return have > voters/2
}

// AwaitCommit waits until an entry that Raft takes for committed is; see Options.Sole.
func (l *Log) AwaitCommit(index uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.await(index, func() bool { return len(l.members) > 1 })
}

// Pipeline returns p, with each response passed through Answered.
func (l *Log) Pipeline(id raft.ServerID, p raft.AppendPipeline) raft.AppendPipeline {
	held := &pipeline{AppendPipeline: p, answers: make(chan raft.AppendFuture), closed: make(chan struct{})}
	go held.pass(l, id)
	return held
}

type pipeline struct {
	raft.AppendPipeline
	answers chan raft.AppendFuture
	closed  chan struct{}
}

// pass forwards responses until the pipeline is closed. A response that waits holds up later ones.
// That delays no commit: among the responses that wait, the lowest has the support of all others.
func (p *pipeline) pass(l *Log, id raft.ServerID) {
	for refused := false; ; {
		var f raft.AppendFuture
		select {
		case f = <-p.AppendPipeline.Consumer():
		case <-p.closed:
			return
		}
		if refused { // Raft reads no more, but its sender may wait for room before it calls Close
			continue
		}
		if l.Answered(id, f.Request(), f.Response()) != nil {
			f = refusal{f}
		}
		refused = !f.Response().Success
		select {
		case p.answers <- f:
		case <-p.closed:
			return
		}
	}
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements raft.AppendPipeline. It is called once.
func (p *pipeline) Close() error {
	close(p.closed)
	return p.AppendPipeline.Close()
}

// refusal hides an acknowledgement. Raft looks only at the response of a future, not at its error.
type refusal struct{ raft.AppendFuture }

func (refusal) Response() *raft.AppendEntriesResponse { return new(raft.AppendEntriesResponse) }
