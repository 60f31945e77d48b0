package replica

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// found checks that something is wrong if, and only if, the fault is planted. .ci/run runs each
// test that calls it once more with that fault.
func found(t *testing.T, fault planted.Fault, wrong bool, what string, args ...any) {
	t.Helper()
	switch bug := planted.On(fault); {
	case wrong && !bug:
		t.Errorf(what, args...)
	case !wrong && bug:
		t.Errorf("%s was planted and not found", fault)
	}
}

// answer is the owner of an op that somebody waits for.
type answer chan error

func (a answer) Claim(*block.Op) bool        { return true }
func (a answer) Done(_ *block.Op, err error) { a <- err }

// submit hands op to r and returns what gets its result.
func submit(r *LeaderLog, op *block.Op) answer {
	a := make(answer, 1)
	op.Owner = a
	r.Submit(op)
	return a
}

func do(t testing.TB, r *LeaderLog, op *block.Op) {
	t.Helper()
	select {
	case err := <-submit(r, op):
		must(t, err)
	case <-time.After(patience):
		t.Fatal("an operation was not answered")
	}
}

// do has op stored by the current leader. If the leader changes meanwhile it is tried again:
// nothing comes of an op that is done already.
func (w *world) do(op *block.Op) {
	w.t.Helper()
	testwait.Within(w.t, patience, "an operation to be stored", func() bool {
		_, r := w.leader(nil)
		return try(r, op)
	})
}

// try reports whether op was stored. If the epoch ends, it may have been all the same.
func try(r *LeaderLog, op *block.Op) bool {
	again := *op
	select {
	case err := <-submit(r, &again):
		return err == nil
	case <-r.Over():
		return false
	}
}

// put makes an op that stores n messages of a size, the first of which has the offset base.
func put(base, n uint64, size int) *block.Op {
	b := message(base, n, size).Block
	return &block.Op{Kind: block.OpPut, Queue: queueID, Records: b.Records, Tail: b.Tail, Desc: block.Desc{Base: base, Count: uint32(n), Persistent: uint32(n),
		Size: uint32(b.Size()), Bodies: uint32(b.Bodies)}}
}

// has reports whether a new engine would find the block of op.
func has(r *LeaderLog, op *block.Op) bool {
	return slices.Contains(r.Recovered(queueID).Blocks, op.Desc)
}

// TestConfirmNeedsMajority stores something with a leader that is cut off.
func TestConfirmNeedsMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 1<<20, nil)
		w.do(put(0, 1, 16))
		w.do(&block.Op{Kind: block.OpBarrier}) // with the bug the put may be in flight, and hold the next one back
		old, r := w.leader(nil)
		w.isolate(old)
		op := put(1, 1, 16)
		result := submit(r, op)
		_, next := w.leader(old)
		w.connect(old)
		var err error
		select {
		case err = <-result:
		case <-time.After(patience):
			t.Fatal("the operation is not answered, though another node leads")
		}
		found(t, planted.CommitEarly, err == nil && !has(next, op), "what a leader without a majority has confirmed is lost")
		if err != nil && !errors.Is(err, ErrSteppedDown) {
			t.Errorf("the operation fails with %v", err)
		}
		if err := <-submit(r, put(2, 1, 16)); !errors.Is(err, ErrSteppedDown) && !planted.On(planted.CommitEarly) {
			t.Errorf("after the epoch: %v", err)
		}
		if !has(next, put(0, 1, 16)) && !planted.On(planted.CommitEarly) {
			t.Error("the next leader does not have what was confirmed before")
		}
	})
}

// TestStandAgain has a member lose patience while it reaches nobody. It stands for a new term when
// it is told to, as it does after an election that it has not won, and the group goes on.
func TestStandAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2, 1<<20, nil)
		leader, _ := w.leader(nil)
		n := w.nodes[(slices.Index(w.nodes[:], leader)+1)%len(w.nodes)]
		w.isolate(n)
		testwait.Until(t, "a candidate", func() bool { return n.group.Standing().Role == Stands })
		term := n.group.Standing().Term
		n.group.StandAgain(term)
		testwait.Until(t, "an election", func() bool { return n.group.Standing().Term == term+2 })
		n.group.StandAgain(term + 2)
		testwait.Until(t, "another election", func() bool { return n.group.Standing().Term == term+4 })
		w.connect(n)
		w.do(put(0, 1, 16))
	})
}

