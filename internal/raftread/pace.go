package raftread

import (
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// failurePause follows each read that fails. While a leader hands over to a follower that is behind,
// the library repeats such a read without any pause of its own.
const failurePause = 10 * time.Millisecond

// A pace delays the return of read errors to a Raft that runs. A start repeats no read.
type pace struct{ running atomic.Bool }

func (p *pace) after(err error) error {
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) && p.running.Load() {
		time.Sleep(failurePause)
	}
	return err
}

type pacedLog struct {
	raft.LogStore
	*pace
}

// GetLog implements raft.LogStore.
func (l pacedLog) GetLog(index uint64, to *raft.Log) error {
	return l.after(l.LogStore.GetLog(index, to))
}

// IsMonotonic implements raft.MonotonicLogStore, with the answer of the store.
func (l pacedLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

type pacedSnapshots struct {
	raft.SnapshotStore
	*pace
}

// List implements raft.SnapshotStore.
func (s pacedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	list, err := s.SnapshotStore.List()
	return list, s.after(err)
}

// Open implements raft.SnapshotStore.
func (s pacedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, data, err := s.SnapshotStore.Open(id)
	return meta, data, s.after(err)
}
