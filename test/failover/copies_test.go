package failover

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/node/datadir"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func ready(c *testcluster.Cluster, n *testcluster.Node, query string) bool {
	r := must(c.HTTPClient().Get("http://" + n.HTTP() + "/health/ready?" + query))
	defer r.Body.Close()
	return r.StatusCode == http.StatusOK
}

func replicasOf(n *testcluster.Node) string { return filepath.Join(n.Config.DataDir, "replicas") }

// startWithoutReplicas starts a node that can open no replica until mend is called.
func startWithoutReplicas(t *testing.T, n *testcluster.Node) (mend func()) {
	testmust.Succeed(t, must(datadir.Open(n.Config.DataDir)).Close())
	obstacle := filepath.Join(replicasOf(n), "snapshots")
	testmust.Succeed(t, os.MkdirAll(replicasOf(n), 0o700))
	testmust.Succeed(t, os.WriteFile(obstacle, nil, 0o600))
	testmust.Succeed(t, n.Start())
	return func() { testmust.Succeed(t, os.Remove(obstacle)) }
}

// withKept runs a test in which undo keeps six messages.
func withKept(t *testing.T, nodes int, test func(t *testing.T, c *testcluster.Cluster, v *victim)) {
	t.Parallel()
	withUndo(t, nodes, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		v.purge()
		v.soon("6 purged", v.kept)
		v.soon("", func() string { return ailments(t, v.n) })
		test(t, c, v)
	})
}

func (v *victim) restoreAt(c *testcluster.Cluster, n *testcluster.Node) {
	v.n, v.ch = n, channelAt(c, n)
	v.soon("6 purged", v.kept)
	must(v.restore(&adminv1.RestoreKeptRequest{}))
	v.expect(0, 1, 2, 3, 4, 5)
}

func TestWipedNodeIsHealthyOnlyAsAVoter(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		v := newVictim(t, c, c.Nodes[0], "orders", "quorum", 6)
		gates := map[*testcluster.Node]func() bool{
			c.Nodes[1]: func() bool { return ailments(t, c.Nodes[1]) == "" },
			c.Nodes[2]: func() bool { return ready(c, c.Nodes[2], "replicas=whole") },
		}
		for _, n := range c.Nodes[1:] {
			n.Kill()
			n.Config.DataDir = t.TempDir()
			testmust.Succeed(t, n.Start())
			if !ready(c, n, "") {
				t.Errorf("%s takes no clients while it copies", n.Name)
			}
			v.soon("true", func() string { return fmt.Sprint(gates[n]()) })
			members := must(n.Admin().ListMembers(t.Context(), &adminv1.ListMembersRequest{Vhost: "/", Name: v.name})).GetMembers()
			if !slices.ContainsFunc(members, func(m *adminv1.Member) bool { return m.GetNode() == n.Name && m.GetVoter() }) {
				t.Fatalf("%s has passed its gate with the members %v", n.Name, members)
			}
		}
		v.publish(6, 7)
	})
}

func TestOnlyALastingStallEndsAnArrival(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3)
		newVictim(t, c, c.Nodes[0], "orders", "quorum", 6)
		n := c.Nodes[2]
		n.Kill()
		n.Config.DataDir = t.TempDir()
		startWithoutReplicas(t, n)
		expect := func(after time.Duration, want bool) {
			t.Helper()
			time.Sleep(after) // of fake time
			if got := n.Broker().Leaders().Replicas().Arriving(); got != want {
				t.Errorf("the node waits for its replicas: %v, want %v", got, want)
			}
		}
		c.Isolate(n)
		expect(10*time.Second, true)
		expect(35*time.Second, false)
		c.Heal()
		c.AwaitLinks()
		expect(10*time.Second, true)
	})
}

