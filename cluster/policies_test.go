package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func putPolicies(t *testing.T, put func(meta.Policy) error, vhost string, policies ...[3]string) {
	t.Helper()
	for i, p := range policies {
		must(t, put(meta.Policy{VHost: vhost, Name: p[0], Pattern: p[1], ApplyTo: "queues", Priority: int32(i), Definition: []byte(p[2])}))
	}
}

func (n *testNode) putPolicy(p meta.Policy) error {
	_, err := n.Admin().PutPolicy(context.Background(), p)
	return err
}

// maxLength returns the limit of a queue that this node leads, and the policy that the queue names.
func (n *testNode) maxLength(vhost, queue string) (limit int64, policy string) {
	for _, e := range n.engines.all() {
		if e.def.VHost == vhost && e.def.Name == queue {
			if names := e.policies.Load(); names != nil {
				policy = names[0]
			}
			return e.settings.Load().MaxLength, policy
		}
	}
	n.t.Fatalf("no queue %s", queue)
	return 0, ""
}

func (n *testNode) wantLimit(vhost, queue string, limit int64, policy string) {
	n.t.Helper()
	if l, p := n.maxLength(vhost, queue); l != limit || p != policy {
		n.t.Errorf("queue %s in vhost %s has max-length %d and policy %q, want %d and %q", queue, vhost, l, p, limit, policy)
	}
}

var catchAll, auditPolicy = [3]string{"small", ".*", `{"max-length":10}`}, [3]string{"audit", "^audit$", `{"dead-letter-exchange":"amq.fanout"}`}

// TestOnePolicyApplies: a queue with a policy of its own is not limited by one for all.
func TestOnePolicyApplies(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	ctx := context.Background()
	putPolicies(t, n.putPolicy, "/", catchAll, auditPolicy)
	for _, q := range []string{"audit", "other"} {
		_, _, err := n.Admin().DeclareQueue(ctx, "/", QueueSpec{Name: q, Durable: true})
		must(t, err)
	}
	n.wantLimit("/", "audit", -1, "audit")
	n.wantLimit("/", "other", 10, "small")
	// An operator policy goes with it.
	_, err := n.Admin().PutPolicy(ctx, meta.Policy{VHost: "/", Name: "cap", Operator: true, Pattern: "", ApplyTo: "queues", Definition: []byte(`{"max-length":100}`)})
	must(t, err)
	n.wantLimit("/", "audit", 100, "audit")
	n.wantLimit("/", "other", 10, "small")
	// Who wants them merged says so, which stays when other properties change.
	_, err = n.Admin().PutVHost(ctx, meta.VHost{Name: "/", Policies: meta.PoliciesMerged})
	must(t, err)
	n.wantLimit("/", "audit", 10, "audit")
	_, err = n.Admin().PutVHost(ctx, meta.VHost{Name: "/", Description: "mine"})
	must(t, err)
	n.restart()
	n.wantLimit("/", "audit", 10, "audit")
	_, err = n.Admin().PutVHost(ctx, meta.VHost{Name: "/", Policies: meta.PoliciesFirst})
	must(t, err)
	n.wantLimit("/", "audit", 100, "audit")
}