// TestTransferAfterClose asks a member that has ended for the lead. Raft would take one such
// request of two, and never answer it.
func TestTransferAfterClose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2, 1<<20, nil)
		leader, _ := w.leader(nil)
		g := leader.group
		w.stop(leader)
		for range 30 {
			if err := g.Transfer(""); !errors.Is(err, errClosing) {
				t.Fatalf("got %v, want %v", err, errClosing)
			}
		}
	})
}

// TestVote has a member vote, lose its power, and be asked for another vote in the same term.
func TestVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2, 1<<20, nil)
		w.leader(nil)
		voter := w.nodes[0]
		w.powerCut(w.nodes[1])
		w.powerCut(w.nodes[2])
		vote := func(candidate string) bool {
			var resp raft.RequestVoteResponse
			must(t, w.caller.RequestVote(raft.ServerID(voter.id), voter.trans.LocalAddr(), &raft.RequestVoteRequest{
				RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(candidate), Addr: []byte(candidate)},
				Term:      1000, LastLogIndex: 1 << 40, LastLogTerm: 999, LeadershipTransfer: true}, &resp))
			return resp.Granted
		}
		if !vote("n1") {
			t.Fatal("the first candidate gets no vote")
		}
		w.powerCut(voter)
		w.start(voter)
		found(t, planted.ForgetVote, vote("n2"), "a member has voted for two candidates in one term")
	})
}

// TestNoVoteForShorterLog asks a member for its vote that has one entry behind its snapshot when it
// starts. The candidate has not got that entry.
func TestNoVoteForShorterLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 6, 1<<20, nil)
		voter := w.nodes[0]
		base := uint64(0)
		store := func() uint64 {
			op := put(base, 1, 16)
			base++
			w.do(op)
			last := uint64(0)
			testwait.Within(t, patience, "the voter to have it", func() bool {
				last, _ = voter.group.log.LastIndex()
				return voter.group.member.find(queueID, op.Desc) != nil
			})
			return last
		}
		var e raft.Log
		testwait.Within(t, patience, "one entry behind a snapshot", func() bool {
			before := store()
			must(t, voter.group.raft.Snapshot().Error())
			last := store()
			must(t, voter.group.log.GetLog(last, &e))
			return last == before+1 && e.Type == raft.LogCommand
		})
		for _, n := range w.nodes {
			w.powerCut(n)
		}
		w.start(voter)
		var resp raft.RequestVoteResponse
		must(t, w.caller.RequestVote(raft.ServerID(voter.id), voter.trans.LocalAddr(), &raft.RequestVoteRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n1"), Addr: []byte("n1")},
			Term:      1000, LastLogIndex: e.Index - 1, LastLogTerm: e.Term, LeadershipTransfer: true}, &resp))
		if resp.Granted {
			t.Error("a member has voted for one that lacks what may be committed")
		}
	})
}

// TestNewLeaderHasAll changes the leader when the other members have not applied yet what was
// confirmed.
func TestNewLeaderHasAll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		type start struct { // of an engine
			term uint64
			with *block.Recovered
		}
		began := make(chan start, 1000)
		w := newWorld(t, 3, 1<<20, func(_ *node, r *LeaderLog) { began <- start{r.Term(), r.Recovered(queueID)} })
		var old *node
		term := uint64(0)
		hold := func(f func(*tasks.Mutex)) {
			for _, n := range w.nodes {
				if n != old {
					f(&n.group.member.applying)
				}
			}
		}
		op := put(0, 10, 100)
		for stored := false; !stored; {
			leader, r := w.leader(nil)
			old, term = leader, r.Term()
			hold((*tasks.Mutex).Lock)
			if stored = try(r, op); !stored { // another one leads by now
				hold((*tasks.Mutex).Unlock)
			}
		}
		release := sync.OnceFunc(func() { hold((*tasks.Mutex).Unlock) })
		defer release()
		w.isolate(old)
		next := 0
		testwait.Within(t, patience, "another leader", func() bool {
			for _, n := range w.nodes {
				if n != old && n.group.raft.State() == raft.Leader {
					return true
				}
			}
			if n := w.nodes[next%3]; n != old {
				w.elect(n, 300*time.Millisecond)
			}
			next++
			return false
		})
		if !planted.On(planted.ServeEarly) { // else it does not wait for that
			release()
		}
		for late := time.After(patience); ; {
			var next start
			select {
			case next = <-began:
			case <-late:
				t.Fatal("the new leader does not begin")
			}
			if next.term > term {
				found(t, planted.ServeEarly, !slices.Contains(next.with.Blocks, op.Desc), "a new leader does not have what was confirmed")
				break
			}
		}
	})
}

