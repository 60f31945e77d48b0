package meta

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/raftfork"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/internal/tasks"
	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// outcome is the result of one command. The response of raft.Apply is a []outcome in command order,
// or an error if the entry could not be applied.
type outcome struct {
	result Result
	term   uint64 // of the entry
	err    error

	// retry means that the command was certainly not applied, and that err may be temporary.
	retry bool
	// elided means that the leader's response had no room for the result's entity.
	elided bool
}

// fsm applies the log. Raft calls its methods from one goroutine at a time; any goroutine may read
// state.
type fsm struct {
	log       *slog.Logger
	version   uint32                   // highest command version that this member applies
	onApplied func(index, term uint64) // may be nil
	onApply   func(old, new *State, changes []Change)
	state     atomic.Pointer[State]
	waiters   indexWaiters
	history   history
	ledger    *ledger      // may be nil
	node      string       // this member's id
	entries   *raftlag.Log // tells which entries are synced; all are unless the member runs

	// awaitSync waits for the sync of an entry. It fails only at a shutdown.
	awaitSync func(index uint64) error

	// broken is set once an entry or snapshot cannot be understood. From then on nothing is applied
	// and no snapshot is taken, so that the log keeps what an upgraded version needs.
	broken     atomic.Pointer[error]
	stopped    chan struct{} // closed when broken is set
	restoreErr error         // of the last Restore; Open reads it when Raft did not start
	running    atomic.Bool   // Raft has started, so a snapshot comes from the leader

	// commands and bytes measure the log since the last snapshot, which a restart must replay.
	commands, bytes int
	limits          compaction
	compact         chan struct{} // capacity 1: a snapshot is due
	filled          chan struct{} // capacity 1: the directory now holds metadata

	// barsOlder says that the stored snapshot is too new for the releases that know no tail. They
	// refuse it before Raft starts. An entry would stop them only after they had voted and appended.
	barsOlder atomic.Bool

	uncheckedStates int // see checkedPerState
}

func newFSM(log *slog.Logger, onApply func(old, new *State, changes []Change)) *fsm {
	f := &fsm{
		log: log, version: CommandVersion, onApply: onApply, compact: make(chan struct{}, 1), filled: make(chan struct{}, 1),
		stopped: make(chan struct{}), limits: usualCompaction, entries: raftlag.New(raftlag.Options{}),
	}
	f.awaitSync = f.entries.Await
	f.history.limit = defaultHistoryBytes
	f.state.Store(newState())
	return f
}

// failure returns why the member has stopped applying entries, or nil.
func (f *fsm) failure() error {
	if p := f.broken.Load(); p != nil {
		return *p
	}
	return nil
}

func (f *fsm) fail(err error) {
	f.log.Error("metadata cannot be applied; this node must be upgraded", "err", err)
	f.stop(err)
}

// stop ends the applying of entries for good.
func (f *fsm) stop(err error) {
	if f.broken.CompareAndSwap(nil, &err) {
		close(f.stopped)
	}
	f.waiters.wakeAll()
}

// Apply implements raft.FSM.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM: one new State for all entries.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	responses := make([]any, len(logs))
	old := f.state.Load()
	t := newTxn(old)
	index := old.index
	var revisions []*Revision
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		if err := f.failure(); err != nil {
			responses[i] = err
			continue
		}
		commands, version, err := decodeBatch(l.Data, f.version)
		if err != nil {
			err = fmt.Errorf("log entry %d: %w", l.Index, err)
			f.fail(err)
			responses[i] = err
			continue
		}
		raises := version > t.version
		t.raise(version, l, commands)
		t.term = l.Term
		f.ledger.noteHash(f.entries, index+1, l.Index-1, t.fullHash()) // entries without commands
		before := len(t.changes)
		responses[i] = applyAll(t, l, commands)
		if raises || !leavesNoTrace(f.node, commands, t.changes[before:]) {
			if err := f.awaitSync(l.Index); err != nil {
				f.stop(err)
				return slices.Repeat([]any{err}, len(logs)) // t has the entry's changes, so none of it counts
			}
		}
		t.hashChanges(t.changes[before:])
		f.ledger.noteHash(f.entries, l.Index, l.Index, t.fullHash())
		if r := revisionOf(l.Index, t.changes[before:]); r != nil {
			revisions = append(revisions, r)
		}
		index = l.Index
		f.commands += len(commands)
		f.bytes += len(l.Data)
	}
	if index != old.index {
		f.history.add(revisions) // first, so that it covers each state that a reader can see
		f.publish(old, t.commit(index), t.changes)
	}
	return responses
}

