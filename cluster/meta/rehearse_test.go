package meta

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"
)

func undoPolicy(vhost string) Command {
	return PutPolicy{Policy: Policy{VHost: vhost, Name: "p", Pattern: "q", Definition: []byte(`{"undo": "1D"}`)}}
}

func TestOnlyAChangeClosesTheWayBack(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T) {
		net := newCluster(t, 3)
		id := propose(t, net.leader(), queue("q")).Queue.ID
		var all sync.WaitGroup
		for i, g := range net.running() {
			for k := range 5 { // at once, so that they could share entries
				all.Go(func() {
					if _, err := g.Propose(t.Context(), undoPolicy("typo")); !errors.Is(err, ErrNoVHost) {
						t.Errorf("got %v, want %v", err, ErrNoVHost)
					}
				})
				all.Go(func() {
					for _, c := range []Command{queue(fmt.Sprint(i, k)), PauseQueue{ID: id, Paused: false}} {
						if _, err := g.Propose(t.Context(), c); err != nil {
							t.Error(err)
						}
					}
				})
			}
		}
		all.Wait()
		net.same()
		if s := net.leader().State(); s.OldestReader() != Release03 || s.NumQueues() != 16 {
			t.Fatalf("%d of 16 queues; the way back is closed by %q", s.NumQueues(), s.ClosedBy())
		}
		g := net.follower()
		if r, err := g.ProposeAs(t.Context(), "pat", undoPolicy("/")); err != nil || !r.Created {
			t.Fatalf("got %+v and %v, want a new policy", r, err)
		}
		if s := g.State(); s.OldestReader() != Release05 || !strings.HasPrefix(s.ClosedBy(), `policy "p" in vhost "/" by "pat"`) {
			t.Errorf("the way back leads to %s, and is closed by %q", s.OldestReader(), s.ClosedBy())
		}
	})
}

func TestRehearsalSeesTheCommandsBeforeIt(t *testing.T) {
	t.Parallel()
	onFakeTime(t, func(t *testing.T) {
		g := newCluster(t, 3).leader()
		propose(t, g, PutVHost{VHost: VHost{Name: "v"}})
		var last *proposal
		for _, c := range []Command{DeleteVHost{Name: "v"}, undoPolicy("v")} {
			data, err := proto.Marshal(c.encode())
			last = &proposal{ctx: t.Context(), data: data, version: versionOf(c), done: make(chan outcome, 1)}
			if err := errors.Join(err, g.enqueue(last)); err != nil {
				t.Fatal(err)
			}
		}
		if err := g.wait(last).err; !errors.Is(err, ErrNoVHost) || g.State().OldestReader() != Release03 {
			t.Errorf("got %v, and the way back is closed by %q", err, g.State().ClosedBy())
		}
	})
}
