package replica

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

var must = testmust.Succeed

// patience is how long the tests wait for what must happen.
const patience = 60 * time.Second

// testUnsynced is the limit of Options.Unsynced.
const testUnsynced = 2 << 20

// nodeStore stands for the node's store. Like that it makes operations durable in their order,
// loses those behind the last sync in a power cut, or the last of them, and takes a block that
// another one covers for a leftover when it starts.
type nodeStore struct {
	disk     *disktest.Disk
	now, old map[storeKey][]byte // old is durable
	unsynced []change
	puts     int
}

type storeKey struct {
	queue uint64
	desc  block.Desc
}

type change struct {
	key     storeKey
	records []byte // nil: deleted
}

func newNodeStore(d *disktest.Disk) *nodeStore {
	return &nodeStore{disk: d, now: map[storeKey][]byte{}, old: map[storeKey][]byte{}}
}

func (c change) apply(m map[storeKey][]byte) {
	if c.records == nil {
		delete(m, c.key)
	} else {
		m[c.key] = c.records
	}
}

func (s *nodeStore) change(key storeKey, records []byte) {
	c := change{key, records}
	c.apply(s.now)
	s.unsynced = append(s.unsynced, c)
}

func (s *nodeStore) Submit(op *block.Op) {
	if op.Owner != nil && !op.Owner.Claim(op) {
		return
	}
	err := s.disk.Do(func() {
		switch op.Kind {
		case block.OpPut:
			if !op.Desc.Spill {
				s.puts++
			}
			s.change(storeKey{op.Queue, op.Desc}, append(append([]byte{}, op.Records...), op.Tail...))
		case block.OpDelete:
			for _, d := range op.Remove {
				s.change(storeKey{op.Queue, d}, nil)
			}
		case block.OpSync:
			for _, c := range s.unsynced {
				c.apply(s.old)
			}
			s.unsynced = nil
		default:
			panic(fmt.Sprintf("unexpected op %+v", op))
		}
	})
	if op.Owner != nil {
		op.Owner.Done(op, err)
	}
}

func (s *nodeStore) Load(queue uint64, d block.Desc) (records []byte, err error) {
	off := s.disk.Do(func() {
		b, ok := s.now[storeKey{queue, d}]
		if !ok {
			err = fmt.Errorf("%w: the store has nothing of queue %d at %d", block.ErrCorrupt, queue, d.Base)
		}
		records = slices.Clone(b)
	})
	return records, cmp.Or(err, off)
}

// DropQueue is not for queues that may come back under the same id: the real store sweeps what it
// has at some time after the call.
func (s *nodeStore) DropQueue(uint64) { panic("all of a queue is deleted, whenever that may be") }

// cut is what a power cut leaves. The disk calls it.
func (s *nodeStore) cut(r *rand.Rand) *nodeStore {
	next := newNodeStore(nil)
	next.puts = s.puts
	next.old = maps.Clone(s.old)
	for _, c := range s.unsynced[:r.IntN(len(s.unsynced)+1)] {
		c.apply(next.old)
	}
	return next
}

// recover returns what there is, as the real store does.
func (s *nodeStore) recover() map[uint64]*block.Recovered {
	found := map[uint64]*block.Recovered{}
	for k := range s.old {
		if k.desc.Spill {
			delete(s.old, k)
			continue
		}
		if found[k.queue] == nil {
			found[k.queue] = &block.Recovered{}
		}
		found[k.queue].Blocks = append(found[k.queue].Blocks, k.desc)
	}
	for queue, r := range found {
		covered := func(d block.Desc) bool {
			return slices.ContainsFunc(r.Blocks, func(o block.Desc) bool {
				return o != d && o.Base <= d.Base && o.Base+uint64(o.Count) >= d.Base+uint64(d.Count)
			})
		}
		for _, d := range r.Blocks {
			if covered(d) {
				delete(s.old, storeKey{queue, d})
			}
		}
		r.Blocks = slices.DeleteFunc(slices.Clone(r.Blocks), covered)
	}
	s.now = maps.Clone(s.old)
	return found
}

// node is one member with its disk.
type node struct {
	id       string
	disk     *disktest.Disk
	pace     pace
	store    *nodeStore
	segments *segmentDisk
	journal  *journal.Journal
	group    *Group // nil: the node is off
	trans    *raft.InmemTransport
	alone    bool // cut off from the others

	lastRun     uint64      // journal.Options.LastRun
	takesOver   bool        // Options.Alone
	sources     []string    // Options.Sources
	replaceable atomic.Bool // Options.OnReplaceable was called
	unsynced    atomic.Bool // OnReopen was called
}

