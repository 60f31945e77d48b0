// Package raftfork keeps a Raft member from following a leader that has another history. Packages
// cluster/meta and cluster/replica use it.
//
// Raft assumes that no member forgets. If one is restored from an older copy while all who know
// better are away, it can help to elect a leader that lacks committed entries. That is a fork. When
// an absent member returns, Raft would overwrite its committed entries without a word. If both
// sides have used the same term, Raft would even take different entries for equal.
//
// A [Guard] refuses such a leader, so that the member keeps its log. It goes by two rules, neither
// of which can hold in a group without a fork:
//
//  1. Terms never fall along a log, and a current leader has every committed entry. So it has no
//     later term at or before an entry that this member has applied, and no earlier one at or after.
//  2. An index and a term identify an entry. [Guard.Tag] adds the checksum of the preceding entry
//     to a request, so that the follower can compare it with its own.
//
// A refused leader without a majority steps down, and the members that refused it elect another.
// One that stays has a majority. The member is then on the smaller side, and [Guard.Err] says so.
//
// A Guard is safe for concurrent use. A request in a pipeline costs it no allocation and no read of the log.
package raftfork

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/diskread"
)

// ErrForked means that a member has committed entries that the leader of its group lacks.
var ErrForked = errors.New("its history has forked from that of the other nodes")

// Position names a log entry.
type Position struct{ Index, Term uint64 }

// Encode returns p in the form that Recall reads.
func (p Position) Encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, p.Index), p.Term)
}

// Log is the part of raft.LogStore that a Guard reads.
type Log interface {
	GetLog(index uint64, to *raft.Log) error
}

// Recall decodes the position that a member had applied before it was restarted. It returns the
// zero value unless log still has that entry: a member that has lost it has nothing to protect. It
// fails if the entry cannot be read now.
func Recall(encoded []byte, log Log) (Position, error) {
	if len(encoded) != 16 {
		return Position{}, nil
	}
	p := Position{binary.BigEndian.Uint64(encoded), binary.BigEndian.Uint64(encoded[8:])}
	var entry raft.Log
	err := log.GetLog(p.Index, &entry)
	if diskread.Failed(err) {
		return Position{}, err
	}
	if err != nil || entry.Term != p.Term {
		return Position{}, nil
	}
	return p, nil
}

// Options configure a Guard.
type Options struct {
	Log Log
	// Applied returns the last entry that the member has applied. Recalled is the result of Recall,
	// which stands in until the member has applied as much again.
	Applied  func() Position
	Recalled Position
	// Timeout is Raft's election timeout, which bounds the lease of a leader.
	Timeout time.Duration
	Logger  *slog.Logger
}

// leases is how many timeouts a refused leader must last to show that it has a majority.
const leases = 3

// Guard guards one member.
type Guard struct {
	opts     Options
	raft     atomic.Pointer[raft.Raft] // nil before Start
	started  chan struct{}
	conflict atomic.Pointer[conflict] // the latest; see current
}

// conflict is a refused leader. It is immutable.
type conflict struct {
	leader    string
	term      uint64
	index     uint64 // of an entry on which the two disagree
	committed uint64 // the member's commit index then
	since     time.Time
	lasting   bool // this leader or an earlier one has shown a majority
}

func (c *conflict) err() error {
	return fmt.Errorf("%w: the leader of term %d has another entry %d", ErrForked, c.term, c.index)
}

// New returns the guard of a member.
func New(o Options) *Guard { return &Guard{opts: o, started: make(chan struct{})} }

// Start sets the member's Raft instance, or nil if that has failed to start. Admit waits for it.
func (g *Guard) Start(r *raft.Raft) {
	g.raft.Store(r)
	close(g.started)
}

// Applied returns the last entry that the member has applied, in this run or an earlier one.
func (g *Guard) Applied() Position {
	if p := g.opts.Applied(); p.Index >= g.opts.Recalled.Index && p.Term != 0 {
		return p
	}
	return g.opts.Recalled
}

// current returns the conflict, unless the member has committed more since, which takes a majority
// with its own history.
func (g *Guard) current() *conflict {
	c := g.conflict.Load()
	if c != nil && g.raft.Load().CommitIndex() > c.committed {
		g.conflict.CompareAndSwap(c, nil)
		return nil
	}
	return c
}

// Err wraps ErrForked if a majority follows a leader that this member refuses, and is nil otherwise.
func (g *Guard) Err() error {
	if c := g.current(); c != nil && c.lasting {
		return c.err()
	}
	return nil
}

// Admit reports whether Raft may see an incoming message. If not, Admit has answered it.
func (g *Guard) Admit(m *raft.RPC) bool {
	r := g.raft.Load()
	if r == nil {
		<-g.started
		if r = g.raft.Load(); r == nil {
			return true
		}
	}
	c := g.current()
	var refusal any
	switch request := m.Command.(type) {
	case *raft.AppendEntriesRequest:
		if c = g.judge(c, request.ID, request.Term, func() uint64 { return g.checkEntries(r, request) }); c != nil {
			refusal = new(raft.AppendEntriesResponse) // a pipeline reads it despite the error
		}
	case *raft.InstallSnapshotRequest:
		c = g.judge(c, request.ID, request.Term, func() uint64 {
			return contradicts(g.witness(r, request.Term), Position{request.LastLogIndex, request.LastLogTerm})
		})
		if c != nil {
			_, _ = io.Copy(io.Discard, m.Reader) // the sender reads no response until then
		}
	case *raft.RequestVoteRequest:
		c = c.with(request.Addr)
	case *raft.RequestPreVoteRequest:
		c = c.with(request.Addr)
	default:
		return true
	}
	if c != nil {
		m.Respond(refusal, c.err())
	}
	return c == nil
}

