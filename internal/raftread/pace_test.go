package raftread

import (
	"io"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// mostFailures ends the errors, because a loop without a pause would stop fake time for good.
const mostFailures = 1000

// A failingDisk is the log and the snapshots of a leader.
type failingDisk struct {
	*raft.InmemStore
	*raft.InmemSnapshotStore
	failing  atomic.Value // the name of a method
	failures atomic.Int64
}

func (d *failingDisk) fails(method string) bool {
	return d.failing.Load() == method && d.failures.Add(1) < mostFailures
}

func (d *failingDisk) GetLog(index uint64, to *raft.Log) error {
	if d.fails("GetLog") {
		return syscall.EIO
	}
	return d.InmemStore.GetLog(index, to)
}

func (d *failingDisk) List() ([]*raft.SnapshotMeta, error) {
	if d.fails("List") {
		return nil, syscall.EIO
	}
	return d.InmemSnapshotStore.List()
}

func (d *failingDisk) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if d.fails("Open") {
		return nil, nil, syscall.EIO
	}
	return d.InmemSnapshotStore.Open(id)
}

func TestHandOverDoesNotSpinOnReadErrors(t *testing.T) {
	for _, method := range []string{"GetLog", "List", "Open"} {
		t.Run(method, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { handOverWithout(t, method) })
		})
	}
}

// handOverWithout lets a leader hand over to a new member, which needs its snapshot and its log.
func handOverWithout(t *testing.T, method string) {
	must := func(f raft.Future) {
		t.Helper()
		if err := f.Error(); err != nil {
			t.Fatal(err)
		}
	}
	start := func(id string) (*raft.Raft, *failingDisk, *raft.InmemTransport) {
		config := raft.DefaultConfig()
		config.LocalID, config.LogOutput, config.TrailingLogs = raft.ServerID(id), io.Discard, 1
		disk := &failingDisk{InmemStore: raft.NewInmemStore(), InmemSnapshotStore: raft.NewInmemSnapshotStore()}
		_, transport := raft.NewInmemTransport(raft.ServerAddress(id))
		r, err := New(config, new(raft.MockFSM), disk, disk, disk, transport)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { must(r.Shutdown()) })
		return r, disk, transport
	}
	leader, disk, link := start("a")
	_, _, far := start("b")
	link.Connect("b", far)
	must(leader.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}))
	<-leader.LeaderCh()
	for range 3 {
		must(leader.Apply(nil, 0))
	}
	must(leader.Snapshot())

	disk.failing.Store(method)
	must(leader.AddNonvoter("b", "b", 0, 0))
	must(leader.Apply(nil, 0)) // now the leader knows that b is behind
	synctest.Wait()
	began := time.Now()
	err := leader.LeadershipTransferToServer("b", "b").Error()
	if n := disk.failures.Load(); err == nil || n == 0 || n >= mostFailures {
		t.Errorf("the transfer ended after %v and %d failed reads with %v, want a failure after some, and fewer than %d", time.Since(began), n, err, mostFailures)
	}
}

type gaplessLog struct{ raft.LogStore }

func (gaplessLog) IsMonotonic() bool { return true }

// Raft empties a monotonic log when it installs a snapshot. Otherwise it would append after a gap.
func TestPacedLogIsMonotonicIfItsStoreIs(t *testing.T) {
	plain := raft.NewInmemStore()
	for store, want := range map[raft.LogStore]bool{plain: false, gaplessLog{plain}: true} {
		var paced raft.MonotonicLogStore = pacedLog{store, new(pace)}
		if got := paced.IsMonotonic(); got != want {
			t.Errorf("IsMonotonic() = %v around a %T, want %v", got, store, want)
		}
	}
}