// world is a group of three nodes. A test must run it on fake time, so that no election depends on
// how busy the machine is.
type world struct {
	away          func(node string) bool
	t             testing.TB
	r             *rand.Rand
	nodes         [3]*node
	onLead        func(n *node, r *LeaderLog)
	keep          int64
	room          func() int64                              // Options.Room
	alarm         atomic.Bool                               // Options.DiskAlarm
	streams       bool                                      // Options.Streams
	lean          bool                                      // the stores are block.LeanLog
	distrust      bool                                      // members are fenced after a power cut, as in a node
	readPatience  time.Duration                             // Options.readPatience of nodes that start
	commitTimeout time.Duration                             // Options.commitTimeout of nodes that start
	line          func(*raft.InmemTransport) raft.Transport // what they have instead of their transport; nil: that
	caller        *raft.InmemTransport                      // of the test

	plainTransfers bool // as with a member of an earlier release
}

func newWorld(t testing.TB, seed uint64, keep int64, onLead func(*node, *LeaderLog)) *world {
	return (&world{onLead: onLead, keep: keep}).open(t, seed)
}

// open starts the nodes on empty disks.
func (w *world) open(t testing.TB, seed uint64) *world {
	w.t, w.r, w.commitTimeout = t, rand.New(rand.NewPCG(seed, 0)), 50*time.Millisecond
	_, w.caller = raft.NewInmemTransport("test")
	for i := range w.nodes {
		d := disktest.New()
		w.nodes[i] = &node{id: fmt.Sprint("n", i), disk: d, store: newNodeStore(d), segments: newSegmentDisk(d)}
	}
	if _, benchmark := t.(*testing.B); !benchmark {
		synctest.Wait()                            // panics on real time
		t.Cleanup(func() { time.Sleep(patience) }) // calls to stopped members end by their timeout
		for _, n := range w.nodes {
			n.pace.sync = syncTime
		}
	}
	for _, n := range w.nodes {
		w.start(n)
	}
	t.Cleanup(func() {
		for _, n := range w.nodes {
			w.stop(n)
		}
	})
	return w
}

// start starts a node with what its disk has.
func (w *world) start(n *node) {
	w.t.Helper()
	logger := slog.New(slog.DiscardHandler)
	var err error
	n.journal, err = journal.Open(journal.Options{Disk: pacedDisk{n.disk.Dir("journal"), &n.pace}, FileSize: 1 << 20, Cache: 64 << 10, LastRun: n.lastRun, Logger: logger})
	must(w.t, err)
	if w.distrust || n.journal.Loss() == journal.Lost {
		must(w.t, Distrust(n.journal, false, 1))
	}
	_, n.trans = raft.NewInmemTransport(raft.ServerAddress(n.id))
	var members []raft.Server
	for _, o := range w.nodes {
		members = append(members, raft.Server{ID: raft.ServerID(o.id), Address: raft.ServerAddress(o.id)})
		if o != n && o.group != nil && !o.alone { // Open may ask for their copies
			n.trans.Connect(o.trans.LocalAddr(), o.trans)
		}
	}
	stored := n.store.recover()
	var line raft.Transport = n.trans
	if w.line != nil {
		line = w.line(n.trans)
	}
	group, err := Open(Options{ID: 1, Node: n.id, Members: members, Transport: line, commitTimeout: w.commitTimeout, Journal: n.journal, Snapshots: n.disk.Dir("snapshots"),
		Streams: w.streams, Segments: n.segments, SegmentSize: testSegment, OnReopen: func(*Group) { n.unsynced.Store(true) },
		PacksTransfers: func() bool { return !w.plainTransfers },
		readPatience:   w.readPatience, Room: w.room, Away: w.away, DiskAlarm: w.alarm.Load, Unsynced: &raftlag.Budget{Limit: testUnsynced},
		Alone: n.takesOver, Sources: n.sources, RecoveryWait: time.Second, OnReplaceable: func(*Group) { n.replaceable.Store(true) },
		Store: leanNodeStore{n.store, w.lean}, Stored: stored, KeepLog: w.keep, Timeout: time.Second, Logger: logger, OnLead: func(r *LeaderLog) {
			if w.onLead != nil {
				w.onLead(n, r)
			}
		}})
	must(w.t, err)
	n.group, n.alone = group, false
	w.connect(n)
}

