package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/testlog"
	"github.com/brokerd/brokerd/internal/testnet"
	"github.com/brokerd/brokerd/internal/testnode"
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
	var err error
	if c.nodes[i], err = testnode.Open(Start, c.cfgs[i], c.log(i)); err == nil || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("the start ends with %v, want %q", err, text)
	}
}

// TestMetadataIsFetched damages the files of the node that has founded the cluster, and so has no
// address to join. It keeps its id and the messages of its classic queue.
func TestMetadataIsFetched(t *testing.T) {
	t.Parallel()
	c := newThree(t)
	id, dir := c.id(0), c.cfgs[0].DataDir
	c.channel(t, 0).declare("orders", nil)
	cut := func(name string) error { return os.Truncate(filepath.Join(dir, name), 20) }
	for name, damage := range map[string]func() error{
		"log and addresses": func() error {
			return errors.Join(cut("metadata/raft.db"), cut("metadata/cluster"), cut("nodes.json"), cut("brokerd.json"))
		},
		"directory and members": func() error { return errors.Join(os.RemoveAll(metadataDir(dir)), cut("members.json"), cut("LOCK")) },
	} {
		c.channel(t, 0).send("", "orders", nil, name)
		c.stop(0)
		if err := damage(); err != nil {
			t.Fatal(err)
		}
		c.start(0)
		c.linked()
		if found, left := c.nodes[0].Broker().Cluster().MetadataDamage(); c.id(0) != id || found != 1 || left != nil {
			t.Errorf("%s: id %s, want %s; damage found %d times, left %v", name, c.id(0), id, found, left)
		}
		c.wantMessage(0, "orders", name)
	}
}

func TestLoneNodeNeedsItsMetadata(t *testing.T) {
	t.Parallel()
	cfg := testnode.Config(t.TempDir())
	n, err := testnode.Open(Start, cfg, testlog.New(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(testnode.Close(n), os.RemoveAll(metadataDir(cfg.DataDir))); err != nil {
		t.Fatal(err)
	}
	if _, err := testnode.Open(Start, cfg, testlog.New(t)); !errors.Is(err, meta.ErrDamaged) {
		t.Errorf("the start ends with %v", err)
	}
}

// TestEmptyVolume starts the founder with an empty directory. It is refused while it has a classic
// queue or another address, and otherwise replaces its former self.
func TestEmptyVolume(t *testing.T) {
	t.Parallel()
	q := newQuorum(t)
	ch := q.channel(t, 0)
	ch.declare("classic", nil)
	ch.send("", "classic", nil, "a coat")
	ch.send("", "q", nil, "a hat")
	q.wait("all are level", 0, "0 1 2")
	old, mounted := q.id(0), *q.cfgs[0]
	empty := mounted
	empty.DataDir, empty.Cluster.FoundingWait = t.TempDir(), patience
	q.stop(0)
	q.cfgs[0] = &empty
	q.wantRefusal(0, "the only copy of 1 durable queue")

	q.cfgs[0] = &mounted
	q.start(0)
	q.wantMessage(0, "classic", "a coat")
	if _, err := q.channel(t, 0).QueueDelete("classic", false, false, false); err != nil {
		t.Fatal(err)
	}
	q.stop(0)
	elsewhere := empty
	elsewhere.Cluster.Listen, elsewhere.Cluster.Advertise = testnet.FreeAddress(t), ""
	elsewhere.Cluster.Join = []string{q.proxies[1].Address()}
	q.cfgs[0] = &elsewhere
	q.wantRefusal(0, "another address")

	q.cfgs[0] = &empty
	q.start(0)
	q.wait("all are level", 1, "0 1 2")
	if q.nodes[0].Broker().State().Node(old) != nil {
		t.Error("the former node is still a member")
	}
	q.wantMessage(0, "q", "a hat")
}
