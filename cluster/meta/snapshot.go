package meta

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// errTruncated reports an incomplete snapshot.
var errTruncated = errors.New("metadata snapshot is damaged")

// snapshot implements raft.FSMSnapshot for a State.
type snapshot struct{ state *State }

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := writeSnapshot(sink, s.state); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}

// snapshotWriter writes records; after an error it does nothing more.
type snapshotWriter struct {
	w        *bufio.Writer
	entities uint64
	err      error
}

func (w *snapshotWriter) record(r *metav1.SnapshotRecord) {
	if w.err != nil {
		return
	}
	opts := protodelim.MarshalOptions{MarshalOptions: proto.MarshalOptions{Deterministic: true}}
	_, w.err = opts.MarshalTo(w.w, r)
}

// writeAll writes the entities of one kind in their order.
func writeAll[T Entity](w *snapshotWriter, all iter.Seq[T]) {
	for e := range all {
		if w.err != nil {
			return
		}
		w.record(recordOf(e))
		w.entities++
	}
}

func recordOf(entity Entity) *metav1.SnapshotRecord {
	r := new(metav1.SnapshotRecord)
	switch e := entity.(type) {
	case *VHost:
		r.Kind = &metav1.SnapshotRecord_Vhost{Vhost: e.encode()}
	case *User:
		r.Kind = &metav1.SnapshotRecord_User{User: e.encode()}
	case *Permission:
		r.Kind = &metav1.SnapshotRecord_Permission{Permission: e.encode()}
	case *TopicPermission:
		r.Kind = &metav1.SnapshotRecord_TopicPermission{TopicPermission: e.encode()}
	case *Exchange:
		r.Kind = &metav1.SnapshotRecord_Exchange{Exchange: e.encode()}
	case *Queue:
		r.Kind = &metav1.SnapshotRecord_Queue{Queue: e.encode()}
	case *Binding:
		r.Kind = &metav1.SnapshotRecord_Binding{Binding: e.encode()}
	case *Policy:
		r.Kind = &metav1.SnapshotRecord_Policy{Policy: e.encode()}
	case *Parameter:
		r.Kind = &metav1.SnapshotRecord_Parameter{Parameter: e.encode()}
	case *Node:
		r.Kind = &metav1.SnapshotRecord_Node{Node: e.encode()}
	case *ReplicaGroup:
		r.Kind = &metav1.SnapshotRecord_ReplicaGroup{ReplicaGroup: e.encode()}
	case *Assignment:
		r.Kind = &metav1.SnapshotRecord_Assignment{Assignment: e.encode()}
	}
	return r
}

func writeSnapshot(to io.Writer, s *State) error {
	w := &snapshotWriter{w: bufio.NewWriterSize(to, 256<<10)}
	w.record(&metav1.SnapshotRecord{Kind: &metav1.SnapshotRecord_Header{Header: &metav1.SnapshotHeader{
		Version: s.version, Index: s.index, LastQueueId: s.lastQueue, Initialized: s.initialized, ClusterId: s.clusterID,
		LastGroupId: s.lastGroup, Migration: s.migration.encode(), Behaviour: uint32(s.behaviour), ClosedBy: s.closedBy,
		Pairing: s.pairing.encode(),
	}}})
	writeAll(w, s.VHosts())
	writeAll(w, s.Users())
	writeAll(w, s.Permissions())
	writeAll(w, s.TopicPermissions())
	writeAll(w, s.Exchanges())
	writeAll(w, s.QueuesWithRecords())
	writeAll(w, s.Bindings())
	writeAll(w, s.Policies())
	writeAll(w, s.Parameters())
	writeAll(w, s.Nodes())
	writeAll(w, s.GroupsWithRecords())
	writeAll(w, s.Assignments())
	w.record(&metav1.SnapshotRecord{Kind: &metav1.SnapshotRecord_Trailer{
		Trailer: &metav1.SnapshotTrailer{Entities: w.entities},
	}})
	if w.err != nil {
		return fmt.Errorf("write metadata snapshot: %w", w.err)
	}
	return w.w.Flush()
}

