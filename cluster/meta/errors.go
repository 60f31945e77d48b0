package meta

import (
	"errors"
	"fmt"
)

// Reasons for rejecting a command. Propose wraps all but ErrInvalidArgument and ErrChanged in a *NameError.
var (
	ErrNoVHost         = errors.New("no such vhost")
	ErrNoUser          = errors.New("no such user")
	ErrNoExchange      = errors.New("no such exchange")
	ErrNoQueue         = errors.New("no such queue")
	ErrNoPolicy        = errors.New("no such policy")
	ErrNoParameter     = errors.New("no such parameter")
	ErrNoObject        = errors.New("no such object")           // SetManagedBy
	ErrExchangeInUse   = errors.New("exchange in use")          // DeleteExchange with IfUnused
	ErrVHostProtected  = errors.New("vhost is protected")       // DeleteVHost
	ErrOwnerEnded      = errors.New("owner is no longer there") // the run is not the current one
	ErrNoNode          = errors.New("no such node")
	ErrNodeInUse       = errors.New("node leads durable queues") // RemoveNode without Force
	ErrNodeNameTaken   = errors.New("another node has this name")
	ErrQueueMoved      = errors.New("queue has another leader") // MoveQueue
	ErrInvalidArgument = errors.New("invalid argument")         // such as an empty name

	ErrArgumentsChanged = errors.New("arguments have changed meanwhile") // SetQueueArguments, SetExchangeArguments

	ErrNoReplicaGroup      = errors.New("no such replica group")
	ErrReplicaGroupChanged = errors.New("replica group has other members") // ChangeReplicaGroup

	// ErrChanged: a Transaction would not have the effect that its proposer has foreseen.
	ErrChanged = errors.New("an object has changed meanwhile")
)

// Errors of the group itself.
var (
	// ErrNotLeader: this node does not lead the group, and cannot forward to the leader; nothing
	// was done.
	ErrNotLeader = errors.New("not the leader of the metadata group")
	// ErrLeadershipLost: the leader changed while the command was in flight; its outcome is
	// unknown.
	ErrLeadershipLost = errors.New("leadership of the metadata group was lost")
	// ErrNoLeader: no leader was reachable before the deadline; the command was not applied. It
	// always comes with ErrTimeout.
	ErrNoLeader = errors.New("metadata group has no leader")
	// ErrNotSent is what Options.Forward wraps when a request certainly did not reach the leader.
	ErrNotSent = errors.New("request was not sent")
	// ErrTooNew: a node is too old for the command, or the upgrade is on hold; it was not applied.
	ErrTooNew = errors.New("command is too new")
	// ErrNoSuccessor: no other voter is available to take over leadership.
	ErrNoSuccessor = errors.New("no other member can lead the metadata group")
	// ErrTimeout: the deadline passed. The outcome is unknown unless the error is also ErrNoLeader.
	// The error wraps the context's cause.
	ErrTimeout = errors.New("metadata change timed out")
	// ErrTooLarge: the command is longer than MaxCommandLen; it was not applied.
	ErrTooLarge = errors.New("metadata command too large")
	// ErrShutdown: the group was shut down. A command that was not yet handed to Raft was not
	// applied.
	ErrShutdown = errors.New("metadata group is shut down")
	// ErrIncompatible: the log or a snapshot holds something that this version does not know. The
	// node has stopped applying and must be upgraded; its data is untouched.
	ErrIncompatible = errors.New("metadata of another version")
	// ErrDamaged: the metadata on disk is not what was written.
	ErrDamaged = errors.New("metadata is damaged")
	// ErrDirInUse: another process has the directory open.
	ErrDirInUse = errors.New("metadata directory is in use")
	// ErrForeignDir: the directory belongs to a cluster in which this node id is not a member.
	ErrForeignDir = errors.New("metadata directory belongs to another node")
)

// NameError says which entity a command was refused for. It unwraps to one of the sentinels.
type NameError struct {
	Err   error  // a sentinel, ErrNoExchange for instance
	VHost string // empty for entities outside vhosts
	Name  string
	Count int // ErrNodeInUse: durable queues that the node leads; otherwise 0
}

// Error implements error.
func (e *NameError) Error() string {
	if e.Count > 0 {
		return fmt.Sprintf("%v: %q leads %d", e.Err, e.Name, e.Count)
	}
	if e.VHost == "" {
		return fmt.Sprintf("%v: %q", e.Err, e.Name)
	}
	return fmt.Sprintf("%v: %q in vhost %q", e.Err, e.Name, e.VHost)
}

// Unwrap returns the sentinel.
func (e *NameError) Unwrap() error { return e.Err }

// idError returns the NameError for a queue or replica group that is known only by its id.
func idError(err error, id uint64) error {
	return &NameError{Err: err, Name: fmt.Sprintf("id %d", id)}
}
