package meta

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftfence"
)

// Recover makes the member in o.Dir, which no process has open, the only one of a new group that begins with everything it knows. That is
// the way out when a majority of the group is lost for ever. Entries that the majority never agreed on may become part of it. The group has
// another cluster id than before, so that members of the old one that live on after all keep out. It returns the state with which the
// new group begins. Errors are those of Open, and ErrInvalidArgument for a directory without metadata.
func Recover(o Options) (_ *State, err error) {
	if o, err = o.withDefaults(); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, closeTransport(o.Transport)) }()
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
	if guard.Raised() { // the node would delete the messages of queues that it does not know yet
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
