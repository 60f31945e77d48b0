package node_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (c *three) wantMessage(i int, queue, body string) {
	c.t.Helper()
	ch, err := c.dial(c.t, i).Channel()
	if err != nil {
		c.t.Fatal(err)
	}
	if d, ok, err := ch.Get(queue, true); err != nil || !ok || string(d.Body) != body {
		c.t.Errorf("%s has %q, %v, %v; want %q", queue, d.Body, ok, err, body)
	}
}

// wantRefusal starts node i, which must fail with text.
func (c *three) wantRefusal(i int, text string) {
	c.t.Helper()
	if err := c.Nodes[i].Start(); err == nil || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("the start ends with %v, want %q", err, text)
	}
}

// TestMetadataIsFetched damages the files of the node that has founded the cluster, and so has no
// address to join. It keeps its id and the messages of its classic queue.
func TestMetadataIsFetched(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		id, dir := c.id(0), c.Nodes[0].Config.DataDir
		c.channel(t, 0).declare("orders", nil)
		cut := func(name string) error { return os.Truncate(filepath.Join(dir, name), 20) }
		for name, damage := range map[string]func() error{
			"log and addresses": func() error {
				return errors.Join(cut("metadata/raft.db"), cut("metadata/cluster"), cut("nodes.json"), cut("brokerd.json"))
			},
			"directory and members": func() error { return errors.Join(os.RemoveAll(MetadataDir(dir)), cut("members.json"), cut("LOCK")) },
		} {
			c.channel(t, 0).send("", "orders", nil, name)
			c.stop(0)
			if err := damage(); err != nil {
				t.Fatal(err)
			}
			c.start(0)
			c.AwaitLinks()
			if found, left := c.node(0).Broker().Cluster().MetadataDamage(); c.id(0) != id || found != 1 || left != nil {
				t.Errorf("%s: id %s, want %s; damage found %d times, left %v", name, c.id(0), id, found, left)
			}
			c.wantMessage(0, "orders", name)
		}
	})
}

func TestLoneNodeNeedsItsMetadata(t *testing.T) {
	t.Parallel()
	cfg := testnode.Config(t.TempDir())
	n, err := testnode.Open(Start, cfg, testlog.New(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(testnode.Close(n), os.RemoveAll(MetadataDir(cfg.DataDir))); err != nil {
		t.Fatal(err)
	}
	if _, err := testnode.Open(Start, cfg, testlog.New(t)); !errors.Is(err, meta.ErrDamaged) {
		t.Errorf("the start ends with %v", err)
	}
}

// TestEmptyVolume starts the founder with an empty directory. It is refused while it has a classic
// queue or another address, and otherwise replaces its former self.
func TestEmptyVolume(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		q := newQuorum(t)
		ch := q.channel(t, 0)
		ch.declare("classic", nil)
		ch.send("", "classic", nil, "a coat")
		ch.send("", "q", nil, "a hat")
		q.wait("all are level", 0, "0 1 2")
		old, mounted := q.id(0), *q.Nodes[0].Config
		empty := mounted
		empty.DataDir, empty.Cluster.FoundingWait = t.TempDir(), patience
		q.stop(0)
		q.Nodes[0].Config = &empty
		q.wantRefusal(0, "the only copy of 1 durable queue")

		q.Nodes[0].Config = &mounted
		q.start(0)
		q.wantMessage(0, "classic", "a coat")
		if _, err := q.channel(t, 0).QueueDelete("classic", false, false, false); err != nil {
			t.Fatal(err)
		}
		q.stop(0)
		elsewhere := empty
		elsewhere.Cluster.Listen, elsewhere.Cluster.Advertise = "127.0.0.1:1", ""
		elsewhere.Cluster.Join = []string{q.Nodes[1].Config.Cluster.Listen}
		q.Nodes[0].Config = &elsewhere
		q.wantRefusal(0, "another address")

		q.Nodes[0].Config = &empty
		q.start(0)
		q.wait("all are level", 1, "0 1 2")
		if q.node(0).Broker().State().Node(old) != nil {
			t.Error("the former node is still a member")
		}
		q.wantMessage(0, "q", "a hat")
	})
}

// cancelOn is a log that cancels a context when a line has a text.
type cancelOn struct {
	text   string
	cancel context.CancelFunc
}

func (c cancelOn) Write(line []byte) (int, error) {
	if strings.Contains(string(line), c.text) {
		c.cancel()
	}
	return len(line), nil
}

// TestEmptyVolumeOfNeededNode does not remove one of the two members of a quorum queue.
func TestEmptyVolumeOfNeededNode(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch := c.channel(t, 2)
		ch.declare("pair", amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": 2})
		ch.send("", "pair", nil, "a hat")
		c.stop(2)
		empty, _ := c.Nodes[2].Offline()
		empty.DataDir = t.TempDir()
		ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
		defer cancel()
		_, err := Start(ctx, empty, slog.New(slog.NewTextHandler(cancelOn{"'pair'", cancel}, nil)))
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("the start ends with %v, want it to wait and to name the queue", err)
		}
		c.start(2)
		c.wantMessage(2, "pair", "a hat")
	})
}

// TestScrubOfRunningNode damages a message that nobody reads, and deletes the log of the metadata.
func TestScrubOfRunningNode(t *testing.T) {
	t.Parallel()
	cfg := testnode.Config(t.TempDir(), func(c *config.Config) { c.Store.ScrubInterval = 100 * time.Millisecond })
	n := testnode.Run(t, Start, cfg)
	ch := newChannel(t, dial(t, "amqp://guest:guest@"+n.Addrs()[0], amqp.Config{}))
	ch.declare("classic", nil)
	ch.send("", "classic", nil, strings.Repeat("c", 4000))
	f, err := os.OpenFile(filepath.Join(MessagesDir(cfg.DataDir), "values", "000001.vlog"), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt([]byte("rot"), 1000)
	if err := errors.Join(err, f.Close(), os.Remove(filepath.Join(MetadataDir(cfg.DataDir), "raft.db"))); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the damaged block, and repaired metadata", func() bool {
		found, left := n.Broker().Cluster().MetadataDamage()
		return found == 1 && left == nil && strings.Contains(n.Host().Usage().Damage, "1 blocks")
	})
}