func TestLeaveWaitsForCopiesOfKeptMessages(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			withKept(t, nodes, func(t *testing.T, c *testcluster.Cluster, v *victim) {
				heir := c.New()
				mend := startWithoutReplicas(t, heir)
				ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
				defer cancel()
				_, err := v.n.Admin().LeaveCluster(ctx, &adminv1.LeaveClusterRequest{})
				if err == nil {
					t.Fatal("the node has left before its successor had a copy")
				}
				wantText(t, err.Error(), "undo keeps")
				mend()
				must(v.n.Admin().LeaveCluster(t.Context(), &adminv1.LeaveClusterRequest{}))
				v.restoreAt(c, heir)
			})
		})
	}
}

func TestMissingCopiesOfKeptMessagesShow(t *testing.T) {
	testwait.Long(t)
	withKept(t, 2, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		mend := startWithoutReplicas(t, c.New())
		time.Sleep(3 * time.Second)
		wantText(t, ailments(t, v.n), "undo keeps")
		wantText(t, diagnosed(t, v.n, "missing_copies"), "2 of 3 copies")
		steps := must(v.n.Admin().DrainNode(t.Context(), &adminv1.DrainNodeRequest{}))
		wantText(t, fmt.Sprint(paging.Each(steps.Recv, func(*adminv1.DrainNodeResponse) error { return nil })), "undo keeps")

		c.Nodes[1].Kill()
		time.Sleep(time.Second)
		_, err := v.n.Admin().RemoveNode(t.Context(), &adminv1.RemoveNodeRequest{Node: "n2"})
		wantText(t, fmt.Sprint(err), "undo keeps")
		mend()
		testmust.Succeed(t, c.StartAll())
		v.soon("[]", func() string { return ailments(t, v.n) + diagnosed(t, v.n, "missing_copies") })
	})
}

// Two of three members lose their logs. The third has everything, but cannot be elected.
func TestKeptMessagesWithoutALeaderWaitForTheOperator(t *testing.T) {
	testwait.Long(t)
	withKept(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		for _, n := range c.Nodes[1:] {
			testmust.Succeed(t, n.Stop())
			testmust.Succeed(t, os.RemoveAll(replicasOf(n)))
		}
		time.Sleep(5 * time.Second)
		testmust.Succeed(t, c.StartAll())
		time.Sleep(330 * time.Second)
		wantText(t, diagnosed(t, v.n, "quorum_majority"), "queues recover")
		must(v.n.Admin().RecoverQueues(t.Context(), &adminv1.RecoverQueuesRequest{}))
		v.restoreAt(c, v.n)
	})
}

func TestRecordsStartAnewWhenNothingIsLeft(t *testing.T) {
	testwait.Long(t)
	withKept(t, 3, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		for _, n := range c.Nodes {
			_ = n.Stop() // the last has no majority to tell
			testmust.Succeed(t, os.RemoveAll(replicasOf(n)))
		}
		testmust.Succeed(t, c.StartAll())
		time.Sleep(5 * time.Second)
		must(v.n.Admin().RecoverQueues(t.Context(), &adminv1.RecoverQueuesRequest{}))
		v.ch = channelAt(c, v.n)
		v.publish(0, 6)
		v.purge()
		v.restoreAt(c, v.n)
	})
}

func TestKeptMessagesOutlastAMissingDirectory(t *testing.T) {
	withKept(t, 1, func(t *testing.T, c *testcluster.Cluster, v *victim) {
		dir := replicasOf(v.n)
		testmust.Succeed(t, v.n.Stop())
		testmust.Succeed(t, os.Rename(dir, dir+".moved"))
		testmust.Succeed(t, v.n.Start())
		time.Sleep(5 * time.Second)
		wantText(t, diagnosed(t, v.n, "quorum_majority"), "undo keeps")
		testmust.Succeed(t, v.n.Stop())
		testmust.Succeed(t, os.RemoveAll(dir))
		testmust.Succeed(t, os.Rename(dir+".moved", dir))
		testmust.Succeed(t, v.n.Start())
		v.restoreAt(c, v.n)
	})
}
