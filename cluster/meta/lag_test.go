package meta

import (
	"errors"
	"syscall"
	"testing"
	"time"
)

// failWrites makes the writes of g's log return err, or work again after nil.
func failWrites(g *Group, err error) {
	g.db.mu.Lock()
	defer g.db.mu.Unlock()
	g.db.retrier.gaveUp = err
}

func TestBufferedEntryCannotBeWritten(t *testing.T) {
	t.Parallel()
	run := func(name string, test func(t *testing.T, net *network, g *Group)) {
		t.Run(name, func(t *testing.T) {
			onFakeTime(t, func(t *testing.T) {
				net := newPatientCluster(t, func(*Options) {})
				time.Sleep(time.Second)
				test(t, net, net.group("n1"))
			})
		})
	}
	// commit has the followers of g commit a change that must wait for its sync.
	commit := func(t *testing.T, net *network, g *Group) {
		_, _ = g.Propose(timeout(t, time.Second), PutVHost{VHost{Name: "v"}}) // g may be unable to answer
		time.Sleep(5 * time.Second)
		if net.group("n2").State().VHost("v") == nil {
			t.Fatal("the change is not committed")
		}
	}
	run("the change waits, and another member leads", func(t *testing.T, net *network, g *Group) {
		failWrites(g, syscall.ENOSPC)
		commit(t, net, g)
		if applied := g.State().VHost("v") != nil; applied || g.IsLeader() {
			t.Errorf("applied: %t, leads: %t", applied, g.IsLeader())
		}
		failWrites(g, nil)
		net.same()
	})
	run("a shutdown ends the wait", func(t *testing.T, net *network, g *Group) {
		failWrites(g, syscall.ENOSPC)
		commit(t, net, g)
		net.stop("n1")
		if g.State().VHost("v") != nil {
			t.Error("the change is applied")
		}
	})
	run("no snapshot overtakes the log", func(t *testing.T, _ *network, g *Group) {
		failWrites(g, syscall.ENOSPC)
		defer failWrites(g, nil)
		if _, err := g.Propose(t.Context(), DeleteExchange{VHost: "/", Name: "absent"}); errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		err := g.raft.Snapshot().Error()
		if list, _ := g.snapshots.List(); err == nil || len(list) > 0 {
			t.Errorf("%d snapshots, error %v", len(list), err)
		}
	})
	run("a damaged log is still repaired", func(t *testing.T, net *network, g *Group) {
		g.db.mu.Lock()
		g.db.txid += 100 // as if the disk had lost commits
		g.db.sum++
		g.db.mu.Unlock()
		commit(t, net, g)
		time.Sleep(3 * repairPause)
		if found, left := g.Damage(); found == 0 || left != nil || g.log.Flush() != nil {
			t.Errorf("damage found %d times, left: %v, writes: %v", found, left, g.log.Flush())
		}
		net.same()
	})
}
