package node_test

import (
	"context"
	"errors"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/raftfork"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/datadir"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestForkAndRejoin rolls a node back where nobody can know. The node that was away then keeps its
// data and refuses to serve, and Rejoin brings it back with its messages.
func TestForkAndRejoin(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		ch := q.channel(t, 0)
		ch.declare("old", nil)
		ch.declare("single", amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": 1})
		q.channel(t, 1).declare("foreign", amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": 1})
		q.channel(t, 1).declare("work", nil)
		ch.declare("retry", amqp.Table{"x-message-ttl": 3000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"})
		ch.must(ch.ExchangeDeclare("fleeting", "x-delayed-message", true, true, false, false,
			amqp.Table{"x-delayed-type": "fanout", "x-queue-type": "classic"}))
		ch.bind("foreign", "", "fleeting")
		ch.declare("paid", amqp.Table{"x-queue-type": "quorum"})
		ch.send("", "paid", nil, "a bill")
		ch.send("", "old", nil, "before")
		ch.send("", "single", nil, "before")
		q.stop(2)
		older := t.TempDir()
		noError(t, os.CopyFS(older, os.DirFS(q.Nodes[2].Config.DataDir)))
		q.stop(1)
		q.start(2)
		ch = q.channel(t, 0)
		ch.declare("classic", nil)
		ch.declare("quorum", amqp.Table{"x-queue-type": "quorum"})
		ch.declare("stream", amqp.Table{"x-queue-type": "stream"})
		for _, name := range []string{"old", "single", "classic", "quorum", "stream", "q"} {
			ch.send("", name, nil, "a hat", "a coat")
		}
		ch.declare("empty", nil)
		ch.exchange("later", "x-delayed-message", amqp.Table{"x-delayed-type": "fanout"})
		ch.bind("empty", "", "later")
		ch.send("later", "", amqp.Table{"x-delay": 3000}, "delayed")
		ch.send("fleeting", "", amqp.Table{"x-delay": 3000}, "delayed")
		ch.send("", "retry", nil, "expired")
		q.Nodes[0].Kill()
		q.Nodes[2].Kill()
		time.Sleep(3 * time.Second)
		q.Nodes[2].Config.DataDir = older
		q.startBoth(1, 2)
		ch = q.channel(t, 1)
		ch.declare("brief", nil) // with the id of "classic"
		ch.declare("other", nil)
		for _, name := range []string{"brief", "paid"} {
			orPanic(ch.QueueDelete(name, false, false, false))
		}
		ch.send("", "other", nil, "a shoe")
		ch.send("", "q", nil, "a shoe")

		cfg, log := q.Nodes[0].Offline()
		forked := q.begin(0)
		testwait.Until(t, "the verdict", func() bool { return forked.ended() || forked.logged("brokerd rejoin") })
		testwait.Until(t, "word of the fork", func() bool {
			forks := q.node(1).Broker().Cluster().Forks()
			return forked.ended() || len(forks) == 1 && forks[0].Smaller && forks[0].Index > 0
		})
		if forked.ended() || q.node(1).Broker().Cluster().Unfit() != nil {
			t.Fatalf("the forked node has started, or another is unfit: %v", q.node(1).Broker().Cluster().Unfit())
		}
		if _, err := Rejoin(t.Context(), cfg, log, func(string) {}); !errors.Is(err, datadir.ErrInUse) {
			t.Fatalf("rejoin of a running node: %v", err)
		}
		noError(t, forked.Stop())

		files := checksums(t, cfg.DataDir)
		interrupted, interrupt := context.WithCancel(t.Context())
		if _, err := Rejoin(interrupted, cfg, log, func(string) { interrupt() }); err == nil {
			t.Fatal("an interrupted rejoin succeeds")
		}
		if _, err := Start(t.Context(), cfg, log); err == nil {
			t.Fatal("the node starts in the middle of a rejoin")
		}
		interrupted, interrupt = context.WithCancel(t.Context())
		defer interrupt()
		var newer *amqp.DeferredConfirmation
		if _, err := Rejoin(interrupted, cfg, log, func(line string) {
			if strings.HasPrefix(line, "Restoring") {
				time.Sleep(time.Second)
				newer = orPanic(ch.PublishWithDeferredConfirm("", "old", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent}))
				time.Sleep(time.Second)
			} else if strings.HasSuffix(line, "are restored.") {
				interrupt()
			}
		}); !errors.Is(err, context.Canceled) || newer.Wait() {
			t.Fatalf("a rejoin that is interrupted late: %v, or a message has overtaken the backlog", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
		defer cancel()
		r, err := Rejoin(ctx, cfg, log, func(line string) { t.Log(line) })
		noError(t, err)
		noError(t, check.Err(r.Check))
		if r.Restored.Messages != 15 || len(r.Deleted) != 1 || r.Deleted[0].Name != "paid" || !r.OwnRoutes || len(r.Left) != 1 || r.Left[0].Name != "q" {
			t.Errorf("restored %+v, left %+v, deleted %+v", r.Restored, r.Left, r.Deleted)
		}
		if !maps.Equal(files, checksums(t, filepath.Join(r.Kept, "data"))) {
			t.Error("the former data has changed")
		}
		q.start(0)
		q.agree()
		time.Sleep(2 * time.Second)
		ch.holdsExactly(t, "old", "before", "a hat", "a coat")
		ch.holdsExactly(t, "single", "before", "a hat", "a coat")
		ch.holdsExactly(t, "classic", "a hat", "a coat")
		ch.holdsExactly(t, "quorum", "a hat", "a coat")
		ch.holdsExactly(t, "work", "expired")
		ch.holdsExactly(t, "foreign", "delayed")
		ch.holdsExactly(t, "empty", "delayed")
		if q.node(1).Broker().State().Queue("/", "paid") != nil {
			t.Error("a deleted queue is back")
		}
		q.expect(0, "other", "a shoe")
		q.expect(0, "q", "a shoe")

		saved, err := backup.Open(r.Backup)
		noError(t, err)
		if p, err := saved.Restore(ctx, q.Nodes[0].Admin(), backup.RestoreOptions{VHost: "/", As: "forked"}); err != nil || p.Messages != 18 {
			t.Errorf("the backup gives %+v, %v", p, err)
		}
	})
}

// TestInterruptedRejoinCanBeRepeated cancels rejoins at random moments. Some have finished by then.
func TestInterruptedRejoinCanBeRepeated(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	rng := testwait.Rand(t)
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		home := q.channel(t, 0)
		home.declare("mail", nil)
		home.send("", "mail", nil, "first", "second")
		q.stop(0)

		cfg, log := q.Nodes[0].Offline()
		rejoin := func(limit time.Duration) (*Rejoined, error) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			return Rejoin(ctx, cfg, log, func(string) {})
		}
		for range testwait.Rounds(12) {
			limit := time.Duration(rng.Int64N(int64(2 * time.Second)))
			_, err := rejoin(limit)
			t.Logf("after %v: %v", limit, err)
			time.Sleep(time.Second) // each finished rejoin names a directory by its second
		}
		r, err := rejoin(4 * patience)
		noError(t, err)
		noError(t, check.Err(r.Check))
		q.start(0)
		q.channel(t, 1).holdsExactly(t, "mail", "first", "second")
	})
}

// TestRejoinSparesASuccessor replaces a queue after the rejoin has decided to fill it.
func TestRejoinSparesASuccessor(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		home, ch := q.channel(t, 0), q.channel(t, 1)
		home.declare("mail", nil)
		home.send("", "mail", nil, "for the former owner")
		q.stop(0)

		cfg, log := q.Nodes[0].Offline()
		ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
		defer cancel()
		r, err := Rejoin(ctx, cfg, log, func(line string) {
			if strings.HasPrefix(line, "Restoring") {
				orPanic(ch.QueueDelete("mail", false, false, false))
				ch.declare("mail", nil)
				time.Sleep(time.Second) // the rejoining node applies both changes
			}
		})
		noError(t, err)
		q.start(0)
		ch.holdsExactly(t, "mail")
		if err := check.Err(r.Check); err == nil || !strings.Contains(err.Error(), "'mail' in vhost '/' is gone") {
			t.Errorf("the rejoin does not fail for the queue that it has left out: %v", err)
		}
	})
}

