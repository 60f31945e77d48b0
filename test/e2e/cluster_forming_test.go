//go:build e2e

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestClusterForming starts the initial members in the wrong order, lets a fourth one join, and
// restarts one at another address.
func TestClusterForming(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3)
	for _, m := range slices.Backward(g.nodes) { // the first of the list makes the cluster, and comes last
		m.launch()
	}
	for _, m := range g.nodes {
		m.awaitUp()
	}
	g.awaitLinks()
	fourth := g.add()
	fourth.set("cluster.join", fourth.address+","+g.nodes[2].address) // a list for all nodes has the own address, too
	fourth.start()
	g.awaitLinks()

	moved := g.nodes[1]
	moved.stop()
	moved.listen = testnet.FreeAddress(t)
	moved.set("cluster.listen", moved.listen)
	moved.start()
	g.awaitLinks()

	// A restart of all: nobody remembers anything but what is on disk, and one has moved again
	// meanwhile.
	for _, m := range g.nodes {
		m.kill()
	}
	moved.listen = testnet.FreeAddress(t)
	moved.set("cluster.listen", moved.listen)
	g.start()
	fourth.stop()
}

// TestClusterRefusesToJoin gives each reason for which a node is not taken into a cluster.
func TestClusterRefusesToJoin(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 1)
	alone := newGroup(t, 1) // another cluster
	alone.nodes[0].start()
	for _, c := range []struct {
		name   string
		change func(*member)
		text   string
	}{
		{"wrong secret", func(m *member) { m.set("cluster.secret", "not the secret that it is") }, "wrong cluster secret: cluster.secret differs"},
		{"no secret", func(m *member) { m.set("cluster.secret", "") }, "wrong cluster secret"},
		{"name taken", func(m *member) { m.set("node.name", g.nodes[0].name) }, `another node of the cluster has the name "node0"`},
		{"data not empty", func(m *member) {
			join := m.proc.Env[len(m.proc.Env)-1]
			m.proc.Env = m.proc.Env[:len(m.proc.Env)-1]
			m.start()
			m.stop()
			m.proc.Env = append(m.proc.Env, join)
		}, "a node that joins needs an empty data directory"},
		{"initial members of different clusters", func(m *member) {
			m.set("cluster.join", "")
			m.set("cluster.initial", alone.nodes[0].address+","+testnet.FreeAddress(t))
			m.set("cluster.secret", "not the secret that it is")
		}, "wrong cluster secret"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := g.add()
			g.nodes = g.nodes[:1]
			m.t = t
			m.set("node.name", "stranger")
			m.set("cluster.join", g.nodes[0].address)
			c.change(m)
			offset := m.logSize()
			m.launch()
			if code := m.wait(patience); code != 1 {
				t.Errorf("exit code %d, want 1", code)
			}
			if log := m.log(offset); !strings.Contains(log, "brokerd: ") || !strings.Contains(log, c.text) {
				t.Errorf("log without %q:\n%s", c.text, log)
			}
		})
	}
	t.Run("member of another cluster", func(t *testing.T) {
		m := alone.nodes[0]
		m.t = t
		second := alone.join(m)
		second.stop()
		second.set("cluster.join", g.nodes[0].address)
		offset := second.logSize()
		second.launch()
		if code := second.wait(patience); code != 1 {
			t.Errorf("exit code %d, want 1", code)
		}
		if log := second.log(offset); !strings.Contains(log, "belongs to another cluster") {
			t.Errorf("log without the reason:\n%s", log)
		}
	})
}

// inProcess starts a node of the cluster in this process, where its Broker can be reached.
func (g *group) inProcess(name string, more ...func(*config.Config)) *node.Node {
	g.t.Helper()
	member := func(cfg *config.Config) {
		cfg.Node.Name = name
		cfg.Cluster.Secret = testSecret
		cfg.Cluster.Join = []string{g.nodes[0].address}
		cfg.Cluster.CommitTimeout = g.commitTimeout
	}
	return testnode.Run(g.t, node.Start, testnode.Config(filepath.Join(g.t.TempDir(), "data"), append([]func(*config.Config){member}, more...)...))
}

// votes returns the members of the metadata group as n sees them, "name" for those with a vote and
// "(name)" for others.
func votes(n *node.Node) (list []string) {
	for _, s := range n.Broker().Cluster().Nodes() {
		switch {
		case s.Voter:
			list = append(list, s.DisplayName)
		case s.Member:
			list = append(list, "("+s.DisplayName+")")
		}
	}
	slices.Sort(list)
	return list
}

