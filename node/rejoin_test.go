//go:build e2e || race

package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/internal/raftfork"
	"github.com/brokerd/brokerd/node/datadir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestForkAndRejoin rolls a node back where nobody can know. The node that was away then keeps its
// data and refuses to serve, and Rejoin brings it back with its messages.
func TestForkAndRejoin(t *testing.T) {
	t.Parallel() // it waits
	q := newQuorum(t)
	ch := q.channel(t, 0)
	ch.declare("old", nil)
	ch.declare("single", amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": 1})
	q.channel(t, 1).declare("foreign", amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": 1})
	ch.send("", "old", nil, "before")
	ch.send("", "single", nil, "before")
	q.stop(2)
	older := t.TempDir()
	noError(t, os.CopyFS(older, os.DirFS(q.cfgs[2].DataDir)))
	q.stop(1)
	q.start(2)
	ch = q.channel(t, 0)
	ch.declare("classic", nil)
	ch.declare("quorum", amqp.Table{"x-queue-type": "quorum"})
	ch.declare("stream", amqp.Table{"x-queue-type": "stream"})
	for _, name := range []string{"old", "single", "classic", "quorum", "stream", "q"} {
		ch.send("", name, nil, "a hat", "a coat")
	}
	q.stop(2)
	q.stop(0)
	q.cfgs[2].DataDir = older
	q.startBoth(1, 2)
	ch = q.channel(t, 1)
	ch.declare("other", nil) // with the id of "classic"
	ch.send("", "other", nil, "a shoe")
	ch.send("", "q", nil, "a shoe")

	forked := q.begin(0)
	testwait.Until(t, "the verdict", func() bool { return forked.ended() || forked.log.has("brokerd rejoin") })
	testwait.Until(t, "word of the fork", func() bool {
		forks := q.nodes[1].Broker().Cluster().Forks()
		return forked.ended() || len(forks) == 1 && forks[0].Smaller && forks[0].Index > 0
	})
	if forked.ended() || q.nodes[1].Broker().Cluster().Unfit() != nil {
		t.Fatalf("the forked node has started, or another is unfit: %v", q.nodes[1].Broker().Cluster().Unfit())
	}
	if _, err := Rejoin(t.Context(), q.cfgs[0], q.log(0), func(string) {}); !errors.Is(err, datadir.ErrInUse) {
		t.Fatalf("rejoin of a running node: %v", err)
	}
	forked.cancel()
	<-forked.done

	interrupted, interrupt := context.WithCancel(t.Context())
	if _, err := Rejoin(interrupted, q.cfgs[0], q.log(0), func(string) { interrupt() }); err == nil {
		t.Fatal("an interrupted rejoin succeeds")
	}
	if _, err := Start(t.Context(), q.cfgs[0], q.log(0)); err == nil {
		t.Fatal("the node starts in the middle of a rejoin")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()
	r, err := Rejoin(ctx, q.cfgs[0], q.log(0), func(line string) { t.Log(line) })
	noError(t, err)
	if r.Restored.Messages != 12 || len(r.Left) != 1 || r.Left[0].Name != "q" {
		t.Errorf("restored %+v, left %+v", r.Restored, r.Left)
	}
	q.start(0)
	q.agree()
	q.expect(1, "old", "before", "a hat", "a coat")
	q.expect(1, "single", "before", "a hat", "a coat")
	q.expect(2, "classic", "a hat", "a coat")
	q.expect(2, "quorum", "a hat", "a coat")
	q.expect(0, "other", "a shoe")
	q.expect(0, "q", "a shoe")

	saved, err := backup.Open(r.Backup)
	noError(t, err)
	conn, err := client.Target{DataDir: q.cfgs[0].DataDir}.Dial()
	noError(t, err)
	defer conn.Close()
	if p, err := saved.Restore(ctx, conn, backup.RestoreOptions{VHost: "/", As: "forked"}); err != nil || p.Messages != 14 {
		t.Errorf("the backup gives %+v, %v", p, err)
	}
}

// TestForkOfReplica rolls back only the replicas of a node, so that the metadata has one history and
// a quorum queue has two. The member that was away keeps its copy, and Rejoin saves it.
func TestForkOfReplica(t *testing.T) {
	t.Parallel() // it waits
	q := newQuorum(t)
	q.stop(2)
	data, older := q.cfgs[2].DataDir, t.TempDir()
	noError(t, os.CopyFS(older, os.DirFS(data)))
	q.stop(1)
	q.start(2)
	q.channel(t, 0).send("", "q", nil, "a hat")
	q.stop(2)
	q.stop(0)
	for _, name := range []string{"replicas", "metadata/has-replicas"} {
		noError(t, errors.Join(os.RemoveAll(filepath.Join(data, name)), os.Rename(filepath.Join(older, name), filepath.Join(data, name))))
	}
	q.startBoth(1, 2)
	q.channel(t, 1).send("", "q", nil, "a shoe")
	q.start(0)
	testwait.Until(t, "the verdict", func() bool { return errors.Is(q.nodes[0].storeTrouble(), raftfork.ErrForked) })
	if forks := q.nodes[0].Broker().Cluster().Forks(); len(forks) > 0 {
		t.Errorf("the metadata has the forks %v", forks)
	}
	q.stop(0)

	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()
	r, err := Rejoin(ctx, q.cfgs[0], q.log(0), func(string) {})
	noError(t, err)
	if len(r.Left) != 1 || r.Left[0].Messages != 1 {
		t.Errorf("left %+v, want the message of q", r.Left)
	}
	q.start(0)
	q.agree()
	q.expect(0, "q", "a shoe")
}