func (w *world) connect(n *node) {
	n.alone = false
	w.caller.Connect(n.trans.LocalAddr(), n.trans)
	for _, o := range w.nodes {
		if o != n && o.group != nil && !o.alone {
			o.trans.Connect(n.trans.LocalAddr(), n.trans)
			n.trans.Connect(o.trans.LocalAddr(), o.trans)
		}
	}
}

// isolate cuts a node off from the others.
func (w *world) isolate(n *node) {
	n.alone = true
	n.trans.DisconnectAll()
	for _, o := range w.nodes {
		if o != n && o.group != nil {
			o.trans.Disconnect(n.trans.LocalAddr())
		}
	}
}

// stop shuts a node down gracefully.
func (w *world) stop(n *node) {
	if n.group == nil {
		return
	}
	w.isolate(n)
	n.pace.resume()
	_ = n.group.Close()
	_ = n.journal.Close()
	n.group = nil
	_ = n.disk.Do(func() {
		n.store.unsynced = nil
		n.store.old = maps.Clone(n.store.now)
	})
}

// powerCut ends nodes at one moment, with what is durable and perhaps some more.
func (w *world) powerCut(nodes ...*node) {
	var ends []func()
	for _, n := range nodes {
		if n.group != nil {
			ends = append(ends, w.cutDisk(n))
		}
	}
	for _, end := range ends {
		end()
	}
}

// cutDisk takes no time. The function that it returns waits for the node to end.
func (w *world) cutDisk(n *node) (end func()) {
	w.isolate(n)
	var store *nodeStore
	var lost []string
	disk := n.disk.Cut(w.r, func() { store, lost = n.store.cut(w.r), n.segments.cut(w.r) })
	n.disk.Off()
	n.pace.resume()
	return func() {
		_ = n.group.Close()
		_ = n.journal.Close()
		store.disk = disk
		n.segments = newSegmentDisk(disk)
		for _, name := range lost {
			must(w.t, n.segments.Remove(name))
		}
		n.group, n.disk, n.store = nil, disk, store
	}
}

// campaign asks a node to start an election, and reports whether it did. A fenced node refuses.
func (w *world) campaign(n *node) bool {
	return w.caller.TimeoutNow(raft.ServerID(n.id), n.trans.LocalAddr(), &raft.TimeoutNowRequest{RPCHeader: anonymous}, new(raft.TimeoutNowResponse)) == nil
}

// elect makes a node campaign, and returns its leader log if it wins in time.
func (w *world) elect(n *node, wait time.Duration) (*LeaderLog, bool) {
	if !w.campaign(n) {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	r, err := n.group.awaitLead(ctx)
	return r, err == nil
}

// leader returns a node that leads, and has one elected if there is none. Some node that is neither
// off nor cut off can be.
func (w *world) leader(but *node) (leader *node, leaderLog *LeaderLog) {
	w.t.Helper()
	next := w.r.IntN(len(w.nodes))
	var retry time.Time
	testwait.Within(w.t, patience, "a leader", func() bool {
		term := uint64(0)
		for _, n := range w.nodes {
			if n == but || n.group == nil || n.alone {
				continue
			}
			term = max(term, n.group.raft.CurrentTerm())
			n.group.mu.Lock()
			if r := n.group.leaderLog; r != nil && (leaderLog == nil || r.term > leaderLog.term) {
				leader, leaderLog = n, r
			}
			n.group.mu.Unlock()
		}
		if leaderLog != nil && leaderLog.term == term { // else it does not know yet that it was replaced
			return true
		}
		leaderLog = nil
		if time.Now().Before(retry) {
			return false
		}
		next++
		if n := w.nodes[next%len(w.nodes)]; n != but && n.group != nil && !n.alone && w.campaign(n) {
			retry = time.Now().Add(400 * time.Millisecond)
		}
		return false
	})
	return leader, leaderLog
}

// awaitLead waits until the member has started an epoch, or ctx ends.
func (g *Group) awaitLead(ctx context.Context) (*LeaderLog, error) {
	for tick := time.Tick(time.Millisecond); ctx.Err() == nil; <-tick {
		if r := g.current(); r != nil {
			return r, nil
		}
	}
	return nil, ctx.Err()
}
