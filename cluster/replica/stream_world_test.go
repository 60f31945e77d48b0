package replica

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
	"github.com/brokerd/brokerd/store/segment"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const testSegment = 128 << 10

// segmentDisk is a segment.Disk on a node's simulated disk.
type segmentDisk struct {
	journal.Disk
	whole    *disktest.Disk
	unsynced []string // names that a power cut may lose; changed inside whole.Do
	full     atomic.Bool
	failing  atomic.Bool  // syncs of files fail
	used     atomic.Int64 // of unlimited bytes
}

func newSegmentDisk(d *disktest.Disk) *segmentDisk {
	return &segmentDisk{Disk: d.Dir("segments"), whole: d}
}

func (d *segmentDisk) Open(name string, create bool) (segment.File, error) {
	if create && d.full.Load() {
		return nil, syscall.ENOSPC
	}
	f, err := d.Disk.Open(name)
	if create && errors.Is(err, fs.ErrNotExist) {
		_ = d.whole.Do(func() { d.unsynced = append(d.unsynced, name) })
		f, err = d.Create(name, nil, segment.IndexLen+testSegment)
	}
	if err != nil {
		return nil, err
	}
	return segmentFile{f, d}, nil
}

func (d *segmentDisk) Sync() error             { return d.whole.Do(func() { d.unsynced = nil }) }
func (d *segmentDisk) Free() int64             { return unlimited - d.used.Load() }
func (d *segmentDisk) Path(name string) string { return "segments/" + name }

// cut returns the files that a power cut loses. The disk calls it.
func (d *segmentDisk) cut(r *rand.Rand) []string {
	return slices.DeleteFunc(slices.Clone(d.unsynced), func(string) bool { return r.IntN(2) == 0 })
}

func (d *segmentDisk) files() []string {
	names, _ := d.List()
	return names
}

type segmentFile struct {
	journal.File
	disk *segmentDisk
}

// Sync loses the file's content if it fails.
func (f segmentFile) Sync() error {
	if f.disk.failing.Load() {
		f.Discard(0, segment.IndexLen+testSegment)
		return errors.Join(syscall.EIO, f.File.Sync())
	}
	return f.File.Sync()
}

func (segmentFile) Evict(_, _ int64)      {}
func (segmentFile) WriteBack(_, _ int64)  {}
func (f segmentFile) Discard(at, n int64) { _, _ = f.WriteAt(make([]byte, n), at) }

// meter counts the bytes of frames that members fetch, and refuses fetches beyond a limit.
type meter struct{ fetched, limit atomic.Int64 }

type meteredLine struct {
	*raft.InmemTransport
	*meter
}

func (l meteredLine) RequestVote(id raft.ServerID, to raft.ServerAddress, m *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	if string(m.Addr) == askFrames {
		if l.fetched.Load() >= l.limit.Load() {
			return errors.New("the line is cut")
		}
		defer func() { l.fetched.Add(int64(len(response.Peers))) }()
	}
	return l.InmemTransport.RequestVote(id, to, m, response)
}

const unlimited = 1 << 60

// streamWorld is a world with one stream.
type streamWorld struct {
	*world
	meter
	next uint64 // offset of the next block of grow
}

func newStreamWorld(t *testing.T, seed uint64, keep int64) *streamWorld {
	w := &streamWorld{world: &world{keep: keep, streams: true}}
	w.limit.Store(unlimited)
	w.line = func(t *raft.InmemTransport) raft.Transport { return meteredLine{t, &w.meter} }
	w.open(t, seed)
	return w
}

// appendOp returns a block whose content depends on its offset and on salt.
func appendOp(first uint64, count uint32, size int, salt uint64) *block.Op {
	records := bytes.Repeat(binary.BigEndian.AppendUint64(nil, first<<20^salt), size/8)
	return &block.Op{Kind: block.OpAppend, Queue: queueID, Desc: block.Desc{Base: first, Count: count, Size: uint32(len(records))},
		Time: int64(1000 + first), Records: records}
}

// The blocks of grow have 10 offsets, and 8 of them fill a segment.
const frameLen = testSegment / 8

