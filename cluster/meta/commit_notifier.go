package meta

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/internal/raftpulse"
	"github.com/brokerd/brokerd/internal/tasks"
)

// commitNotifier lets a follower apply a committed entry without waiting for the leader's next
// message, which at low load comes up to CommitTimeout later. A follower that forwarded a proposal
// or a read learns of the commit from the response. commitNotifier then injects the empty
// AppendEntries request that the leader would have sent. It wraps the transport, because Raft
// accepts messages in no other way.
//
// This is safe because the request names the committed entry, by index and term, as the previous
// entry. Raft accepts it only if its log holds that entry, and thus all earlier ones. The request
// carries Raft's current term and leader; if they change in the meantime, Raft rejects it as stale.
type commitNotifier struct {
	*raftpulse.Transport
	log         *raftlag.Log
	state       func() *State
	memberGuard memberGuard
	wake        chan struct{} // capacity 1
	wg          sync.WaitGroup
	raft        atomic.Pointer[raft.Raft] // nil until start
	stored      atomic.Uint64             // last stored index; Raft's LastIndex lags slightly behind it

	mu          sync.Mutex
	index, term uint64 // the greatest entry that callers wait for
	until       time.Time

	// requests numbers the AppendEntries requests. followed holds, for each follower, the number of
	// the last request that it accepted.
	requests uint64
	followed map[raft.ServerID]uint64
}

// notifyTimeout is when a notification expires. The leader's own messages have arrived by then.
const notifyTimeout = 500 * time.Millisecond

// newCommitNotifier starts to pass on the messages of a transport.
func newCommitNotifier(t raft.Transport, log *raftlag.Log, state func() *State, g memberGuard) *commitNotifier {
	n := &commitNotifier{log: log, state: state, memberGuard: g, wake: make(chan struct{}, 1), followed: make(map[raft.ServerID]uint64)}
	n.Transport = raftpulse.NewTransport(t, n.admit, g.barred)
	return n
}

// AppendEntries implements raft.Transport.
func (n *commitNotifier) AppendEntries(id raft.ServerID, target raft.ServerAddress, r *raft.AppendEntriesRequest,
	response *raft.AppendEntriesResponse) error {
	now := n.nextRequest()
	err := n.Transport.AppendEntries(id, target, n.memberGuard.fork.Tag(r), response)
	if err != nil {
		return err
	}
	if response.Success {
		n.mu.Lock()
		n.followed[id] = max(n.followed[id], now)
		n.mu.Unlock()
	}
	return n.log.Answered(id, r, response)
}

// AppendEntriesPipeline implements raft.Transport.
func (n *commitNotifier) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := n.Transport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	return n.WithholdRemoval(id, n.log.Pipeline(id, p)), nil
}

// RequestVote implements raft.Transport. Every election needs it, whatever the pre-vote said.
func (n *commitNotifier) RequestVote(id raft.ServerID, target raft.ServerAddress, r *raft.RequestVoteRequest,
	response *raft.RequestVoteResponse) error {
	if !n.memberGuard.mayVote(string(id)) { // first: it may raise the fence
		return errUnvouched
	}
	return n.Transport.RequestVote(id, target, r, response)
}

// nextRequest returns the number of a request that begins now.
func (n *commitNotifier) nextRequest() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.requests++
	return n.requests
}

// followedSince counts the members that have accepted a request numbered higher than request.
func (n *commitNotifier) followedSince(request uint64, members []string) (count int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range members {
		if n.followed[raft.ServerID(id)] > request {
			count++
		}
	}
	return count
}

// Close implements raft.WithClose.
func (n *commitNotifier) Close() error {
	defer n.wg.Wait()
	return n.Transport.Close()
}

// admit filters an incoming message through the guard, skipApplied and skipSnapshot.
func (n *commitNotifier) admit(rpc *raft.RPC) bool {
	if !n.memberGuard.admit(rpc) {
		return false
	}
	n.log.Admit(rpc) // first: an entry that is applied may not be synced yet
	r := n.raft.Load()
	if r == nil {
		return true
	}
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		rpc.Command = skipApplied(request, r.AppliedIndex(), r.LastIndex())
	case *raft.InstallSnapshotRequest:
		if request.Term == r.CurrentTerm() && request.LastLogIndex < r.AppliedIndex() {
			skipSnapshot(rpc, request, n.log)
			return false
		}
	}
	return true
}

// Committed tells this member that the entry with this index and term is committed, because another
// member has applied it (Options.OnApplied). This member can then apply it without waiting for the
// leader. Committed does not block.
func (g *Group) Committed(index, term uint64) { g.commits.notify(index, term) }

// notify records a committed entry that callers are waiting for.
func (n *commitNotifier) notify(index, term uint64) {
	if term == 0 {
		return
	}
	n.mu.Lock()
	if index > n.index {
		n.index, n.term, n.until = index, term, time.Now().Add(notifyTimeout)
	}
	n.mu.Unlock()
	tasks.Signal(n.wake)
}

func (n *commitNotifier) due() (index, term uint64, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.index <= n.state().Index() || time.Now().After(n.until) {
		n.index = 0
		return 0, 0, false
	}
	return n.index, n.term, true
}

func (n *commitNotifier) forget(index uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.index == index {
		n.index = 0
	}
}

// start begins to tell r of commits.
func (n *commitNotifier) start(r *raft.Raft) {
	n.Start(r)
	n.raft.Store(r)
	n.wg.Go(func() {
		for {
			if !tasks.Await(n.wake, n.Closed()) {
				return
			}
			if index, term, ok := n.due(); ok && max(r.LastIndex(), n.stored.Load()) >= index {
				// Once is enough: if Raft has another entry there, that will soon be overwritten by
				// the leader.
				n.forget(index)
				n.sendCommit(r, index, term)
			}
		}
	})
}

// notifyingLog wakes the notifier when an entry arrives that is already known to be committed.
type notifyingLog struct {
	*raftlag.Log
	commits *commitNotifier
}

// StoreLogs implements raft.LogStore.
func (l notifyingLog) StoreLogs(entries []*raft.Log) error {
	if err := l.Log.StoreLogs(entries); err != nil || len(entries) == 0 {
		return err
	}
	l.commits.stored.Store(entries[len(entries)-1].Index)
	if _, _, ok := l.commits.due(); ok {
		tasks.Signal(l.commits.wake)
	}
	return nil
}

// timeoutNow makes its receiver start an election immediately.
var timeoutNow = raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}

// electOther makes another member start an election.
func (n *commitNotifier) electOther(id string) error {
	return n.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id), &timeoutNow, new(raft.TimeoutNowResponse))
}

// elect makes this member start an election.
func (n *commitNotifier) elect() {
	if n.memberGuard.barred() != nil {
		return
	}
	n.wg.Go(func() { n.Inject(&timeoutNow, n.Closed()) })
}

// sendCommit injects one commit notification and waits until Raft has processed it.
func (n *commitNotifier) sendCommit(r *raft.Raft, index, term uint64) {
	// Read the term first. If the leader read next belongs to a later term, Raft rejects the
	// request as stale.
	current := r.CurrentTerm()
	address, id := r.LeaderWithID()
	if id == "" || address == n.LocalAddr() {
		return
	}
	leader := n.EncodePeer(id, address)
	request := &raft.AppendEntriesRequest{
		RPCHeader:         raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: leader},
		Term:              current,
		PrevLogEntry:      index,
		PrevLogTerm:       term,
		LeaderCommitIndex: index,
	}
	tasks.Await(n.Inject(request, n.Closed()), n.Closed())
}