func applyAll(t *txn, l *raft.Log, commands []actedCommand) []outcome {
	outcomes := make([]outcome, len(commands))
	for i, c := range commands {
		o := &outcomes[i]
		before := len(t.changes)
		o.result, o.err = c.apply(t)
		for k := range t.changes[before:] {
			t.changes[before+k].Actor = c.actor
		}
		o.result.Index, o.term = l.Index, l.Term
	}
	return outcomes
}

// publish makes new the current state. onApply runs first, so it has processed everything that a
// reader can see.
func (f *fsm) publish(old, new *State, changes []Change) {
	if invariant.Checking {
		f.checkInvariants(old, new)
	}
	if f.onApply != nil && (len(changes) > 0 || old == nil || new.Upgraded(old)) {
		f.onApply(old, new, withEffect(changes))
	}
	f.state.Store(new)
	f.ledger.noteApplied(f.entries, raftfork.Position{Index: new.index, Term: new.term})
	if f.onApplied != nil {
		f.onApplied(new.index, new.term)
	}
	f.waiters.wake(new.index)
	tasks.Signal(f.filled)
	entities := new.NumQueues() + new.NumExchanges() + new.NumBindings()
	wantsTail := f.commands >= tailAfter && new.MayStore(FeatureLogTail) && !f.barsOlder.Load()
	if wantsTail || f.commands >= max(f.limits.commands, entities/2) || f.bytes >= f.limits.bytes {
		tasks.Signal(f.compact)
	}
}

// actedCommand is a command and the user who proposed it.
type actedCommand struct {
	Command
	actor string
}

// decodeBatch returns the commands and the version of a log entry. It fails with ErrIncompatible
// for an unknown command or an entry newer than version.
func decodeBatch(data []byte, version uint32) ([]actedCommand, uint32, error) {
	data, err := unseal(data)
	if err != nil {
		return nil, 0, err
	}
	var b metav1.Batch
	if err := proto.Unmarshal(data, &b); err != nil {
		return nil, 0, fmt.Errorf("%w: %w", ErrIncompatible, err)
	}
	if v := b.GetVersion(); v == 0 || v > version {
		return nil, 0, fmt.Errorf("%w: log entry of version %d, this is version %d", ErrIncompatible, v, version)
	}
	commands := make([]actedCommand, len(b.GetCommands()))
	for i, m := range b.GetCommands() {
		if commands[i].Command, err = decodeCommand(m); err != nil {
			return nil, 0, err
		}
		commands[i].actor = string(m.GetActor())
	}
	return commands, b.GetVersion(), nil
}

// Snapshot implements raft.FSM. It costs nothing: a State never changes.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.failure(); err != nil {
		return nil, err
	}
	f.commands, f.bytes = 0, 0
	return snapshot{f.state.Load()}, nil
}

var errOlderSnapshot = errors.New("this member has applied more than the snapshot holds")

// Restore implements raft.FSM. The state never goes back: the node would delete the queues that were
// declared since. commitNotifier.admit lets an older snapshot through if entries overtake it.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	s, err := readSnapshot(r, f.version)
	f.restoreErr = err
	if err != nil {
		if errors.Is(err, ErrIncompatible) {
			f.fail(err)
		}
		return err
	}
	if s.index < f.state.Load().index {
		return errOlderSnapshot
	}
	f.commands, f.bytes = 0, 0
	f.barsOlder.Store(s.MayStore(FeatureLogTail))
	f.ledger.noteHash(f.entries, s.index, s.index, s.fullHash())
	f.history.reset(s.index)
	f.publish(nil, s, nil)
	if f.running.Load() {
		f.log.Info("the metadata has caught up by a snapshot", "index", s.index)
	}
	return nil
}
