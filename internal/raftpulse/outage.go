package raftpulse

import (
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A Raft leader doubles its pause with each failure to send a member entries, up to 10 s, and nothing
// ends that pause early. A member that returns would stay behind for so long, although it answers
// heartbeats. So the transport holds a repeated failure back until the member answers one. Raft then
// has counted only a few failures.

const (
	// quickFailures is how many failures in a row Raft sees at once. Its pauses after them add up to
	// 80 ms, and a new connection ends most failures.
	quickFailures = 4
	// outagePoll is how often a request that is held back checks whether Raft still needs the member.
	outagePoll = time.Second
)

// outages has an entry for each member whose last request with entries or a snapshot has failed.
type outages struct {
	mu       sync.Mutex
	byMember map[raft.ServerID]*outage
}

type outage struct {
	failures int
	answered chan struct{} // closed by the next answered heartbeat; nil if no request waits
}

// fail counts a failure. It returns a channel that the member's next answer closes, or nil if Raft is
// to learn of the failure at once.
func (s *outages) fail(id raft.ServerID) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byMember[id] == nil {
		s.byMember[id] = new(outage)
	}
	o := s.byMember[id]
	o.failures++
	if o.failures <= quickFailures {
		return nil
	}
	if o.answered == nil {
		o.answered = make(chan struct{})
	}
	return o.answered
}

// release ends the waits for a member. With over it also forgets the member's failures.
func (s *outages) release(id raft.ServerID, over bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.byMember[id]; o != nil && o.answered != nil {
		close(o.answered)
		o.answered = nil
	}
	if over {
		delete(s.byMember, id)
	}
}

// AppendEntries implements raft.Transport.
func (t *Transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, m *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	if err := t.awaitRemoval(id, m); err != nil {
		return err
	}
	err := t.Transport.AppendEntries(id, to, m, answer)
	heartbeat := m.PrevLogEntry == 0 && len(m.Entries) == 0
	switch {
	case err == nil:
		t.outages.release(id, !heartbeat)
	case !heartbeat:
		if answered := t.outages.fail(id); answered != nil {
			t.awaitAnswer(id, m.Term, answered)
		}
	}
	return err
}

// InstallSnapshot implements raft.Transport. It closes data before it holds a failure back, because an
// open snapshot can block compaction. Raft then closes it again.
func (t *Transport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, m *raft.InstallSnapshotRequest, answer *raft.InstallSnapshotResponse,
	data io.Reader) error {
	err := t.Transport.InstallSnapshot(id, to, m, answer, data)
	if err == nil {
		t.outages.release(id, true)
	} else if answered := t.outages.fail(id); answered != nil {
		if snapshot, ok := data.(io.Closer); ok {
			_ = snapshot.Close() // it was only read
		}
		t.awaitAnswer(id, m.Term, answered)
	}
	return err
}

// awaitAnswer waits until answered is closed, or until the leader of term has no more use for the member.
func (t *Transport) awaitAnswer(id raft.ServerID, term uint64, answered <-chan struct{}) {
	poll := time.NewTicker(outagePoll)
	defer poll.Stop()
	for t.leads(id, term) {
		select {
		case <-answered:
			return
		case <-t.stop:
			return
		case <-poll.C:
		}
	}
	t.outages.release(id, true)
}

// leads reports whether this member is the leader of term, and id is in its group.
func (t *Transport) leads(id raft.ServerID, term uint64) bool {
	r := t.member.Load()
	if r == nil || r.State() != raft.Leader || r.CurrentTerm() != term {
		return false
	}
	return slices.ContainsFunc(t.Members(), func(s raft.Server) bool { return s.ID == id })
}