// portableState returns a state without what is different on each member.
func portableState(n *node) []byte {
	n.group.member.mu.RLock()
	s := n.group.member.state.clone()
	n.group.member.mu.RUnlock()
	for _, q := range s.queues {
		for _, b := range q.blocks.All() {
			b.pieces = nil
		}
		for i := range q.parts {
			q.parts[i].bytes = nil
		}
	}
	return encodeState(s)
}

// same waits until all members have the same state.
func (w *world) same() {
	w.t.Helper()
	testwait.Within(w.t, patience, "all members to have the same state", func() bool {
		first := portableState(w.nodes[0])
		return bytes.Equal(first, portableState(w.nodes[1])) && bytes.Equal(first, portableState(w.nodes[2]))
	})
}

// TestFarBehind starts a member again when the log that it lacks is gone, and has it lead.
func TestFarBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const keep = 100 << 10
		w := newWorld(t, 4, keep, nil)
		w.leader(nil)
		late := w.nodes[0]
		want := map[uint64]*block.Op{} // blocks that stay
		stay := func(op *block.Op) {
			w.do(op)
			want[op.Desc.Base] = op
		}
		stay(put(0, 3, 1000))
		stay(put(3, 3, 1000))
		stay(put(6, 1, 600<<10)) // in parts
		// cut has most of what comes consumed soon, until the others have cut their logs behind the
		// last entry of the late one.
		cut := func(base uint64) {
			last, _ := late.journal.Log(1).LastIndex()
			for ; ; base += 10 {
				op := put(base, 10, 2000)
				w.do(op)
				if base%500 == 0 {
					want[base] = op
				} else {
					w.do(&block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{op.Desc}})
				}
				first, _ := w.nodes[1].group.log.FirstIndex()
				if other, _ := w.nodes[2].group.log.FirstIndex(); min(first, other) > last+1 {
					return
				}
			}
		}
		cut(100_000)
		w.powerCut(late)
		cut(200_000)
		// The first blocks become one.
		whole := put(0, 6, 1000)
		whole.Kind, whole.Remove = block.OpReplace, []block.Desc{want[0].Desc, want[3].Desc}
		whole.With = []*block.Op{{Kind: block.OpGone, Queue: queueID, Desc: whole.Desc, Gone: []uint64{1 << 2}}}
		w.do(whole)
		delete(want, 3)
		want[0] = whole
		_ = w.nodes[1].disk.Do(func() {
			if n := w.nodes[1].store.puts; n > len(want)+20 {
				t.Errorf("%d blocks were copied to the store, though only %d have lived long", n, len(want))
			}
		})

		w.start(late)
		w.same()
		for _, n := range w.nodes {
			for base, op := range want {
				records, err := n.group.member.load(queueID, op.Desc)
				if err != nil || !bytes.Equal(records, append(slices.Clone(op.Records), op.Tail...)) {
					t.Errorf("%s has not got the block at %d: %d bytes, %v", n.id, base, len(records), err)
				}
			}
		}
		for _, n := range w.nodes {
			w.powerCut(n)
		}
		for _, n := range w.nodes {
			w.start(n)
		}
		var r *LeaderLog
		wait := 400 * time.Millisecond
		testwait.Within(t, patience, "the late member to lead", func() (ok bool) {
			wait += wait / 2
			r, ok = w.elect(late, wait)
			return ok
		})
		rec := r.Recovered(queueID)
		if len(rec.Blocks) != len(want) || !slices.Equal(rec.Gone[0], []uint64{1 << 2}) {
			t.Errorf("%d blocks, want %d; %v is gone of the first", len(rec.Blocks), len(want), rec.Gone[0])
		}
		for _, d := range rec.Blocks {
			records, err := r.Load(queueID, d)
			if err != nil || binary.BigEndian.Uint64(body(records)) != d.Base {
				t.Errorf("the block at %d cannot be read after the restart: %v", d.Base, err)
			}
		}
		w.do(&block.Op{Kind: opDropQueue, Queue: queueID})
		w.same()
		for _, n := range w.nodes {
			_ = n.disk.Do(func() {
				if len(n.store.now) > 0 {
					t.Errorf("%s keeps %d blocks of a queue that is deleted", n.id, len(n.store.now))
				}
			})
		}
	})
}