// TestBackupDuringARejoin asks another node for a backup while the rejoining one has yet to fill its queues.
func TestBackupDuringARejoin(t *testing.T) {
	t.Parallel()
	for kind, args := range map[string]amqp.Table{
		"classic": nil,
		"quorum":  {"x-queue-type": "quorum", "x-quorum-initial-group-size": 1},
		"stream":  {"x-queue-type": "stream", "x-initial-cluster-size": 1},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				c := newThree(t)
				ch := c.channel(t, 0)
				ch.declare("mail", args)
				ch.send("", "mail", nil, "first")
				create := func() (backup.Info, error) {
					return backup.Create(t.Context(), c.Nodes[1].Admin(), t.TempDir(), backup.CreateOptions{})
				}
				c.stop(0)
				cfg, log := c.Nodes[0].Offline()
				var refusal error
				orPanic(Rejoin(t.Context(), cfg, log, func(line string) {
					if strings.HasPrefix(line, "Restoring") {
						_, refusal = create()
					}
				}))
				if refusal == nil || !strings.Contains(refusal.Error(), "is rejoining") {
					t.Errorf("the backup does not fail for the queue that lacks its message: %v", refusal)
				}
				c.start(0)
				if info := orPanic(create()); info.Messages != 1 {
					t.Errorf("the backup after the rejoin has %d messages, want 1", info.Messages)
				}
			})
		})
	}
}

