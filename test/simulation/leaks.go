package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// usage is what the process holds. A run has its process to itself.
type usage struct {
	heap       int
	goroutines map[string]int // by the outermost function of the broker or of Raft
}

func measure() usage {
	synctest.Wait() // a goroutine that has yet to begin shows no function of its own
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	u := usage{int(m.HeapAlloc), map[string]int{}}
	stacks := make([]runtime.StackRecord, 2*runtime.NumGoroutine())
	count, _ := runtime.GoroutineProfile(stacks)
	for _, s := range stacks[:count] {
		for _, pc := range slices.Backward(s.Stack()) {
			name := runtime.FuncForPC(pc - 1).Name()
			if strings.Contains(name, "/brokerd/") && !strings.Contains(name, "/internal/") || strings.Contains(name, "/raft.") {
				u.goroutines[name]++
				break
			}
		}
	}
	return u
}

const (
	// groupLinger is how long a Raft group outlives its last queue.
	groupLinger = 13 * time.Second
	// heapSlack is what a node may keep for each other node, in the buffers of its links and logs.
	heapSlack = 6 << 20
	// storeSlack is the buffer that a node's store keeps for its next commit.
	storeSlack = 5 << 20
)

// onDemand matches the goroutines of the journal and its mark, of wills and of lasting connections.
// They start with the first use, and stay.
var onDemand = regexp.MustCompile(`NetworkTransport|/network\.|/memnet\.|/pubsub\.|/journal\.|openJournal|recordNewestQueue|admin\.\(\*intake\)|\.runContext\.`)

// exceeds returns an error if a cluster of so many nodes holds more than the new one did, apart
// from what it opens on demand for each pair of nodes.
func (u usage) exceeds(idle usage, nodes int) error {
	pairs, startPairs := nodes*(nodes-1), startNodes*(startNodes-1)
	for _, name := range sorted(u.goroutines) {
		allowed := idle.goroutines[name] * pairs / startPairs
		if onDemand.MatchString(name) {
			allowed += 2 * pairs
		}
		if u.goroutines[name] > allowed {
			return fmt.Errorf("%d goroutines run %s, and %d did at the start", u.goroutines[name], name, idle.goroutines[name])
		}
	}
	return unless(u.heap/nodes <= idle.heap/startNodes+storeSlack+(nodes-1)*heapSlack, "%d nodes keep a heap of %d MiB, and %d began with %d MiB", nodes, u.heap>>20, startNodes, idle.heap>>20)
}

// deleteAll requires that nothing is left of the clients, and then of the deleted virtual hosts.
func (w *world) deleteAll() {
	w.await("leak", func() error {
		r, err := w.admin().ListQueues(w.call(), &adminv1.ListQueuesRequest{})
		for _, q := range r.GetQueues() {
			if w.Lanes[q.GetVhost()] != nil && q.GetConsumers()+q.GetMessagesUnacknowledged() > 0 {
				return fmt.Errorf("all clients have left, but not from %v", q)
			}
		}
		return err
	})
	vhosts := w.admin()
	list, err := vhosts.ListVHosts(w.call(), &adminv1.ListVHostsRequest{})
	w.require("leak", err)
	for _, v := range list.GetVhosts() {
		w.await("stuck", func() error {
			_, err := vhosts.DeleteVHost(w.call(), &adminv1.DeleteVHostRequest{Name: v.GetName()})
			return unless(err == nil || status.Code(err) == codes.NotFound, "%w", err)
		})
	}
	for _, n := range w.cluster.Nodes {
		n.SyncDisk()
	}
	for _, n := range w.members() {
		w.await("leak", func() error {
			r, err := n.Admin().GetNodeStatus(w.call(), &adminv1.GetNodeStatusRequest{})
			o := r.GetObjects()
			held := o.GetConnections() + o.GetChannels() + o.GetConsumers() + r.GetUsage().GetMessageMemoryBytes()
			return cmp.Or(err, unless(held == 0, "%s has no virtual host, but %v %v", n.Name, o, r.GetUsage()))
		})
	}
}

// awaitRelease requires that an emptied cluster holds no more than a new one.
func (w *world) awaitRelease(idle usage) {
	w.deleteAll()
	time.Sleep(groupLinger)
	w.await("leak", func() error { return errors.Join(w.dropRecords(), measure().exceeds(idle, len(w.members()))) })
}