// with returns c if its leader is the candidate. Ids are also the addresses of members.
func (c *conflict) with(candidate []byte) *conflict {
	if c == nil || c.leader != string(candidate) {
		return nil
	}
	return c
}

// judge returns the conflict with the leader of a term, or nil. check returns the index of an entry
// that shows a new one, or 0.
func (g *Guard) judge(c *conflict, leader []byte, term uint64, check func() uint64) *conflict {
	if c != nil && c.term == term && c.leader == string(leader) {
		if !c.lasting && time.Since(c.since) > leases*g.opts.Timeout {
			lasting := *c
			if lasting.lasting = true; g.conflict.CompareAndSwap(c, &lasting) {
				g.opts.Logger.Error("this member keeps its log, and takes no more part in its group", "error", c.err())
			}
		}
		return c
	}
	index := check()
	if index == 0 {
		return nil
	}
	next := &conflict{leader: string(leader), term: term, index: index, since: time.Now(), lasting: c != nil && c.lasting,
		committed: max(g.raft.Load().CommitIndex(), g.Applied().Index)}
	g.conflict.Store(next)
	g.opts.Logger.Warn("a leader with another history is refused", "leader", next.leader, "term", term, "index", index)
	return next
}

// witness returns an entry that the leader of a term must have. A former leader owes none.
func (g *Guard) witness(r *raft.Raft, term uint64) Position {
	// In this order: the entry was committed in no later term than the one that is read after it.
	if p := g.Applied(); term >= max(p.Term, r.CurrentTerm()) {
		return p
	}
	return Position{}
}

// contradicts returns the index of applied if no log can have both entries, and otherwise 0.
func contradicts(applied, theirs Position) uint64 {
	if theirs.Index > 0 && (theirs.Index <= applied.Index && theirs.Term > applied.Term || theirs.Index >= applied.Index && theirs.Term < applied.Term) {
		return applied.Index
	}
	return 0
}

func (g *Guard) checkEntries(r *raft.Raft, request *raft.AppendEntriesRequest) (index uint64) {
	tag := *tagOf(request)
	tagged := len(tag) == tagLen && tag[0] == 0
	last, heartbeat := r.LastIndex(), request.PrevLogEntry == 0 && len(request.Entries) == 0
	// A pipeline only appends, and follows a request that was checked.
	if heartbeat || !tagged && request.PrevLogTerm == request.Term && request.PrevLogEntry >= last {
		return 0
	}
	applied, previous := g.witness(r, request.Term), Position{request.PrevLogEntry, request.PrevLogTerm}
	if index = contradicts(applied, previous); index != 0 {
		return index
	}
	if tagged && g.differs(previous, tag) {
		return previous.Index
	}
	for _, entry := range request.Entries {
		p := Position{entry.Index, entry.Term}
		if index = contradicts(applied, p); index != 0 {
			return index
		}
		// Another type is the owner's stand-in for a compacted entry.
		if p.Index <= last && entry.Type <= raft.LogConfiguration && g.differs(p, checksum(entry)) {
			return p.Index
		}
	}
	return 0
}

// A tag is a zero byte, with which no address begins, the type of an entry, and the checksum of its
// command.
const tagLen = 6

// tagOf returns the place of the tag: a field that Raft reads only in requests without a header.
func tagOf(request *raft.AppendEntriesRequest) *[]byte {
	return &request.Leader //lint:ignore SA1019 the library has no other room in a request
}

func checksum(entry *raft.Log) []byte {
	var sum uint32
	if entry.Type == raft.LogCommand { // the founders of a group may list the members in any order
		sum = crc32.ChecksumIEEE(entry.Data)
	}
	return binary.BigEndian.AppendUint32([]byte{0, byte(entry.Type)}, sum)
}

// tag returns the tag of an entry, or nil if the log does not have it.
func (g *Guard) tag(p Position) []byte {
	var entry raft.Log
	if p.Index == 0 || g.opts.Log.GetLog(p.Index, &entry) != nil || entry.Term != p.Term {
		return nil
	}
	return checksum(&entry)
}

func (g *Guard) differs(p Position, theirs []byte) bool {
	own := g.tag(p)
	return own != nil && !bytes.Equal(own, theirs)
}

// Tag returns a copy of an outgoing request with the checksum of its preceding entry, or the request
// itself if there is none. Only requests outside a pipeline need it. Earlier releases ignore it.
func (g *Guard) Tag(request *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	tag := g.tag(Position{request.PrevLogEntry, request.PrevLogTerm})
	if tag == nil || len(request.Addr) == 0 {
		return request
	}
	tagged := *request
	*tagOf(&tagged) = tag
	return &tagged
}