// TestClusterMembers makes a cluster of six, of which five vote, removes a dead one, whose place
// the sixth takes, and lets one leave.
func TestClusterMembers(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 2)
	admin := g.inProcess("node2")
	g.inProcess("node3")
	leaving := g.inProcess("node4")
	awaitVotes(t, admin, "[node0 node1 node2 node3 node4]")
	g.inProcess("node5")
	awaitVotes(t, admin, "[(node5) node0 node1 node2 node3 node4]")

	dead := g.nodes[1]
	dead.led("kept", nil)
	if err := admin.Broker().Cluster().RemoveNode(t.Context(), dead.name, false); err == nil || !strings.Contains(err.Error(), "is running") {
		t.Errorf("removing a running node: %v", err)
	}
	dead.kill()
	testwait.Until(t, "the others see that the node is gone", func() bool {
		n, err := admin.Broker().Cluster().FindNode(dead.name)
		return err == nil && !admin.Broker().Cluster().Reachable(n.Name)
	})
	if err := admin.Broker().Cluster().RemoveNode(t.Context(), dead.name, false); err == nil {
		t.Error("a node with a queue was removed without force")
	}
	if err := admin.Broker().Cluster().RemoveNode(t.Context(), dead.name, true); err != nil {
		t.Fatalf("removing a dead node: %v", err)
	}
	awaitVotes(t, admin, "[node0 node2 node3 node4 node5]")
	ch := g.nodes[0].channel()
	_, err := ch.QueueDeclarePassive("kept", true, false, false, false, nil)
	wantRefusal(t, "a queue of the removed node", err, 404, "no queue 'kept'")

	// The removed one learns of it when it comes back.
	offset := dead.logSize()
	dead.launch()
	if code := dead.wait(patience); code != 73 || !strings.Contains(dead.log(offset), "this node was removed from its cluster") {
		t.Errorf("the removed node came back: code %d\n%s", code, dead.log(offset))
	}

	if _, err := leaving.Broker().Leaders().Leave(t.Context(), false); err != nil {
		t.Fatalf("leave: %v", err)
	}
	awaitVotes(t, admin, "[node0 node2 node3 node5]")
}

func awaitVotes(t *testing.T, n *node.Node, want string) {
	t.Helper()
	begin, got := time.Now(), ""
	for got != want {
		if time.Since(begin) > patience {
			t.Fatalf("members of the metadata group: %s, want %s", got, want)
		}
		time.Sleep(20 * time.Millisecond)
		got = fmt.Sprint(votes(n))
	}
}

// TestClusterTLS forms a cluster with certificates in place of a secret, and refuses a node whose
// certificate another authority has signed, and one without.
func TestClusterTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	good, bad := newAuthority(t, dir, "good"), newAuthority(t, dir, "bad")
	g := newGroup(t, 3)
	for _, m := range g.nodes {
		m.set("cluster.secret", "")
		good.equip(m)
	}
	g.start()
	g.nodes[0].led("tls", nil)
	if nacked := g.nodes[1].publishAll("tls", 10); nacked != 0 {
		t.Errorf("%d messages of 10 were refused", nacked)
	}
	if got := g.nodes[2].takeAll("tls"); len(got) != 10 {
		t.Errorf("messages by way of a TLS link: %q", got)
	}
	for _, c := range []struct {
		name  string
		equip func(*member)
		text  string
	}{
		{"another authority", func(m *member) { m.set("cluster.secret", ""); bad.equip(m) }, "cluster TLS"},
		{"no certificate", func(*member) {}, "cluster TLS"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := g.add()
			g.nodes = g.nodes[:3]
			m.t = t
			m.set("node.name", "stranger")
			m.set("cluster.join", g.nodes[0].address)
			c.equip(m)
			m.launch()
			if code := m.wait(patience); code != 1 || !strings.Contains(m.log(0), c.text) {
				t.Errorf("code %d, log without %q:\n%s", code, c.text, m.log(0))
			}
		})
	}
}

// TestClusterRemovedWhileCutOff removes a node that lives but cannot be reached. It learns of it
// when its links are back, sends its clients away and ends.
func TestClusterRemovedWhileCutOff(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3, withWires)
	lost := g.nodes[2]
	gone := lost.dial().NotifyClose(make(chan *amqp.Error, 1))
	g.wires.isolate(lost)
	var out string
	testwait.Until(t, "the others can remove it", func() bool {
		var err error
		out, err = g.nodes[0].ctl("cluster", "remove", lost.name, "--force", "--yes")
		return err == nil
	})
	t.Logf("%s", out)
	if !lost.running() {
		t.Fatal("the node ended while it could not know")
	}
	g.wires.reunite(lost)
	if code := lost.wait(patience); code != 73 {
		t.Errorf("exit code %d, want 73", code)
	}
	if log := lost.log(0); !strings.Contains(log, "brokerd: this node was removed from its cluster") {
		t.Errorf("log without the reason:\n%s", log)
	}
	if e := <-gone; e == nil || e.Code != amqp.ConnectionForced || !strings.Contains(e.Reason, "removed from its cluster") {
		t.Errorf("the client got %v, want 320 with the reason", e)
	}
}
