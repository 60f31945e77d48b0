package replica

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/store/journal/disktest"
)

// putCopies makes an op with the messages first to end-1 of a fan-out. Each has its own body and time.
func putCopies(queue, base uint64, first, end, size int) *block.Op {
	n := uint32(end - first)
	op := &block.Op{Queue: queue, Desc: block.Desc{Base: base + uint64(first), Count: n, Persistent: n, Bodies: n * uint32(size)}}
	for id := first; id < end; id++ {
		body := bytes.Repeat(binary.LittleEndian.AppendUint32(nil, uint32(id)), size/4)
		op.Records = block.AppendRecord(op.Records, &block.Record{Flags: block.Persistent | block.Copied, Arrived: int64(1 + id), Body: body})
	}
	op.Desc.Size = uint32(len(op.Records))
	return op
}

// countedTransfers counts the bytes of the transfers that a member sends.
type countedTransfers struct {
	*raft.InmemTransport
	last *atomic.Int64
}

func (t countedTransfers) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, m *raft.InstallSnapshotRequest,
	answer *raft.InstallSnapshotResponse, data io.Reader) error {
	wire, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	t.last.Store(int64(len(wire)))
	return t.InmemTransport.InstallSnapshot(id, to, m, answer, endless(wire))
}

// endless is like a connection, on which a read beyond the transfer would hang.
func endless(wire []byte) io.Reader {
	return io.MultiReader(bytes.NewReader(wire), iotest.ErrReader(errors.New("read beyond the transfer")))
}

func TestCatchingUpSendsASharedBodyOnce(t *testing.T) {
	t.Parallel()
	const queues, messages, size = 6, 2, 40 << 10
	for packs, copies := range map[bool]int64{true: 1, false: queues} {
		synctest.Test(t, func(t *testing.T) {
			var sent atomic.Int64
			line := func(inner *raft.InmemTransport) raft.Transport { return countedTransfers{inner, &sent} }
			w := (&world{keep: 10 << 10, line: line, plainTransfers: !packs}).open(t, 1)
			late := w.nodes[0]
			w.outrun(late)
			for queue := range uint64(queues) {
				w.do(putCopies(queueID+queue, 0, 0, messages, size))
			}
			w.start(late)
			w.holds(late, putCopies(queueID, 0, 0, messages, size))
			w.same()
			if got := sent.Load() / (messages * size); got != copies {
				t.Errorf("packs %v: each body was sent %d times, want %d", packs, got, copies)
			}
		})
	}
}

// packedTransfer returns the wire form and the announced size of a transfer of these blocks.
func packedTransfer(t *testing.T, ops []*block.Op) (wire []byte, size int64) {
	return packedWith(t, ops, bodypack.Window{Limit: windowBytes})
}

func packedWith(t *testing.T, ops []*block.Op, window bodypack.Window) (wire []byte, size int64) {
	store := newNodeStore(disktest.New())
	from := &member{state: newState(), store: store}
	var e encoder
	for i, op := range ops {
		e.begin(header{term: 1})
		e.encode(op, op.Records, nil)
		_, _, err := from.state.apply(uint64(1+i), 1, e.buf)
		must(t, err)
		d := op.Desc
		from.state.queues[op.Queue].blocks.Get(d.Base).pieces = []piece{{size: d.Size, count: d.Count}}
		store.now[storeKey{op.Queue, storeDesc(d.Base, d.Count, d.Size)}] = op.Records
	}
	out := newOutgoing(from, from.state)
	out.pack(window)
	wire, err := io.ReadAll(out)
	must(t, err)
	return wire, out.size
}

// receivePacked returns the store of an empty member after a transfer.
func receivePacked(wire []byte, size int64) (*nodeStore, error) {
	store := newNodeStore(disktest.New())
	to := &member{state: newState(), store: store, room: anyRoom, lag: raftlag.New(raftlag.Options{})}
	_, err := to.receive(newUnpacker(endless(wire), size, nil))
	return store, err
}

func TestTransferWindowFitsTheMemory(t *testing.T) {
	t.Parallel()
	const messages, size = 48, 64 << 10
	var ops []*block.Op
	for queue := range uint64(2) {
		for id := range messages {
			ops = append(ops, putCopies(1+queue, 0, id, id+1, size))
		}
	}
	for fits, want := range map[bool]int64{true: 2 << 20, false: messages * size} {
		sender, receiver := budget.New(77<<20, budget.Patience), budget.New(77<<20, budget.Patience)
		g := &Group{opts: Options{Budget: sender, FitsWindows: func() bool { return fits }}}
		wire, announced := packedWith(t, ops, g.transferWindow())
		if copies := len(wire) / (messages * size); copies != 1 {
			t.Errorf("fits %v: each body was sent %d times", fits, copies)
		}
		if !fits && wire[transferHead-1] != packedFlag>>halvingsAt {
			t.Errorf("an older node cannot read the head %x", wire[:transferHead])
		}
		var most int64
		u := newUnpacker(endless(wire), announced, receiver.OpenTally(budget.Transfers))
		for left := announced; left > 0; {
			n, err := u.Read(make([]byte, size))
			must(t, err)
			left, most = left-int64(n), max(most, receiver.Used(budget.Transfers))
		}
		if sent := sender.Used(budget.Transfers); sent != want || most != want || receiver.Input() != 0 {
			t.Errorf("fits %v: the ends held %d and %d bytes, want %d; %d are left", fits, sent, most, want, receiver.Input())
		}
	}
}

func TestPackedTransfer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ queues, messages, size, copies int }{
		"a backlog beyond the window": {2, 36, windowBytes / 32, 1},
		"many queues":                 {maxReferences + 2, 4, 2 * minShared, 2},
		"small bodies":                {3, 4, minShared - 4, 3},
	} {
		var ops []*block.Op
		for queue := range c.queues {
			perBlock := 1 + queue%2
			for id := 0; id < c.messages; id += perBlock {
				priority := uint64(queue * id / perBlock % 2) // only some queues have two
				ops = append(ops, putCopies(uint64(1+queue), priority<<56, id, id+perBlock, c.size))
			}
		}
		wire, size := packedTransfer(t, ops)
		if got := len(wire) / (c.messages * c.size); got != c.copies {
			t.Errorf("%s: each body was sent %d times, want %d", name, got, c.copies)
		}
		store, err := receivePacked(wire, size)
		must(t, err)
		for _, op := range ops {
			d := op.Desc
			if !bytes.Equal(store.now[storeKey{op.Queue, storeDesc(d.Base, d.Count, d.Size)}], op.Records) {
				t.Fatalf("%s: block %d of queue %d has other bytes", name, d.Base, op.Queue)
			}
		}
	}
}

func TestDamagedPackedTransferLeavesNothing(t *testing.T) {
	t.Parallel()
	last := putCopies(2, 0, 0, 2, minShared)
	wire, size := packedTransfer(t, []*block.Op{putCopies(1, 0, 0, 2, minShared), last})
	end := len(wire) - blockHead - int(last.Desc.Size-last.Desc.Bodies) // of the last block's marks
	const markLen = 4
	for at := end - 2*markLen - packedHead; at < end; at++ {
		flipped := slices.Clone(wire)
		flipped[at] ^= 1
		for how, damaged := range map[string][]byte{"flipped": flipped, "cut": wire[:at]} {
			store, err := receivePacked(damaged, size)
			if err == nil || len(store.now) > 0 {
				t.Errorf("%s at byte %d: %d blocks are stored, error %v", how, at, len(store.now), err)
			}
		}
	}
}