// readSnapshot rebuilds a State and its indexes from the output of writeSnapshot. It fails with
// ErrIncompatible if the snapshot is newer than version.
func readSnapshot(from io.Reader, version uint32) (*State, error) {
	r := bufio.NewReaderSize(from, 256<<10)
	opts := protodelim.UnmarshalOptions{MaxSize: 2 * MaxCommandLen}
	next := func() (*metav1.SnapshotRecord, error) {
		m := new(metav1.SnapshotRecord)
		if err := opts.UnmarshalFrom(r, m); err != nil {
			return nil, fmt.Errorf("%w: %w", errTruncated, err)
		}
		return m, nil
	}
	m, err := next()
	if err != nil {
		return nil, err
	}
	header := m.GetHeader()
	if v := header.GetVersion(); v == 0 || v > version {
		return nil, fmt.Errorf("%w: snapshot of version %d, this is version %d", ErrIncompatible, v, version)
	}
	t := newTxn(newState())
	t.version, t.clusterID = header.GetVersion(), header.GetClusterId()
	t.lastQueue, t.lastGroup, t.initialized = header.GetLastQueueId(), header.GetLastGroupId(), header.GetInitialized()
	t.behaviour, t.closedBy = Release(header.GetBehaviour()), header.GetClosedBy()
	t.migration, t.pairing = decodeMigration(header.GetMigration()), decodePairing(header.GetPairing())
	for n := uint64(0); ; n++ {
		if m, err = next(); err != nil {
			return nil, err
		}
		if trailer := m.GetTrailer(); trailer != nil {
			if trailer.GetEntities() != n {
				return nil, fmt.Errorf("%w: %d entities, want %d", errTruncated, n, trailer.GetEntities())
			}
			return t.commit(header.GetIndex()), nil
		}
		if err := t.restore(m); err != nil {
			return nil, err
		}
		t.hashChanges(t.changes)
		t.changes = t.changes[:0]
	}
}

// restore puts one entity of a snapshot in its place.
func (t *txn) restore(m *metav1.SnapshotRecord) error {
	switch k := m.GetKind().(type) {
	case *metav1.SnapshotRecord_Vhost:
		// Not putVHost: the pre-declared exchanges have records of their own.
		put(t, t.vhosts, decodeVHost(k.Vhost))
	case *metav1.SnapshotRecord_User:
		put(t, t.users, decodeUser(k.User))
	case *metav1.SnapshotRecord_Permission:
		put(t, t.permissions, decodePermission(k.Permission))
	case *metav1.SnapshotRecord_TopicPermission:
		put(t, t.topicPermissions, decodeTopicPermission(k.TopicPermission))
	case *metav1.SnapshotRecord_Exchange:
		t.putExchange(decodeExchange(k.Exchange))
	case *metav1.SnapshotRecord_Queue:
		t.putQueue(decodeQueue(k.Queue))
	case *metav1.SnapshotRecord_Binding:
		t.putBinding(decodeBinding(k.Binding))
	case *metav1.SnapshotRecord_Policy:
		put(t, t.policies, decodePolicy(k.Policy))
	case *metav1.SnapshotRecord_Parameter:
		put(t, t.parameters, decodeParameter(k.Parameter))
	case *metav1.SnapshotRecord_Assignment:
		put(t, t.assignments, decodeAssignment(k.Assignment))
	case *metav1.SnapshotRecord_Node:
		put(t, t.nodes, decodeNode(k.Node))
	case *metav1.SnapshotRecord_ReplicaGroup:
		put(t, t.replicaGroups, decodeReplicaGroup(k.ReplicaGroup))
	default:
		return fmt.Errorf("%w: unknown snapshot record", ErrIncompatible)
	}
	return nil
}
