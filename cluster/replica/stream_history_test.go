package replica

import (
	"flag"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/store/journal/disktest"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var streamRounds = flag.Uint64("stream-rounds", 2, "seeds of TestStreamHistory")

// streamHistory is a writer that remembers what it was promised.
type streamHistory struct {
	*streamWorld
	promised map[uint64]*block.Op // confirmed or read, by first offset
	end      uint64               // after the last promised offset
	trimmed  uint64               // the highest trim submitted
	flying   []*block.Op
}

// write submits a burst of blocks and perhaps a trim, and waits for some of them.
func (h *streamHistory) write() {
	h.settle(len(h.flying))
	var r *LeaderLog
	h.retry("a leader that commits", func(l *LeaderLog) bool {
		r = l
		return try(l, &block.Op{Kind: opDropQueue})
	})
	bounds := r.StreamBounds(queueID)
	if bounds.Next < h.end || bounds.First > h.trimmed {
		h.t.Fatalf("the leader has %+v, want at least the offsets %d to %d", bounds, h.trimmed, h.end)
	}
	if place, err := r.SeekBytes(queueID, max(0, h.r.Int64N(3<<20)-200<<10)); err == nil {
		h.trimmed = max(h.trimmed, place.Offset)
		r.Submit(block.TrimOp(queueID, place))
	}
	for next, i := bounds.Next, 0; i < 40; i++ {
		size := []int{8, 200, 3000, 30000}[h.r.IntN(4)]
		if h.r.IntN(100) == 0 {
			size = 600 << 10
		}
		op := appendOp(next, 1+h.r.Uint32N(20), size, r.ID())
		submit(r, op)
		h.flying, next = append(h.flying, op), next+uint64(op.Desc.Count)
		if h.r.IntN(10) == 0 {
			h.settle(len(h.flying) / 2)
		}
	}
}

// settle waits for the answers to the oldest n blocks in flight.
func (h *streamHistory) settle(n int) {
	for _, op := range h.flying[:n] {
		if <-op.Owner.(answer) != nil {
			continue
		}
		if op.Desc.Base < h.end {
			h.t.Fatalf("offset %d was given twice", op.Desc.Base)
		}
		h.promise(op)
	}
	h.flying = h.flying[n:]
}

func (h *streamHistory) promise(op *block.Op) {
	h.promised[op.Desc.Base], h.end = op, max(h.end, op.Desc.Base+uint64(op.Desc.Count))
}

// check compares each member's own copy with the promises, and thus with the other copies.
func (h *streamHistory) check() {
	h.settle(len(h.flying))
	h.do(&block.Op{Kind: opDropQueue})
	for _, n := range h.nodes {
		h.whole(n)
		list, err := ownBlocks(n.group)
		must(h.t, err)
		next := n.group.StreamBounds(queueID).First
		for _, b := range list {
			if op := h.promised[b.First]; b.First != next || op != nil && !sameBlock(b, op) {
				h.t.Fatalf("%s has another block at %d than was promised", n.id, next)
			}
			h.promise(&block.Op{Desc: block.Desc{Base: b.First, Count: b.Count}, Time: b.Time, Records: b.Records})
			next += uint64(b.Count)
		}
		if next < h.end {
			h.t.Fatalf("%s has lost the offsets %d to %d", n.id, next, h.end)
		}
	}
}

// TestStreamHistory appends and trims while nodes lose their power, their links and their disks.
func TestStreamHistory(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	for seed := range *streamRounds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				h := &streamHistory{streamWorld: newStreamWorld(t, seed, 400<<10), promised: map[uint64]*block.Op{}}
				h.distrust = true
				for _, fault := range h.r.Perm(5) {
					leader, _ := h.leader(nil)
					victim := h.nodes[h.r.IntN(3)]
					h.write()
					switch fault {
					case 0:
						h.blackout()
					case 1: // during a compaction
						leader.group.raft.Snapshot()
						h.blackout()
					case 2: // the second cut falls into the copy
						h.powerCut(victim)
						h.write()
						h.cutLogs()
						h.start(victim)
						h.level(victim)
						h.powerCut(victim)
						h.start(victim)
					case 3:
						h.isolate(leader)
						h.write()
						h.connect(leader)
					case 4:
						h.cutLogs()
						h.powerCut(victim)
						h.wipe(victim)
						h.start(victim)
					}
					h.write()
					h.check()
				}
			})
		})
	}
}

// wipe gives a stopped node an empty disk. Its member is fenced, as a node's that finds no journal.
func (w *world) wipe(n *node) {
	n.disk = disktest.New()
	n.store, n.segments, n.lastRun = newNodeStore(n.disk), newSegmentDisk(n.disk), 1
}