// TestPoliciesAfterUpgrade starts on what a release wrote that merged all policies.
func TestPoliciesAfterUpgrade(t *testing.T) {
	n := &testNode{t: t, dir: t.TempDir(), logs: new(logBuffer)}
	ctx := context.Background()
	old, err := meta.Open(meta.Options{Dir: filepath.Join(n.dir, "meta"), NodeID: node, Bootstrap: true, Version: 3})
	must(t, err)
	propose := func(c meta.Command) error {
		_, err := old.Propose(ctx, c)
		return err
	}
	put := func(p meta.Policy) error { return propose(meta.PutPolicy{Policy: p}) }
	for _, v := range []string{"overlapping", "apart", "same keys"} {
		must(t, propose(meta.PutVHost{VHost: meta.VHost{Name: v}}))
	}
	putPolicies(t, put, "overlapping", catchAll, auditPolicy)
	putPolicies(t, put, "apart", [3]string{"a", "^a\\.", `{"max-length":5}`}, [3]string{"b", "^b$", `{"expires":60000}`})
	putPolicies(t, put, "same keys", catchAll, [3]string{"own", "^audit", `{"max-length":5}`})
	must(t, old.Shutdown(ctx))
	n.start()
	t.Cleanup(n.stop)
	for vhost, merges := range map[string]bool{"/": false, "overlapping": true, "apart": false, "same keys": false} {
		if v := n.State().VHost(vhost); v.Policies == meta.PoliciesUnsettled || v.MergesPolicies() != merges {
			t.Errorf("vhost %q has %d, want it merged: %v", vhost, v.Policies, merges)
		}
	}
	_, _, err = n.Admin().DeclareQueue(ctx, "overlapping", QueueSpec{Name: "audit", Durable: true})
	must(t, err)
	n.wantLimit("overlapping", "audit", 10, "audit")
	_, err = n.Admin().PutVHost(ctx, meta.VHost{Name: "new"})
	must(t, err)
	if n.State().VHost("new").MergesPolicies() {
		t.Error("a new vhost merges policies")
	}
}

// TestPoliciesInMixedClusters: as long as a node merges all policies because it knows nothing else,
// the others do, too.
func TestPoliciesInMixedClusters(t *testing.T) {
	n := &testNode{t: t, dir: t.TempDir(), logs: new(logBuffer)}
	ctx := context.Background()
	old, err := meta.Open(meta.Options{Dir: filepath.Join(n.dir, "meta"), NodeID: node, Bootstrap: true, Version: 3})
	must(t, err)
	_, err = old.Propose(ctx, meta.PutNode{Node: meta.Node{Name: "old", DisplayName: "old", CommandVersion: 3}})
	must(t, err)
	must(t, old.Shutdown(ctx))
	n.start()
	t.Cleanup(n.stop)
	putPolicies(t, n.putPolicy, "/", catchAll, auditPolicy)
	_, _, err = n.Admin().DeclareQueue(ctx, "/", QueueSpec{Name: "audit", Durable: true})
	must(t, err)
	n.wantLimit("/", "audit", 10, "audit")
	_, err = n.Admin().PutVHost(ctx, meta.VHost{Name: "v"})
	must(t, err)
	if !n.State().VHost("v").MergesPolicies() {
		t.Error("a new vhost does not merge policies, which the old node does")
	}
	if _, err = n.Admin().PutVHost(ctx, meta.VHost{Name: "v", Policies: meta.PoliciesFirst}); err == nil {
		t.Error("the old node was told what it does not know")
	}
	// The old node is upgraded.
	n.propose(meta.PutNode{Node: meta.Node{Name: "old", DisplayName: "old", CommandVersion: meta.CommandVersion}})
	testwait.Until(t, "all vhosts have a choice", func() bool {
		return n.State().VHost("/").Policies == meta.PoliciesMerged && n.State().VHost("v").Policies == meta.PoliciesFirst
	})
	n.wantLimit("/", "audit", 10, "audit")
}

// TestManyPolicies: a change compiles what has changed, and asks only the queues for which that may
// matter.
func TestManyPolicies(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	n := startNode(t)
	ctx := context.Background()
	for _, q := range []string{"team1.orders", "team2.orders"} {
		_, _, err := n.Admin().DeclareQueue(ctx, "/", QueueSpec{Name: q, Durable: true})
		must(t, err)
	}
	var group errgroup.Group
	group.SetLimit(512)
	for i := range 5000 {
		group.Go(func() error {
			return n.putPolicy(meta.Policy{VHost: "/", Name: fmt.Sprint("p", i), Pattern: fmt.Sprintf("^team%d\\.", i), ApplyTo: "queues",
				Definition: fmt.Appendf(nil, `{"max-length":%d}`, i)})
		})
	}
	must(t, group.Wait())
	n.wantLimit("/", "team1.orders", 1, "p1")
	n.wantLimit("/", "team2.orders", 2, "p2")
	must(t, n.Admin().DeletePolicy(ctx, "/", "p2", false))
	n.wantLimit("/", "team1.orders", 1, "p1")
	n.wantLimit("/", "team2.orders", -1, "")
}
