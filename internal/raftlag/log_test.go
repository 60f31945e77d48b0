package raftlag

import (
	"errors"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

// The tests of cluster/replica and test/failover run this package with Raft, and cut the power.

// disk is a store whose writes each wait for their result.
type disk struct {
	*raft.InmemStore
	results chan error
}

func (d disk) StoreLogs(entries []*raft.Log) error {
	if err := <-d.results; err != nil {
		return err
	}
	return d.InmemStore.StoreLogs(entries)
}

// rig is the log of member "a". Members have one letter for an id, and "x" has no vote.
type rig struct {
	*Log
	disk    disk
	members []raft.Server
}

// withRig calls f with the write of entry 1 in flight, and with room for entry 2.
func withRig(t *testing.T, members string, f func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{disk: disk{raft.NewInmemStore(), make(chan error)}}
		for _, id := range members {
			s := raft.Server{ID: raft.ServerID(id)}
			if id == 'x' {
				s.Suffrage = raft.Nonvoter
			}
			r.members = append(r.members, s)
		}
		budget := &Budget{Limit: 2 * footprint(new(raft.Log))}
		r.Log = New(Options{Node: "a", Store: r.disk, Budget: budget})
		testmust.Succeed(t, <-r.store(1))
		f(t, r)
		close(r.disk.results)
		r.Close()
		if budget.Used() != 0 {
			t.Errorf("a closed log uses %d bytes", budget.Used())
		}
	})
}

// begin runs f until it returns or waits.
func begin(f func() error) chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	synctest.Wait()
	return result
}

func (r *rig) store(index uint64) chan error {
	return begin(func() error { return r.add([]*raft.Log{{Index: index}}, r.members) })
}

func (r *rig) endWrite(err error) {
	r.disk.results <- err
	synctest.Wait()
}

func request(a ack) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: a.term, Entries: []*raft.Log{{Index: a.index}}}
}

func (r *rig) answer(id rune, a ack, success bool) chan error {
	return begin(func() error {
		return r.Answered(raft.ServerID(id), request(a), &raft.AppendEntriesResponse{Success: success})
	})
}

// Member "b" acknowledges entry 2 in term 5, and then others answer.
func TestWhenRaftSeesAnAcknowledgement(t *testing.T) {
	for _, c := range []struct {
		members, others string
		theirs          ack
		refuse, seen    bool
	}{
		{members: "ab"},
		{members: "abc"},
		{members: "abc", others: "c", theirs: ack{5, 2}, seen: true},
		{members: "abc", others: "c", theirs: ack{5, 2}, refuse: true},
		{members: "abc", others: "c", theirs: ack{5, 1}},
		{members: "abc", others: "c", theirs: ack{4, 2}},
		{members: "abcx", others: "xz", theirs: ack{5, 2}},
		{members: "abcx", others: "c", theirs: ack{5, 2}, seen: true},
		{members: "abcd", others: "c", theirs: ack{5, 2}},
		{members: "abcde", others: "c", theirs: ack{5, 2}},
		{members: "abcde", others: "ce", theirs: ack{5, 2}, seen: true},
	} {
		withRig(t, c.members, func(t *testing.T, r *rig) {
			r.store(2)
			seen := r.answer('b', ack{5, 2}, true)
			for _, id := range c.others {
				r.answer(id, c.theirs, !c.refuse)
			}
			r.endWrite(nil) // of entry 1
			if got := len(seen) > 0; got != c.seen {
				t.Errorf("%+v: seen before the leader's sync: %t", c, got)
			}
			r.endWrite(nil)
			testmust.Succeed(t, <-seen)
		})
	}
}

func TestOnlySyncedEntriesAreAcknowledged(t *testing.T) {
	for _, result := range []error{nil, syscall.EIO} {
		withRig(t, "abc", func(t *testing.T, r *rig) {
			sent := make(chan raft.RPCResponse, 1)
			rpc := raft.RPC{Command: request(ack{5, 1}), RespChan: sent}
			r.Admit(&rpc)
			rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			synctest.Wait()
			if len(sent) > 0 {
				t.Error("the response precedes the sync")
			}
			r.endWrite(result)
			if got := <-sent; got.Response.(*raft.AppendEntriesResponse).Success != (result == nil) {
				t.Errorf("after a write with the result %v, the response is %+v", result, got.Response)
			}
		})
	}
}

func TestWhatWaitsForTheDisk(t *testing.T) {
	for name, start := range map[string]func(*rig) chan error{
		"a deletion":    func(r *rig) chan error { return begin(func() error { return r.DeleteRange(1, 1) }) },
		"a sole commit": func(r *rig) chan error { return begin(func() error { return r.AwaitCommit(1) }) },
		"a gap":         func(r *rig) chan error { return r.store(3) },
		"a full buffer": func(r *rig) chan error {
			<-r.store(2)
			return r.store(3)
		},
		"a flush, but not for later entries": func(r *rig) chan error {
			defer r.store(2)
			return begin(r.Flush)
		},
	} {
		withRig(t, "a", func(t *testing.T, r *rig) {
			done := start(r)
			if len(done) > 0 {
				t.Errorf("%s does not wait", name)
			}
			r.endWrite(nil)
			testmust.Succeed(t, <-done)
		})
	}
}

func TestFailedWriteIsRepeated(t *testing.T) {
	withRig(t, "abc", func(t *testing.T, r *rig) {
		r.store(2)
		var synced []uint64
		for index := range uint64(3) {
			r.After(index, func() { synced = append(synced, index) })
		}
		seen := r.answer('b', ack{5, 1}, true)
		r.endWrite(syscall.ENOSPC)
		for what, err := range map[string]error{"an acknowledgement": <-seen, "a command": <-r.store(3), "a flush": r.Flush(),
			"a no-op": r.StoreLog(&raft.Log{Index: 3, Type: raft.LogNoop})} {
			if !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("%s on a full disk: %v", what, err)
			}
		}
		first, _ := r.FirstIndex()
		last, _ := r.LastIndex()
		if err := r.GetLog(2, new(raft.Log)); err != nil || first != 1 || last != 2 || len(synced) != 1 {
			t.Errorf("the log has the entries %d to %d, of which %v count as synced: %v", first, last, synced, err)
		}
		time.Sleep(time.Second)
		if got := r.SyncTime(); got != time.Second {
			t.Errorf("a sync takes %v, want 1s", got)
		}
		r.endWrite(nil)
		testmust.Succeed(t, errors.Join(r.Flush(), r.disk.GetLog(1, new(raft.Log)), r.disk.GetLog(2, new(raft.Log))))
		if !slices.Equal(synced, []uint64{0, 1, 2}) {
			t.Errorf("After has reported %v", synced)
		}
	})
}
