package protocols

import (
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// heapRow is a kind of thing that a client can create.
type heapRow struct {
	name  string
	count int // enough for about a megabyte, beside which the node's own changes are small
	// prepare returns the function that creates one thing.
	prepare func(*heapRig) func(i int)
}

// heapRig is the node of one row. All things are in the vhost "/".
type heapRig struct {
	*testing.T
	node    *testcluster.Node
	broker  *cluster.Broker
	access  *cluster.Access
	sockets []net.Conn
}

func newHeapRig(t *testing.T, edit ...func(*config.Config)) *heapRig {
	roomy := func(c *config.Config) {
		c.Memory.Limit = 4 << 30
		c.Machine.ShortLogs.Cache = 16 << 10 // it has a fixed size, and must be full before a measurement
	}
	n := testcluster.Start(t, 1, append([]func(*config.Config){roomy, testcluster.Patient}, edit...)...).Nodes[0]
	access, err := n.Broker().Act(t.Context(), nil, "/")
	testmust.Succeed(t, err)
	r := &heapRig{T: t, node: n, broker: n.Broker(), access: access}
	t.Cleanup(r.hangUp)
	return r
}

func (r *heapRig) hangUp() {
	for _, nc := range r.sockets {
		_ = nc.Close() // the node may have closed it
	}
	r.sockets = nil
}

func (r *heapRig) must(err error) {
	r.Helper()
	testmust.Succeed(r.T, err)
}

// done is must for a call with a result that does not matter.
func (r *heapRig) done(_ any, err error) {
	r.Helper()
	r.must(err)
}

// charged returns what all vhosts count for.
func (r *heapRig) charged() (n int64) {
	for _, p := range r.broker.Pools() {
		n += p.Used()
	}
	return n
}

// heap returns the live memory of the process.
func (r *heapRig) heap() int64 {
	r.node.SyncDisk()
	runtime.GC()
	runtime.GC() // empties each sync.Pool
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}

// longName returns the i-th name of the greatest length.
func longName(i int) string { return fmt.Sprintf("%0255d", i) }

// quickHeapRows run with FULL. They stand for the ways in which memory has escaped the accounts.
var quickHeapRows = []string{"Policy, repetitions", "Permission, in use", "Queue, bins of undo", "channel, body in parts", "link, sending"}

// TestAccountsAgainstHeap creates many of each thing, and fails if the heap grows by more than 1.5
// times their charge. It measures the whole process, so it must not be parallel. With -v it prints
// the figures from which those of cluster/cost are chosen.
func TestAccountsAgainstHeap(t *testing.T) {
	testwait.Long(t)
	if testwait.Race() {
		t.Skip("the race detector changes the size of stacks")
	}
	for _, row := range slices.Concat(entityHeapRows(), settingHeapRows(), clientHeapRows()) {
		t.Run(row.name, func(t *testing.T) {
			if !slices.Contains(quickHeapRows, row.name) {
				testwait.Lengthy(t)
			}
			testcluster.Run(t, func(t *testing.T) { row.check(t, 6*time.Second) })
		})
	}
	// Only a connection on a real socket does without a read buffer while it waits.
	for _, row := range connectionHeapRows() {
		t.Run(row.name, func(t *testing.T) {
			testwait.Lengthy(t)
			row.check(t, 0)
		})
	}
}

// check lets the time settle pass before it measures, for work in the background and for caches.
func (row heapRow) check(t *testing.T, settle time.Duration) {
	r := newHeapRig(t)
	create := row.prepare(r)
	grow := func(from, to int) (heap, charged int64) {
		for i := from; i < to; i++ {
			create(i)
		}
		time.Sleep(settle)
		return r.heap(), r.charged()
	}
	first := max(row.count/4, 1) // these also start what all have in common
	heapBefore, chargedBefore := grow(0, first)
	heapAfter, chargedAfter := grow(first, first+row.count)
	runtime.KeepAlive(create)

	heap, charged := (heapAfter-heapBefore)/int64(row.count), (chargedAfter-chargedBefore)/int64(row.count)
	t.Logf("each takes %d bytes and is charged %d", heap, charged)
	if charged <= 0 || heap > charged*3/2 {
		t.Error("want at most 1.5 times the charge: use less memory, or count it in cluster/cost")
	}

	r.hangUp()
	for v := range r.broker.State().VHosts() {
		r.must(r.broker.Admin().DeleteVHost(t.Context(), v.Name))
	}
	if strings.Contains(row.name, "undo") {
		time.Sleep(time.Minute) // bins and guards end at their next sweep
	}
	testwait.Until(t, "the deletion of the vhosts to take back all charges", func() bool { return r.charged() == 0 })
}