// TestRejoinAfterAMove gives a node the files that it has if it stops after it has received a queue,
// and before it has learnt of the move. Its copy counts only if the cluster still has the queue there.
func TestRejoinAfterAMove(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch := c.channel(t, 1)
		for _, name := range []string{"arrived", "gone on"} {
			ch.declare(name, nil)
			ch.send("", name, nil, "first", "second")
		}
		keep := func(part string) (putBack func()) {
			dir, kept := filepath.Join(c.Nodes[0].Config.DataDir, part), t.TempDir()
			c.stop(0)
			noError(t, os.CopyFS(kept, os.DirFS(dir)))
			c.start(0)
			c.AwaitLinks()
			return func() { noError(t, errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(kept)))) }
		}
		metadata := keep("metadata")
		noError(t, errors.Join(c.move(1, "arrived", 0, patience), c.move(1, "gone on", 0, patience)))
		messages := keep("messages")
		noError(t, c.move(1, "gone on", 2, patience))
		c.stop(0)
		metadata()
		messages()

		cfg, log := c.Nodes[0].Offline()
		r, err := Rejoin(t.Context(), cfg, log, func(string) {})
		noError(t, err)
		noError(t, check.Err(r.Check))
		c.start(0)
		ch = c.channel(t, 1)
		ch.holdsExactly(t, "arrived", "first", "second")
		ch.holdsExactly(t, "gone on", "first", "second")
		if len(r.Left) != 1 || r.Left[0].Name != "gone on" {
			t.Errorf("the rejoin has left %+v, want only the queue that has gone on", r.Left)
		}
	})
}

// TestRejoinTargetOfADeclaredQueue covers the queues that the cluster lacks until the rejoin declares them.
func TestRejoinTargetOfADeclaredQueue(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		b := c.node(0).Broker()
		declare := func() uint64 {
			_, _, err := b.Admin().DeclareQueue(t.Context(), "shop", cluster.QueueSpec{Name: "mail", Durable: true})
			noError(t, err)
			return b.State().Queue("shop", "mail").ID
		}
		c.commit(meta.PutVHost{VHost: meta.VHost{Name: "shop"}})
		chosen := b.State()
		own := declare()
		if got := RejoinTarget(chosen, b.State(), "shop", "mail"); got != own {
			t.Errorf("the messages go to queue %d, want the declared one, %d", got, own)
		}

		c.commit(meta.DeleteVHost{Name: "shop"})
		c.commit(meta.PutVHost{VHost: meta.VHost{Name: "shop"}})
		foreign := declare()
		if got := RejoinTarget(chosen, b.State(), "shop", "mail"); got == foreign || got == 0 {
			t.Errorf("the target %d lets the next tenant's queue %d take the messages", got, foreign)
		}
	})
}

// TestRejoinOnAClockThatIsBehind has the node date its backup an hour before the messages in it.
func TestRejoinOnAClockThatIsBehind(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		const wait = 20 * time.Second
		q := newQuorum(t)
		home, ch := q.channel(t, 0), q.channel(t, 1)
		home.declare("expired", nil)
		home.declare("brief", amqp.Table{"x-message-ttl": wait.Milliseconds(), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "expired"})
		home.send("", "brief", nil, "an offer")
		home.declare("jobs", amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": wait.Milliseconds()})
		home.send("", "jobs", nil, "a job")
		job, _, err := home.Get("jobs", false)
		noError(t, err)
		noError(t, job.Reject(true))
		home.holdsExactly(t, "jobs")
		q.stop(0)

		q.Nodes[0].JumpClock(-time.Hour)
		cfg, log := q.Nodes[0].Offline()
		_, err = Rejoin(t.Context(), cfg, log, func(string) {})
		noError(t, err)
		q.start(0)
		time.Sleep(wait + time.Second) // fake time: the TTL and the delay start again at most
		ch.holdsExactly(t, "expired", "an offer")
		ch.holdsExactly(t, "jobs", "a job")
	})
}

// checksums describes the messages and the metadata in a data directory.
func checksums(t *testing.T, dir string) map[string]uint32 {
	sums := map[string]uint32{}
	for _, part := range []string{"messages", "replicas", "metadata"} {
		noError(t, fs.WalkDir(os.DirFS(dir), part, func(name string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() {
				sums[name] = crc32.ChecksumIEEE(orPanic(os.ReadFile(filepath.Join(dir, name))))
			} else if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		}))
	}
	return sums
}

// TestForkOfReplica rolls back only the replicas of a node, so that the metadata has one history and
// a quorum queue has two. The member that was away keeps its copy, and Rejoin saves it.
func TestForkOfReplica(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		q.stop(2)
		data, older := q.Nodes[2].Config.DataDir, t.TempDir()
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
		testwait.Until(t, "the verdict", func() bool { return errors.Is(q.node(0).StoreTrouble(), raftfork.ErrForked) })
		if forks := q.node(0).Broker().Cluster().Forks(); len(forks) > 0 {
			t.Errorf("the metadata has the forks %v", forks)
		}
		q.stop(0)

		cfg, log := q.Nodes[0].Offline()
		ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
		defer cancel()
		r, err := Rejoin(ctx, cfg, log, func(string) {})
		noError(t, err)
		if len(r.Left) != 1 || r.Left[0].Messages != 1 {
			t.Errorf("left %+v, want the message of q", r.Left)
		}
		q.start(0)
		q.agree()
		q.expect(0, "q", "a shoe")
	})
}
