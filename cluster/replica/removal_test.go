package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// withoutPipelines makes a leader send each request by itself.
type withoutPipelines struct{ *raft.InmemTransport }

func (withoutPipelines) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// eachWayToSend runs a test on a group of three, with pipelines and without.
func eachWayToSend(t *testing.T, test func(*testing.T, *world)) {
	for name, line := range map[string]func(*raft.InmemTransport) raft.Transport{
		"pipelines":       nil,
		"single requests": func(t *raft.InmemTransport) raft.Transport { return withoutPipelines{t} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := (&world{keep: longLog, line: line}).open(t, 1)
				w.leader(nil)
				time.Sleep(time.Second) // on fake time; the followers have their pipelines then
				test(t, w)
			})
		})
	}
}

// The leader fails during a removal that has reached none of those who stay.
func TestLeaderFailsDuringARemoval(t *testing.T) {
	eachWayToSend(t, func(t *testing.T, w *world) {
		old, r := w.leader(nil)
		stays, _ := w.followers()
		op := put(0, 1, 16)
		do(t, r, op)
		w.stop(stays)
		if _, err := old.group.Change([]string{old.id, stays.id}, nil); err == nil {
			t.Fatal("the removal is committed without a majority")
		}
		w.stop(old)
		w.start(stays)
		if _, next := w.leader(nil); !has(next, op) {
			t.Error("a confirmed block is lost")
		}
	})
}

func TestRemovedMemberLearnsOfItsRemoval(t *testing.T) {
	eachWayToSend(t, func(t *testing.T, w *world) {
		leader, _ := w.leader(nil)
		stays, goes := w.followers()
		_, err := leader.group.Change([]string{leader.id, stays.id}, nil)
		must(t, err)
		testwait.Within(t, time.Second, "word of the removal", func() bool { return len(goes.group.Members()) == 2 })
	})
}
