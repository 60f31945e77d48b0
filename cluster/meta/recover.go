package meta

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftfence"
	"github.com/brokerd/brokerd/internal/raftpulse"
)

// Recover turns the stopped member in o.Dir into the only member of a new group, after a majority
// is permanently lost. It keeps all entries, including uncommitted ones, and returns the resulting
// state. The group gets a new cluster id, so that surviving members of the old one cannot connect.
// Errors: those of Open, and ErrInvalidArgument for a directory without metadata.
func Recover(o Options) (_ *State, err error) {
	if o, err = o.withDefaults(); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, raftpulse.CloseTransport(o.Transport)) }()
	empty, err := Empty(o.Dir)
	if err != nil {
		return nil, err
	}
	if empty {
		return nil, fmt.Errorf("%w: %s holds no metadata", ErrInvalidArgument, o.Dir)
	}
	db, snapshots, err := openFiles(o)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	guard, err := raftfence.New(raftfence.Options{Store: db})
	if err != nil {
		return nil, err
	}
	if guard.Raised() && !guard.Stale() { // the node would delete the messages of queues that it does not know yet
		return nil, damaged(o.Dir, "was lost and is not fetched in full: recover another node")
	}
	config := o.raftConfig()
	f := &recoveredFSM{fsm: newFSM(o.Logger, nil), clusterID: newClusterID()}
	f.version = o.Version
	sole := raft.Configuration{Servers: []raft.Server{{ID: config.LocalID, Address: raft.ServerAddress(config.LocalID)}}}
	if err := raft.RecoverCluster(config, f, db, db, snapshots, o.Transport, sole); err != nil {
		return nil, fmt.Errorf("recovery of the metadata: %w", errors.Join(err, f.restoreErr))
	}
	return f.state.Load(), errors.Join(raftfence.Lower(db), syncDirs(o.Dir))
}

// recoveredFSM is an fsm whose snapshots belong to another cluster.
type recoveredFSM struct {
	*fsm
	clusterID string
}

// Snapshot implements raft.FSM.
func (r *recoveredFSM) Snapshot() (raft.FSMSnapshot, error) {
	s := *r.state.Load()
	s.clusterID = r.clusterID
	r.state.Store(&s)
	return r.fsm.Snapshot()
}
