package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// withoutPipelines makes a leader send each request by itself.
type withoutPipelines struct{ *raft.InmemTransport }

func (withoutPipelines) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// The leader fails during a removal that has reached none of those who stay.
func TestLeaderFailsDuringARemoval(t *testing.T) {
	for name, line := range map[string]func(*raft.InmemTransport) raft.Transport{
		"pipelines":       nil,
		"single requests": func(t *raft.InmemTransport) raft.Transport { return withoutPipelines{t} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := (&world{keep: longLog, line: line}).open(t, 1)
				old, r := w.leader(nil)
				stays, _ := w.followers()
				op := put(0, 1, 16)
				do(t, r, op)
				time.Sleep(time.Second) // the followers have their pipelines then
				w.stop(stays)
				failed := make(chan error)
				go func() {
					_, err := old.group.Change([]string{old.id, stays.id}, nil)
					failed <- err
				}()
				if <-failed == nil {
					t.Fatal("the removal is committed without a majority")
				}
				w.stop(old)
				w.start(stays)
				if _, next := w.leader(nil); !has(next, op) {
					t.Error("a confirmed block is lost")
				}
			})
		})
	}
}

func TestRemovedMemberLearnsOfItsRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := (&world{keep: longLog, line: func(t *raft.InmemTransport) raft.Transport { return withoutPipelines{t} }}).open(t, 1)
		leader, _ := w.leader(nil)
		stays, goes := w.followers()
		_, err := leader.group.Change([]string{leader.id, stays.id}, nil)
		must(t, err)
		time.Sleep(time.Second) // for the last request
		if members := goes.group.Members(); len(members) != 2 {
			t.Errorf("the removed member takes these for the members: %v", members)
		}
	})
}
