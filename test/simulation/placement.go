package simulation

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// With these parts the cluster grows by a node before the clients start, so that queues have reason
// to move. The two settings last for the whole run.
const (
	zones       part = "zones"
	autoBalance part = "auto-balance"
	rebalance   part = "rebalance"
)

var placements = parts{zones, autoBalance, rebalance}

// balancerDelay is the time from a join to shortly before the cluster moves something by itself.
const balancerDelay = 45 * time.Second

// placementEvents returns the placements in focus, or random ones if nothing is.
func (s scenario) placementEvents(focus parts) (events []event) {
	rng := s.random("placement")
	for _, p := range placements {
		if focus.has(p) || len(focus) == 0 && rng.IntN(8) == 0 {
			events = append(events, event{Part: p, At: calmStart + upTo(rng, 10*time.Second), Node: rng.IntN(60)})
		}
	}
	return events
}

func (s scenario) plans(any ...part) bool {
	return slices.ContainsFunc(s.Events, func(e event) bool { return parts(any).has(e.Part) })
}

// configurePlacement leaves the third zone to the first node that joins.
func (w *world) configurePlacement(c *config.Config) {
	c.Cluster.AutoBalance = w.plans(autoBalance)
	if w.plans(zones) {
		c.Node.Zone = cmp.Or(map[string]string{"n1": "a", "n2": "a", "n4": "c"}[c.Node.Name], "b")
	}
}

func (w *world) grow() {
	if w.plans(placements...) {
		w.join()
	}
	for _, p := range (parts{zones, autoBalance}) {
		if w.plans(p) {
			i := incident(p)
			i.Span = w.Begin()
			w.Locked(func() { w.Incidents = append(w.Incidents, &i) })
		}
	}
	if w.plans(zones, autoBalance) {
		time.Sleep(balancerDelay)
	}
}

// contested reports whether something else may have moved the same queues as operation p during s.
func (w *world) contested(p part, s contract.Span) bool {
	if p == rebalance {
		return w.during(s, move, convert, drain, join, leave)
	}
	return parts{move, convert}.has(p) && w.during(s, placements...)
}

func (w *world) rebalance(n *testcluster.Node) error {
	steps, err := n.Admin().RebalanceQueues(w.call(), &adminv1.RebalanceQueuesRequest{ReportReplicas: true})
	var failed error
	for err == nil {
		var step *adminv1.RebalanceQueuesResponse
		step, err = steps.Recv()
		failed = errors.Join(failed, unless(step.GetError() == "", "%v", step))
	}
	return errors.Join(failed, unless(errors.Is(err, io.EOF), "%w", err))
}
