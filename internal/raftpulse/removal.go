package raftpulse

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/tasks"
)

// A member stands for no election once its log has a configuration in which it has no vote. If only
// it had that entry when the leader failed, it would also refuse its vote to the others, whose logs
// are shorter and who still count on it. So the leader sends it the entry only after the commit,
// which does not need that member.

// removalPoll is how often a request that is withheld checks for the commit.
const removalPoll = 2 * time.Millisecond

// awaitRemoval returns when m may be sent to id. It fails if this member stops leading first.
func (t *Transport) awaitRemoval(id raft.ServerID, m *raft.AppendEntriesRequest) error {
	for _, e := range m.Entries {
		// An entry of an earlier term may be superseded by one in which commits need the member.
		if e.Type != raft.LogConfiguration || e.Term != m.Term || e.Index <= m.LeaderCommitIndex || hasVote(id, e) {
			continue
		}
		for r := t.member.Load(); r != nil && r.CommitIndex() < e.Index; {
			if r.State() != raft.Leader || r.CurrentTerm() != m.Term || !tasks.SleepUnless(t.stop, removalPoll) {
				return raft.ErrLeadershipLost
			}
		}
	}
	return nil
}

func hasVote(id raft.ServerID, configuration *raft.Log) bool {
	return slices.ContainsFunc(raft.DecodeConfiguration(configuration.Data).Servers, func(s raft.Server) bool {
		return s.ID == id && s.Suffrage == raft.Voter
	})
}

// WithholdRemoval makes p, a pipeline to id, withhold that member's removal as AppendEntries does. The
// owner must apply it to each pipeline that it gives to Raft.
func (t *Transport) WithholdRemoval(id raft.ServerID, p raft.AppendPipeline) raft.AppendPipeline {
	return withholdingPipeline{p, t, id}
}

type withholdingPipeline struct {
	raft.AppendPipeline
	transport *Transport
	id        raft.ServerID
}

func (p withholdingPipeline) AppendEntries(m *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.transport.awaitRemoval(p.id, m); err != nil {
		return nil, err
	}
	return p.AppendPipeline.AppendEntries(m, answer)
}
