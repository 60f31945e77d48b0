package replica

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// propose has Raft append an entry with one operation to those of r, and says whether it counts.
// The proposer of r does not know of it, so nothing that it proposes afterwards counts.
func propose(r *LeaderLog, encode func(*encoder)) bool {
	m := r.g.member
	m.mu.RLock()
	h := header{term: r.term, epoch: r.id, number: m.state.number + 1}
	m.mu.RUnlock()
	var e encoder
	e.begin(h)
	encode(&e)
	f := r.g.raft.Apply(e.buf, 0)
	return f.Error() == nil && f.Response() == true
}

// outrun ends late, and has the others cut their logs behind what that has.
func (w *world) outrun(late *node) {
	w.t.Helper()
	last, _ := late.journal.Log(1).LastIndex()
	w.powerCut(late)
	testwait.Within(w.t, patience, "the other members to cut their logs", func() bool {
		op := put(1<<30, 1, 30<<10)
		w.do(op)
		w.do(&block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{op.Desc}})
		for _, n := range w.nodes {
			if n != late {
				s := n.group.snapshots
				s.mu.Lock()
				s.retainUntil = time.Time{} // do not wait for retainSlack after an earlier transfer
				s.mu.Unlock()
				if first, _ := n.group.log.FirstIndex(); first <= last+1 {
					return false
				}
			}
		}
		return true
	})
}

// TestPartOfBlock starts a member that is far behind when a large block has come in part only.
// Either its rest follows, or its leader ends.
func TestPartOfBlock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 5, 50<<10, nil)
		late := w.nodes[0]
		w.do(put(0, 1, 16))

		op := put(100, 1, 400<<10)
		data := append(slices.Clone(op.Records), op.Tail...)
		const half = 200 << 10
		part := func(e *encoder) {
			e.op(opPart, queueID)
			e.data(data[:half])
		}
		w.outrun(late)
		testwait.Within(t, patience, "the block to be stored", func() bool {
			_, r := w.leader(nil)
			if !propose(r, part) {
				return false
			}
			if late.group == nil {
				w.start(late)
			}
			index := r.g.raft.LastIndex()
			testwait.Within(t, patience, "the late member to have the part", func() bool {
				m := late.group.member
				m.mu.RLock()
				defer m.mu.RUnlock()
				return m.state.index >= index || r.g.raft.CurrentTerm() > r.term
			})
			return propose(r, func(e *encoder) { e.encode(op, data[half:]) })
		})
		w.same()
		for _, n := range w.nodes {
			if got, err := n.group.member.load(queueID, op.Desc); err != nil || !bytes.Equal(got, data) {
				t.Errorf("%s has %d bytes of the block, want %d: %v", n.id, len(got), len(data), err)
			}
		}

		w.outrun(late)
		var leader *node
		testwait.Within(t, patience, "a part to be stored", func() bool {
			var r *LeaderLog
			leader, r = w.leader(nil)
			return propose(r, part)
		})
		w.powerCut(leader)
		w.start(late)
		w.do(put(200, 1, 16))
		w.start(leader)
		w.same()
	})
}

// TestWrongTail has a member come back with more entries that nobody else has than were committed
// since. What all have is cut everywhere.
func TestWrongTail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 7, 1, nil)
		var old, next *node
		var common uint64
		testwait.Within(t, patience, "a leader with entries of its own", func() bool {
			w.do(put(0, 1, 16))
			var r *LeaderLog
			old, r = w.leader(nil)
			common = r.g.raft.LastIndex()
			w.isolate(old)
			var e encoder
			e.begin(header{term: r.term})
			for range 100 {
				r.g.raft.Apply(e.buf, 0)
			}
			next, _ = w.leader(old)
			if last, _ := old.group.log.LastIndex(); last >= common+100 {
				return true
			}
			w.connect(old) // it has noticed that it is cut off
			return false
		})
		testwait.Within(t, patience, "the next leader to cut its log", func() bool {
			must(t, next.group.raft.Snapshot().Error())
			w.do(put(1, 1, 16)) // the cut is written with the next entry
			first, _ := next.group.log.FirstIndex()
			return first > common+1
		})
		for _, n := range w.nodes {
			if n != old && n != next {
				w.powerCut(n)
			}
		}
		if last, _ := next.group.log.LastIndex(); last >= old.group.raft.LastIndex() {
			t.Errorf("the next leader has %d entries, the old one %d", last, old.group.raft.LastIndex())
		}
		w.connect(old)
		w.do(put(2, 1, 16))
		for _, n := range w.nodes {
			if n.group == nil {
				w.start(n)
			}
		}
		w.same()
	})
}

// TestTransfersEndWithTheirMember closes a member that sends its state, and one that receives some.
func TestTransfersEndWithTheirMember(t *testing.T) {
	m := &member{}
	out, in := newOutgoing(m, newState()), &sink{to: &snapshots{member: m}}
	buf := make([]byte, 1)
	if n, err := out.Read(buf); n != 1 || err != nil {
		t.Fatalf("read %d bytes, %v", n, err)
	}
	m.closing.Store(true)
	if n, err := out.Read(buf); n != 0 || !errors.Is(err, errClosing) {
		t.Errorf("read %d bytes, %v; want %v", n, err, errClosing)
	}
	if n, err := in.Write(buf); n != 0 || !errors.Is(err, errClosing) {
		t.Errorf("wrote %d bytes, %v; want %v", n, err, errClosing)
	}
}

// slowTransport brings a state that comes to its end only with the connection.
type slowTransport struct {
	*raft.InmemTransport
	rpcs chan raft.RPC
	from *io.PipeReader
}

func (t slowTransport) Consumer() <-chan raft.RPC { return t.rpcs }

func (t slowTransport) Close() error { return errors.Join(t.from.Close(), t.InmemTransport.Close()) }

// TestCloseWhileReceiving closes a member while the leader sends it more than it can wait for.
func TestCloseWhileReceiving(t *testing.T) {
	disk := disktest.New()
	j, err := journal.Open(journal.Options{Disk: disk.Dir("journal"), FileSize: 1 << 20, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	_, inmem := raft.NewInmemTransport("n")
	from, to := io.Pipe()
	trans := slowTransport{inmem, make(chan raft.RPC), from}
	members := []raft.Server{{ID: "n", Address: "n"}, {ID: "leader", Address: "leader"}}
	g, err := Open(Options{ID: 1, Node: "n", Members: members, Transport: trans, Journal: j, Snapshots: disk.Dir("snapshots"), Store: newNodeStore(disk),
		Timeout: time.Minute, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	trans.rpcs <- raft.RPC{Reader: from, RespChan: make(chan raft.RPCResponse, 1), Command: &raft.InstallSnapshotRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte("leader")}, SnapshotVersion: raft.SnapshotVersionMax,
		Term: 5, LastLogIndex: 10, LastLogTerm: 5, Size: 1 << 40, Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: members}), ConfigurationIndex: 1}}
	_, err = to.Write(make([]byte, 4)) // half of the length: the member waits for more
	must(t, err)
	testwait.Returned(t, "Close", func() { must(t, g.Close()) })
	must(t, j.Close())
}
