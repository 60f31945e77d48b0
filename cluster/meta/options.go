package meta

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/machine"
)

// Options configure a Group.
type Options struct {
	// Dir holds the Raft log and snapshots; it is created. One process may have it open.
	Dir string
	// NodeID identifies this member, and must not change while Dir exists. It is also the member's
	// Raft address, which the Transport resolves.
	NodeID string
	// Logger defaults to slog.Default().
	Logger *slog.Logger
	// Bootstrap makes an empty Dir the first and only member of a new group, or one of its first
	// Members. It has no effect on a Dir with content.
	Bootstrap bool
	// Members lists the initial members of a new group, including this one, if there are several.
	// All must be bootstrapped with the same list. The first MaxVoters in id order are voters.
	Members []string
	// Version caps the command version that this member applies and proposes, to emulate an older
	// release. The default is CommandVersion.
	Version uint32
	// Transport connects the members by their ids, LocalAddr included; the group closes it. If nil
	// the group can have no other members.
	Transport raft.Transport
	// Forward sends a request of at most MaxForwardLen bytes to another member's HandleForward, and
	// returns the response. An error that wraps ErrNotSent means that the request certainly did not
	// arrive; after any other error it may have. Forward must return when ctx ends. If it is nil,
	// only the leader can propose.
	Forward func(ctx context.Context, member string, request []byte) (response []byte, err error)
	// Reachable reports whether a member is reachable. It is used in error texts, and may be nil.
	Reachable func(member string) bool
	// ElectionTimeout is how long a follower waits for the leader before it starts an election, and
	// how long a leader waits for a majority before it steps down. The default is 2 s. A sole
	// member does not wait; see also Group.Succeed.
	ElectionTimeout time.Duration
	// Joining means that the node may have been stopped during its first join, so its log may not
	// list it as a member yet.
	Joining bool
	// Peers returns the ids of the other nodes, which a member asks after SetAside. It may be nil.
	Peers func() []string
	// Witnesses guard against a rollback of this member and against a fork. It may be nil.
	Witnesses Witnesses
	// Machine may delay writes, and shorten the log.
	Machine machine.Machine
	// ScrubInterval is the pause between two verifications of the files; 0 turns them off.
	ScrubInterval time.Duration

	// HistoryBytes bounds the memory of [Group.Revisions], if it is positive and below the default.
	HistoryBytes int64

	// OnApply is called for every State that differs from the one before, in order, before readers
	// can see it and before the Propose calls that made it return. changes are in the order in
	// which they happened; one entity may occur more than once. They omit what SetManagedBy does, so
	// they may be empty. When a snapshot is restored old and changes are nil. The first calls come
	// during Open, for what is in the log. It runs on the apply goroutine: it must not call methods
	// of the Group, and while it runs nothing else is applied.
	OnApply func(old, new *State, changes []Change)

	// OnApplied is called once State reflects the entry at index, even if that entry changed
	// nothing. term is the entry's term, or 0 if unknown. It must not block. See Group.Committed.
	OnApplied func(index, term uint64)

	// DefaultRights are those of DefaultUser; nil for an administrator with full permissions.
	DefaultRights *Rights
	// DefaultVHost, DefaultUser and DefaultPassword describe the vhost and the user that a new
	// group creates. They default to "/", "guest" and "guest".
	DefaultVHost, DefaultUser, DefaultPassword string
	// PasswordHash is the algorithm for new passwords, as for HashPasswordAs.
	PasswordHash string

	// noTrailingLogs makes a snapshot replace the whole log. Only tests set it.
	noTrailingLogs bool
}

// withDefaults returns o with everything set, or an error that says what is missing.
func (o Options) withDefaults() (Options, error) {
	if o.Dir == "" || o.NodeID == "" {
		return o, fmt.Errorf("%w: a metadata group needs a directory and a node id", ErrInvalidArgument)
	}
	if o.Version > CommandVersion {
		return o, fmt.Errorf("%w: command version %d, this release has %d", ErrInvalidArgument, o.Version, CommandVersion)
	}
	o.Version = cmp.Or(o.Version, CommandVersion)
	if len(o.Members) > 0 && !slices.Contains(o.Members, o.NodeID) {
		return o, fmt.Errorf("%w: first members %q without this node, %q", ErrInvalidArgument, o.Members, o.NodeID)
	}
	if o.Transport != nil && string(o.Transport.LocalAddr()) != o.NodeID {
		return o, fmt.Errorf("%w: transport of address %q, must be the node id %q", ErrInvalidArgument, o.Transport.LocalAddr(), o.NodeID)
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	o.ElectionTimeout = cmp.Or(o.ElectionTimeout, 2*time.Second)
	if o.Transport == nil {
		_, o.Transport = raft.NewInmemTransport(raft.ServerAddress(o.NodeID))
	}
	o.DefaultVHost = cmp.Or(o.DefaultVHost, "/")
	o.DefaultUser = cmp.Or(o.DefaultUser, "guest")
	o.DefaultPassword = cmp.Or(o.DefaultPassword, "guest")
	return o, nil
}

// raftConfig returns the settings of the Raft library.
func (o Options) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(o.NodeID)
	c.Logger = raftLog{hclog.NewNullLogger(), o.Logger.With("group", "meta")}
	c.HeartbeatTimeout = o.ElectionTimeout
	c.ElectionTimeout = o.ElectionTimeout
	// A node that is short of CPU time may take half a second to answer. Stepping down for that
	// costs seconds, and the next leader is no faster. A long lease is safe because reads do not
	// rely on it (Group.ReadIndex).
	c.LeaderLeaseTimeout = o.ElectionTimeout
	// commitNotifier informs followers whose clients are waiting, so the leader's empty messages
	// can be rare, which saves CPU time when idle. They still reveal that a restarted member needs
	// a new connection.
	c.CommitTimeout = max(o.ElectionTimeout/8, time.Millisecond)
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	// The group decides itself when a snapshot is due, because one entry may hold hundreds of
	// commands; this is only the backstop for a log of very many small ones.
	c.SnapshotInterval = 2 * time.Minute
	c.SnapshotThreshold = 4 * uint64(usualCompaction.commands)
	c.TrailingLogs = compactionOn(o.Machine).trailing
	if o.noTrailingLogs {
		c.TrailingLogs = 0
	}
	return c
}

// Rights are the tags of a user and its permissions in one vhost.
type Rights struct {
	Tags                   []string
	Configure, Write, Read string
}
