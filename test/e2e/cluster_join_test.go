//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// brokerctl returns the program, which its first call builds.
var brokerctl = sync.OnceValues(func() (string, error) {
	path := filepath.Join(filepath.Dir(executable), "brokerctl")
	return path, testproc.Build(context.Background(), "brokerctl", path)
})

// ctl runs brokerctl against a node by way of its socket, and returns what it printed.
func (m *member) ctl(args ...string) (string, error) {
	m.t.Helper()
	path, err := brokerctl()
	if err != nil {
		m.t.Fatalf("go build: %v\n%s", err, path)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	out, err := exec.CommandContext(ctx, path, append([]string{"--data-dir", m.dir}, args...)...).CombinedOutput()
	return string(out), err
}

// clusterNodes returns how many nodes m says there are, 0 if it does not answer.
func (m *member) clusterNodes() int {
	m.t.Helper()
	var status struct{ Nodes []any }
	out, err := m.ctl("cluster", "status", "--output", "json")
	if err != nil || json.Unmarshal([]byte(out), &status) != nil {
		return 0
	}
	return len(status.Nodes)
}

// TestClusterJoinRunning has nodes that run alone become members, and checks that those that cannot
// go on as before.
func TestClusterJoinRunning(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 1)
	first := g.nodes[0]
	first.led("known", nil)

	m := g.add()
	m.start()
	pid := m.proc.PID()
	conn := m.dial()
	gone := conn.NotifyClose(make(chan *amqp.Error, 1))
	if _, err := openChannel(t, conn).QueueDeclare("", false, false, true, false, nil); err != nil {
		t.Fatal(err) // it goes with its connection, so it is not in the way
	}
	if out, err := m.ctl("cluster", "join", first.address); err != nil || !strings.Contains(out, "2 members") {
		t.Fatalf("cluster join: %v\n%s", err, out)
	}
	if e := <-gone; e == nil || e.Code != amqp.ConnectionForced || !strings.Contains(e.Reason, "joins another cluster") {
		t.Errorf("the client of the joining node got %v, want 320 with the reason", e)
	}
	if _, err := m.channel().QueueDeclarePassive("known", true, false, false, false, nil); err != nil {
		t.Errorf("a queue of the cluster on the new member: %v", err)
	}
	if m.proc.PID() != pid {
		t.Error("the process did not go on")
	}
	m.stop()
	m.start() // without cluster.join: it is a member for good
	g.awaitLinks()
	if out, err := m.ctl("join_cluster", first.address); err == nil || !strings.Contains(out, "is in a cluster of 2 nodes already") {
		t.Errorf("joining twice: %v\n%s", err, out)
	}
}

// TestClusterJoinRefused gives each reason for which a running node is not taken in. It serves its
// clients afterwards.
func TestClusterJoinRefused(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 1)
	first := g.nodes[0]
	for _, c := range []struct {
		name    string
		prepare func(*member)
		address string
		text    string
	}{
		{name: "wrong secret", prepare: func(m *member) { m.set("cluster.secret", "not the secret that it is") }, text: "wrong cluster secret"},
		{name: "nobody there", address: testnet.FreeAddress(t), text: "connection refused"},
		{name: "name taken", prepare: func(m *member) { m.set("node.name", first.name) }, text: `another node of the cluster has the name "node0"`},
		{name: "no address", address: "nonsense", text: "nonsense"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := stranger(t, g, c.prepare)
			address := c.address
			if address == "" {
				address = first.address
			}
			m.refused(address, c.text)
		})
	}
	t.Run("itself", func(t *testing.T) {
		m := stranger(t, g, nil)
		m.refused(m.address, "connection to itself")
	})
	t.Run("not empty", func(t *testing.T) {
		m := stranger(t, g, nil)
		m.led("orders", nil)
		m.publishAll("orders", 3)
		m.refused(first.address, "it has queue 'orders'")
		if got := m.takeAll("orders"); len(got) != 3 {
			t.Errorf("messages after the refusal: %q, want 3", got)
		}
	})
	inside := g.inProcess("inside").Broker()
	t.Run("too old", func(t *testing.T) {
		if _, err := inside.Meta().Propose(t.Context(), meta.PutNode{Node: meta.Node{
			Name: "newer", DisplayName: "newer", Release: "brokerd 99", CommandVersion: meta.CommandVersion + 1,
		}}); err != nil {
			t.Fatal(err)
		}
		stranger(t, g, nil).refused(first.address, "upgrade it before it joins")
	})
}

// stranger starts a node that is no member of g, for a subtest.
func stranger(t *testing.T, g *group, prepare func(*member)) *member {
	t.Helper()
	known, outer := g.nodes, g.t
	g.t = t
	m := g.add()
	g.nodes, g.t = known, outer
	m.set("node.name", "stranger")
	if prepare != nil {
		prepare(m)
	}
	m.start()
	return m
}

// refused has m try to join, and checks that it tells the reason and goes on alone.
func (m *member) refused(address, text string) {
	m.t.Helper()
	out, err := m.ctl("cluster", "join", address)
	if err == nil || !strings.Contains(out, text) {
		m.t.Errorf("cluster join %s: %v, want %q in\n%s", address, err, text, out)
	}
	if n := m.clusterNodes(); n != 1 {
		m.t.Errorf("the node is in a cluster of %d after the refusal, want 1", n)
	}
	m.led("afterwards", nil)
}

// TestClusterJoinKilled kills a node somewhere on its way into a cluster. It comes back as it was
// or as a member, and if it was not taken in, another attempt works.
func TestClusterJoinKilled(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 1)
	random := rand.New(rand.NewPCG(*seed, 1))
	for round := range size(4, 30) {
		m := g.add()
		m.start()
		begun := m.logSize()
		joining := make(chan struct{})
		go func() {
			defer close(joining)
			_, _ = m.ctl("cluster", "join", g.nodes[0].address) // it may be cut off
		}()
		testwait.Until(t, "the node begins anew", func() bool { return strings.Contains(m.log(begun), "the node begins anew") })
		wait := time.Duration(random.IntN(300)) * time.Millisecond
		time.Sleep(wait) // the moment of the crash
		m.kill()
		<-joining
		m.start()
		alone := m.clusterNodes() == 1
		t.Logf("round %d: killed after %s, came back alone: %v", round, wait, alone)
		if alone {
			if out, err := m.ctl("cluster", "join", g.nodes[0].address); err != nil {
				t.Fatalf("round %d: killed after %s, cannot join: %v\n%s", round, wait, err, out)
			}
		}
		g.awaitLinks()
	}
}