// body returns the body of the first record, and what follows.
func body(records []byte) []byte {
	return records[block.RecordLen(records)-block.BodyLenOf(records):]
}

// TestOnStore is a group of one node on the real store and directory, which is started again a few
// times. It runs on real time, with a timeout that never expires.
func TestOnStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var want []*block.Op
	for round := range uint64(3) {
		s, err := store.Open(store.Options{Dir: filepath.Join(dir, "store"), MinFree: 32 << 20})
		must(t, err)
		logs, err := journal.Dir(filepath.Join(dir, "journal"), 0)
		must(t, err)
		snapshots, err := journal.Dir(filepath.Join(dir, "snapshots"), 0)
		must(t, err)
		j, err := journal.Open(journal.Options{Disk: logs, FileSize: 1 << 20})
		must(t, err)
		address, trans := raft.NewInmemTransport("")
		g, err := Open(Options{ID: 1, Node: "n", Members: []raft.Server{{ID: "n", Address: address}}, Transport: trans, Journal: j, Snapshots: snapshots,
			Store: s, Stored: s.Recovered(), KeepLog: 50 << 10, Timeout: time.Hour, Logger: slog.New(slog.DiscardHandler)})
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		r, err := g.awaitLead(ctx)
		cancel()
		must(t, err)
		rec := r.Recovered(queueID)
		if len(rec.Blocks) != len(want) {
			t.Errorf("round %d: %d blocks, want %d", round, len(rec.Blocks), len(want))
		}
		for _, op := range want {
			if records, err := r.Load(queueID, op.Desc); err != nil || !bytes.Equal(records, op.Records) {
				t.Errorf("round %d: the block at %d: %d bytes, %v", round, op.Desc.Base, len(records), err)
			}
		}
		before, _ := j.Log(1).LastIndex()
		for base := 10000 * round; ; base += 10 {
			op := put(base, 10, 1000)
			do(t, r, op)
			want = append(want, op)
			if len(want)%10 == 0 {
				must(t, g.raft.Snapshot().Error())
			}
			if first, _ := j.Log(1).FirstIndex(); first > before+1 {
				break
			}
		}
		drop := want[len(want)/2]
		do(t, r, &block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{drop.Desc}})
		want = slices.Delete(want, len(want)/2, len(want)/2+1)
		must(t, g.Close())
		must(t, j.Close())
		must(t, s.Close(t.Context()))
	}
}

// TestQuietGroup has one group write much beside one that has nothing to do. The journal must not
// keep everything for the log of that.
func TestQuietGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const keep = 20 << 10
		disk := disktest.New()
		j, err := journal.Open(journal.Options{Disk: disk.Dir("journal"), FileSize: 32 << 10, Logger: slog.New(slog.DiscardHandler)})
		must(t, err)
		var epochs []*LeaderLog
		var groups []*Group
		for id := range uint64(2) {
			address, trans := raft.NewInmemTransport("")
			g, err := Open(Options{ID: id + 1, Node: "n", Members: []raft.Server{{ID: "n", Address: address}}, Transport: trans, Journal: j,
				Snapshots: disk.Dir("snapshots"), Store: newNodeStore(disk), KeepLog: keep, Timeout: 100 * time.Millisecond, Logger: slog.New(slog.DiscardHandler)})
			must(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			r, err := g.awaitLead(ctx)
			cancel()
			must(t, err)
			groups, epochs = append(groups, g), append(epochs, r)
		}
		quiet := j.Log(2)
		for round := range uint64(3) { // later there is nothing new in the quiet one but what it adds itself
			for base := 200 * round; base < 200*(round+1); base++ {
				op := put(base, 1, 1000)
				do(t, epochs[0], op)
				do(t, epochs[0], &block.Op{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{op.Desc}})
			}
			testwait.Until(t, "the journal to keep less", func() bool { return quiet.Span() < 4*keep })
		}
		for _, g := range groups {
			must(t, g.Close())
		}
		must(t, j.Close())
	})
}

