package replica

import (
	"bytes"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
)

// The sleeps in this file are on synctest's clock.

// sparseWorld returns a group whose log spans several files, and the blocks that are left in it: the
// first, and one in a later file. room is that of each node's store.
func sparseWorld(t *testing.T, room *atomic.Int64) (w *world, left []*block.Op) {
	room.Store(1 << 40)
	w = (&world{keep: longLog, room: room.Load}).open(t, 1)
	purge := &block.Op{Kind: block.OpDelete, Queue: queueID}
	for base := range uint64(24) {
		op := put(base, 1, 200<<10)
		if w.do(op); base%12 == 0 {
			left = append(left, op)
		} else {
			purge.Remove = append(purge.Remove, op.Desc)
		}
	}
	w.do(purge)
	return w, left
}

// expectSmall checks that every member has given its journal back, and still has the blocks.
func (w *world) expectSmall(left []*block.Op) {
	w.t.Helper()
	for _, n := range w.nodes {
		if names, _ := n.disk.Dir("journal").List(); len(names) > 3 {
			w.t.Errorf("%s has %v, want one file, the reserve and the witness", n.id, names)
		}
		if s := n.group.Standing(); s.Cut != s.Last {
			w.t.Errorf("%s reports %d of %d entries as cut", n.id, s.Cut, s.Last)
		}
		for _, op := range left {
			if got, err := n.group.member.load(queueID, op.Desc); !bytes.Equal(got, slices.Concat(op.Records, op.Tail)) {
				w.t.Errorf("%s has lost block %d: %v", n.id, op.Desc.Base, err)
			}
		}
	}
}

func TestGroupAtRestGivesSpaceBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, left := sparseWorld(t, new(atomic.Int64))
		time.Sleep((restTimeouts + 2) * time.Second)
		w.expectSmall(left)
	})
}

func TestLogWaitsOnlyForMembersThatAreAway(t *testing.T) {
	t.Parallel()
	for _, away := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := (&world{keep: 32 << 20, away: func(string) bool { return away }}).open(t, 1)
			left := put(0, 1, 100)
			w.do(left)
			for i := range uint64(3 * spentTimeouts) {
				op := put(1+i, 1, 150<<10)
				w.do(op)
				w.do(&block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{op.Desc}})
				time.Sleep(time.Second)
			}
			for _, n := range w.nodes {
				_, err := n.group.member.load(queueID, left.Desc)
				if s := n.group.Standing(); err != nil || (s.Cut == 0) != away || s.Last-s.Cut < spentTimeouts {
					t.Errorf("away %v: %s has cut %d of %d entries; %v", away, n.id, s.Cut, s.Last, err)
				}
			}
		})
	}
}

func TestTrickleKeepsNoOldFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, left := sparseWorld(t, new(atomic.Int64))
		w.do(&block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{left[1].Desc}})
		for i := range uint64(2*oldTimeouts/10 + 1) {
			w.do(put(100+i, 1, 16))
			time.Sleep(10 * time.Second)
		}
		for _, n := range w.nodes {
			_, err := n.group.member.load(queueID, left[0].Desc)
			if s := n.group.Standing(); err != nil || n.group.log.Bytes() > 100<<10 || s.Cut == s.Last {
				t.Errorf("%s keeps %d bytes in %d entries, want only the recent ones; %v", n.id, n.group.log.Bytes(), s.Last-s.Cut, err)
			}
		}
	})
}

func TestShortDiskGetsSpaceBackAfterRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var room atomic.Int64
		w, left := sparseWorld(t, &room)
		room.Store(100 << 10)
		w.alarm.Store(true)
		for _, n := range w.nodes {
			w.stop(n)
			w.start(n)
		}
		w.leader(nil)
		time.Sleep((lagTimeouts + 2) * time.Second)
		for _, n := range w.nodes {
			must(t, n.disk.Do(func() {
				if n.store.puts > 0 {
					t.Errorf("%s has copied %d blocks without room for one", n.id, n.store.puts)
				}
			}))
		}
		room.Store(300 << 10) // for one block at a time
		time.Sleep(2 * time.Second)
		w.expectSmall(left)
	})
}

func TestTransferWaitsForRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var room atomic.Int64
		room.Store(1 << 40)
		w := (&world{keep: longLog, room: room.Load}).open(t, 1)
		late, op := w.nodes[0], put(0, 1, 1<<10)
		w.stop(late)
		w.do(op)
		w.alarm.Store(true)
		time.Sleep((lagTimeouts + 2) * time.Second)
		room.Store(0)
		w.start(late)
		for _, fits := range []bool{false, true} {
			time.Sleep(12 * time.Second) // Raft's longest backoff
			if has := late.group.member.find(queueID, op.Desc) != nil; has != fits {
				t.Errorf("with room for %d bytes, the member has the block: %t", room.Load(), has)
			}
			room.Store(2 << 10)
		}
	})
}

func TestGroupWithoutMajorityPinsNoShortDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, longLog, nil)
		w.do(put(0, 1, 16))
		for _, n := range w.nodes {
			w.stop(n)
		}
		n := w.nodes[0]
		w.start(n)
		for index := range uint64(10) {
			must(t, n.journal.Log(2).StoreLog(&raft.Log{Index: 1 + index, Data: make([]byte, 400<<10)}))
		}
		must(t, n.journal.Drop(2))
		w.alarm.Store(true)
		time.Sleep((lagTimeouts + 2) * time.Second)
		if span := n.journal.Span(); span > 0 {
			t.Errorf("the log pins %d bytes", span)
		}
	})
}