func grown(first uint64) *block.Op { return appendOp(first, 10, frameLen-segment.HeaderLen, 0) }

// grow appends n blocks, each in an entry of its own.
func (w *streamWorld) grow(n int) {
	w.t.Helper()
	for range n {
		w.retry("an append", func(r *LeaderLog) bool { return r.StreamBounds(queueID).Next > w.next || try(r, grown(w.next)) })
		w.next += 10
	}
}

func (w *streamWorld) retry(what string, ok func(*LeaderLog) bool) {
	w.t.Helper()
	testwait.Within(w.t, patience, what, func() bool {
		_, r := w.leader(nil)
		return ok(r)
	})
}

func (w *streamWorld) trim(offset uint64) {
	w.t.Helper()
	w.retry("a trim", func(r *LeaderLog) bool {
		place, err := r.SeekOffset(queueID, offset)
		return err == nil && try(r, block.TrimOp(queueID, place))
	})
}

// level waits until a node has applied what the leader has.
func (w *streamWorld) level(n *node) {
	w.t.Helper()
	w.retry(n.id+" to catch up", func(r *LeaderLog) bool { return n.group.Applied() >= r.g.Applied() })
}

// cutLogs makes the running nodes save a snapshot and delete their entries.
func (w *streamWorld) cutLogs() {
	w.t.Helper()
	running := slices.DeleteFunc(slices.Clone(w.nodes[:]), func(n *node) bool { return n.group == nil })
	for _, n := range running { // first, so that none needs a snapshot
		w.level(n)
	}
	for _, n := range running {
		testwait.Within(w.t, patience, "an empty log", func() bool {
			n.group.snapshots.kept.Store(0)
			_ = n.group.raft.Snapshot().Error()
			return n.group.log.Bytes() == 0
		})
	}
}

func (w *world) followers() (a, b *node) {
	leader, _ := w.leader(nil)
	i := slices.Index(w.nodes[:], leader)
	return w.nodes[(i+1)%3], w.nodes[(i+2)%3]
}

func (w *world) blackout() {
	w.powerCut(w.nodes[:]...)
	for _, n := range w.nodes {
		w.start(n)
	}
}

// ownBlocks returns a member's copy of the stream, without asking others.
func ownBlocks(g *Group) (list []block.StreamBlock, err error) {
	for offset := uint64(0); ; {
		f, _, err := g.member.streams.readLocal(queueID, atOffset(offset), 100<<10)
		if len(f.Data) == 0 {
			return list, err
		}
		for b := range f.Blocks() {
			list = append(list, b)
		}
		offset = f.To.Offset
	}
}

func sameBlock(b block.StreamBlock, op *block.Op) bool {
	return b.First == op.Desc.Base && b.Count == op.Desc.Count && b.Time == op.Time && bytes.Equal(b.Records, op.Records)
}

// holds checks that a member's own copy is what grow has appended from an offset on.
func (w *streamWorld) holds(g *Group, first uint64) error {
	list, err := ownBlocks(g)
	for _, b := range list {
		if !sameBlock(b, grown(first)) {
			return fmt.Errorf("the block at %d is not the one appended at %d", b.First, first)
		}
		first += 10
	}
	if err == nil && first != w.next {
		return fmt.Errorf("the stream ends at %d, want %d", first, w.next)
	}
	return err
}

// whole waits until a node has caught up and lacks nothing.
func (w *streamWorld) whole(n *node) {
	w.t.Helper()
	w.level(n)
	testwait.Within(w.t, patience, n.id+" to have a full copy", func() bool { return n.group.Fault() == nil })
}

// spoil flips a bit in the body of the block that grow has appended at an offset.
func (w *streamWorld) spoil(n *node, offset int64) {
	position := offset/10*frameLen + 100
	path := n.group.member.streams.segments.Path(n.group.member.view(queueID).id, position)
	if !n.disk.Edit(path, func(b []byte) { b[segment.IndexLen+position%testSegment] ^= 1 }) {
		w.t.Fatalf("there is no %s", path)
	}
}