// TestIdleWithoutMajority has a node start alone whose log was cut a moment ago. What is left of it
// does not keep the journal, in which another group goes on.
func TestIdleWithoutMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const keep = 1 << 20 // as much as a file of the journal has
		w := newWorld(t, 9, keep, nil)
		n := w.nodes[0]
		others := uint64(0) // entries of the other group
		other := func(size int) {
			t.Helper()
			others++
			must(t, n.journal.Log(2).StoreLog(&raft.Log{Index: others, Term: 1, Data: make([]byte, size)}))
		}
		grow := func(span int64) {
			t.Helper()
			for before, now := int64(1), n.journal.Log(1).Span(); before <= max(now, 1) && now < span; before, now = now, n.journal.Log(1).Span() { // or until it is cut
				other(100 << 10)
			}
		}
		w.do(put(0, 1, 16))
		w.same()
		grow(2 * keep)
		w.do(put(10, 1, 16))
		w.same()
		grow(spanCut * keep / 4)
		testwait.Within(t, patience, "the log to be cut", func() bool {
			other(0) // with which the deletion is written
			last, _ := n.journal.Log(1).LastIndex()
			n.group.snapshots.mu.Lock()
			defer n.group.snapshots.mu.Unlock()
			return n.group.snapshots.last.Index == last && n.journal.Log(1).Span() < 2*keep
		})
		for _, o := range w.nodes {
			w.stop(o)
		}
		w.start(n)
		if n.journal.Log(1).Span() == 0 {
			t.Fatal("nothing is left of the log")
		}
		grow(spanCut * keep / 4)
		testwait.Within(t, patience, "the journal to keep less", func() bool {
			other(0)
			return n.journal.Log(1).Span() == 0
		})
	})
}

// TestUnappliedWithoutMajority has a node start alone, which can apply nothing and so not cut its
// log. That does not keep the journal either, and is whole when the others are back.
func TestUnappliedWithoutMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const keep = 1 << 20
		w := newWorld(t, 9, keep, nil)
		n := w.nodes[0]
		w.do(put(0, 1, 16))
		w.same()
		for _, o := range w.nodes {
			w.stop(o)
		}
		w.start(n)
		stuck := n.journal.Log(1)
		last, _ := stuck.LastIndex()
		for index := uint64(1); index <= 10*keep/(100<<10); index++ {
			must(t, n.journal.Log(2).StoreLog(&raft.Log{Index: index, Term: 1, Data: make([]byte, 100<<10)}))
		}
		testwait.Within(t, patience, "the journal to keep less", func() bool { return stuck.Span() <= 4*keep })
		if now, _ := stuck.LastIndex(); now != last || last == 0 {
			t.Fatalf("the log ends with entry %d, before with %d", now, last)
		}
		w.stop(n)
		for _, o := range w.nodes {
			w.start(o)
		}
		w.do(put(10, 1, 16))
		w.same()
	})
}

// BenchmarkCommit stores blocks on three members, with a given number in flight.
func BenchmarkCommit(b *testing.B) {
	for _, c := range []struct{ size, flight int }{{1 << 10, 1}, {1 << 10, 64}, {16 << 10, 16}, {64 << 10, 16}} {
		b.Run(fmt.Sprintf("bytes=%d/flight=%d", c.size, c.flight), func(b *testing.B) {
			w := newWorld(b, 1, 16<<20, nil)
			_, r := w.leader(nil)
			b.SetBytes(int64(c.size))
			b.ReportAllocs()
			b.ResetTimer()
			var open []answer
			for i := range uint64(b.N) {
				op := put(i, 1, c.size)
				if i >= 1000 {
					op.With = []*block.Op{{Kind: block.OpDelete, Queue: queueID, Remove: []block.Desc{{Base: i - 1000, Count: 1}}}}
				}
				if open = append(open, submit(r, op)); len(open) == c.flight {
					must(b, <-open[0])
					open = open[1:]
				}
			}
			for _, a := range open {
				must(b, <-a)
			}
		})
	}
}
