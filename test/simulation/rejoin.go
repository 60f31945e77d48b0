package simulation

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// rejoin replaces a node's metadata and replicas by the cluster's, and carries its classic queues
// over by a backup. The node has not forked, since a fork loses confirmed messages by its nature. So
// the lanes' rules hold as after a restart.
const rejoin part = "rejoin"

// awaitReplicas waits until the other nodes have the replicas that the rejoin e gives up. They may lack
// them after an earlier rejoin, or because the first node has declared a file's queues alone.
func (w *world) awaitReplicas(e event) {
	if w.plans(definitionsFile) || slices.ContainsFunc(w.Events, func(o event) bool { return o.Part == rejoin && o.At < e.At }) {
		if err := eventually(func() error { return w.healthOf(w.nodesOf(&w.site)) }); err != nil {
			w.Violate("health", "before a rejoin: %v", err)
		}
	}
}

// rejoin does what the runbook says. The operator may interrupt the first attempt.
func (w *world) rejoin(e event, n *testcluster.Node) error {
	if err := n.Stop(); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	if w.plans(damage) { // the node may have the only intact copy
		return n.Start()
	}
	n.SyncDisk()
	cfg, log := n.Offline()
	steps := w.random(e).IntN(8) // it announces four
	var failures []error
	for began := time.Now(); time.Since(began) < patience; { // which outlasts a partition and a full disk
		ctx, interrupt := context.WithTimeout(w.t.Context(), patience)
		r, err := node.Rejoin(ctx, cfg, log, func(string) {
			if steps--; steps == 0 {
				interrupt()
			}
		})
		if interrupt(); err == nil {
			w.Judge("rejoin", !r.OwnRoutes, false, "%s has not forked, but is said to have bindings or policies of its own", n.Name)
			return n.Start()
		}
		failures = append(failures, err)
		time.Sleep(3 * time.Second)
	}
	return fmt.Errorf("%q", failures)
}
