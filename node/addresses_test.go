package node_test

import (
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestReusedAddress(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	onThree(t, "a stranger stays alone", (*three).testStrangerStaysAlone)
	onThree(t, "also beside a minority", (*three).testStrangerBesideMinority)
	onThree(t, "a node that names the cluster joins", (*three).testNewcomerAtOldAddress)
	onThree(t, "an empty member is invited", (*three).testEmptyMemberIsInvited)
}

func wantNodes(t *testing.T, n *testcluster.Node, want int) {
	t.Helper()
	if got := len(slices.Collect(n.Broker().State().Nodes())); got != want {
		t.Errorf("%s is in a cluster of %d nodes, want %d", n.Name, got, want)
	}
}

func (c *three) testStrangerStaysAlone(t *testing.T) {
	c.stop(2)
	stranger := c.Nodes[2].Stranger()
	noError(t, stranger.Start())
	time.Sleep(10 * time.Second) // an invitation would come meanwhile
	wantNodes(t, stranger, 1)
	wantNodes(t, c.Nodes[0], 3)
	noError(t, stranger.Stop())
	c.start(2)
}

// A node that waits for a majority probes all addresses that it knows.
func (c *three) testStrangerBesideMinority(t *testing.T) {
	c.stopAll()
	startUntil(t, c.Nodes[1], "majority")
	stranger := c.Nodes[0].Stranger()
	stranger.Config.Cluster.FoundingWait = 15 * time.Second
	noError(t, stranger.Start())
	wantNodes(t, stranger, 1)
}

func (c *three) testNewcomerAtOldAddress(t *testing.T) {
	c.stop(2)
	newcomer := c.Nodes[2].Stranger()
	newcomer.Config.Cluster.Join = []string{c.Nodes[0].Config.Cluster.Listen}
	noError(t, newcomer.Start())
	wantNodes(t, newcomer, 4)
}

func (c *three) testEmptyMemberIsInvited(t *testing.T) {
	c.stop(2)
	empty := c.Nodes[2].Stranger()
	empty.Config.Node.Name = c.Nodes[2].Name
	noError(t, empty.Start())
	wantNodes(t, empty, 3)
}

func TestCloneThatStartsFirst(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	onThree(t, "the member returns", (*three).testMemberPassesClone)
	onThree(t, "all members return", (*three).testMembersPassClones)
	onThree(t, "no clone is elected", (*three).testNoCloneIsElected)
}

// startClone starts a clone of node i, which is down.
func (c *three) startClone(i int) *testcluster.Node {
	clone := c.Nodes[i].Clone(orPanic(c.Nodes[i].CopyData()))
	go func() { _ = clone.Start() }() // Running tells
	return clone
}

// startSoon fails if the nodes get in only once their clones have given up, which takes a minute.
func (c *three) startSoon(nodes ...*testcluster.Node) {
	c.t.Helper()
	began := time.Now()
	if err := c.StartAll(nodes...); err != nil || time.Since(began) > 20*time.Second {
		c.t.Fatalf("the start has taken %v: %v", time.Since(began), err)
	}
}

func (c *three) testMemberPassesClone(t *testing.T) {
	c.channel(t, 2).declare("jobs", nil)
	c.channel(t, 0).send("", "jobs", nil, "a hat")
	c.stop(2)
	clone := c.startClone(2)
	time.Sleep(10 * time.Second) // the clone reaches the members first
	c.startSoon(c.Nodes[2])
	c.expect(2, "jobs", "a hat")
	c.agree()
	testwait.Until(t, "a finding", func() bool { return finds(t, c.Nodes[0], "second_processes", clone.Host()) })
	if clone.Running() {
		t.Error("the clone serves")
	}
}

// The members return one by one, so that each meets the clones before it meets the next member. Two
// that start together would find each other, and expose the clones.
func (c *three) testMembersPassClones(t *testing.T) {
	c.channel(t, 2).declare("jobs", nil)
	c.channel(t, 0).send("", "jobs", nil, "a hat")
	c.agree()
	c.stopAll()
	clones := []*testcluster.Node{c.startClone(0), c.startClone(1), c.startClone(2)}
	time.Sleep(time.Second) // the clones start first
	first := c.begin(0)
	for _, member := range c.Nodes[1:] {
		time.Sleep(10 * time.Second) // the clones reach the previous member meanwhile
		c.startSoon(member)
	}
	testwait.Until(t, "the first member", first.Running)
	c.expect(0, "jobs", "a hat")
	c.agree()
	if slices.ContainsFunc(clones, (*testcluster.Node).Running) {
		t.Error("a clone serves")
	}
}

// The last member and a clone of another one would be a majority.
func (c *three) testNoCloneIsElected(t *testing.T) {
	c.agree()
	time.Sleep(2 * time.Second) // all logs are equal and on disk, so a clone could win
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	clones := []*testcluster.Node{c.startClone(1), c.startClone(2)}
	for range 30 {
		time.Sleep(time.Second) // the clones campaign several times
		if leader := c.node(0).Broker().Meta().Leader(); leader != "" && leader != c.id(0) {
			t.Fatal("a clone leads the metadata")
		}
	}
	c.startSoon(c.Nodes[1], c.Nodes[2])
	c.agree()
	if slices.ContainsFunc(clones, (*testcluster.Node).Running) {
		t.Error("a clone serves")
	}
}
