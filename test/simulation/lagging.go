package simulation

import (
	"slices"
	"time"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// A leader may commit by the disks of the other members. These faults hold up the disk of the leader of
// a quorum queue or of the metadata, and cut the power while its log lacks what clients were promised.
const (
	laggingPowerCut part = "lagging-power-cut"
	laggingBlackout part = "lagging-blackout" // of all nodes

	lagProbes part = "lag-probes" // the workload that comes with them
)

var laggingCuts = parts{laggingPowerCut, laggingBlackout}

// A lagProbe has what was answered while a leader's disk lagged. The history's lock guards it.
type lagProbe struct {
	contract.Kept
	exchanges []string
}

func (w *world) probedLags(p part) workload {
	got := new([]*contract.Delivery)
	w.lag = &lagProbe{Kept: contract.Kept{Deliveries: map[string]*[]*contract.Delivery{mainQueue: got}}}
	return workload{
		define: func(d definitions) { d.queue(string(p), mainQueue, topicExchange, object{"x-queue-type": quorum}) },
		start:  func() {},
		finish: func() {
			w.newVisitor(p, "reader").collect(mainQueue, got, nil)
			w.awaitUnless(w.lag.Missing)
		},
		check: func() {
			w.CheckKept("lagging confirm", &w.lag.Kept)
			for _, name := range w.lag.exchanges {
				there := w.members()[0].Broker().State().Exchange(string(p), name) != nil
				// A rescue merges no definitions.
				w.Judge("lagging declare", there, w.Promotion != nil, "the exchange %s is gone", name)
			}
		},
	}
}

// ofMetadata reports whether a lagging cut aims at the leader of the metadata.
func (e event) ofMetadata() bool { return e.Node%2 == 1 }

// leaderFor returns the index of the node at which a lagging cut aims, or of any if none leads.
func leaderFor(e event, nodes []*testcluster.Node) int {
	return max(0, slices.IndexFunc(nodes, func(n *testcluster.Node) bool {
		running := n.Node()
		if running == nil {
			return false
		}
		b := running.Broker()
		if e.ofMetadata() {
			return b.Meta().IsLeader()
		}
		q := b.State().Queue(string(lagProbes), mainQueue)
		return q != nil && b.QueueEngine(q.ID) != nil
	}))
}

// holdUp lets the disk of n hang for less than it takes to notice that, and leaves it so. Meanwhile a
// client of each node asks for commits.
func (w *world) holdUp(s *site, e event, n *testcluster.Node) {
	length := 300*time.Millisecond + upTo(w.random(e, "lag"), pick(w.random(e), 700*time.Millisecond, 3*time.Second))
	_ = w.strike(s, incident(hungDisk, n), func() error {
		n.HangDisk()
		end := time.Now().Add(length)
		for _, through := range w.nodesOf(s) {
			v := w.newVisitor(lagProbes, through.Name, " at ", w.Now())
			w.senders.Go(func() {
				_ = v.connect(through, func(c visit) error { return v.probeLag(c, e, end) }) // the cut may end it
			})
		}
		time.Sleep(length)
		return nil
	})
}

// probeLag notes the commits that are answered before the end. They come ever faster, so that the last
// ones are fresh at the cut.
func (v *visitor) probeLag(c visit, e event, end time.Time) error {
	defer time.AfterFunc(time.Until(end), c.socket.cancel).Stop()
	err := c.Confirm(false)
	for err == nil {
		if e.ofMetadata() {
			name := v.newID()
			if err = c.ExchangeDeclare(name, "fanout", true, false, false, false, nil); err == nil {
				v.Locked(func() { v.lag.exchanges = append(v.lag.exchanges, name) })
			}
		} else {
			var p *contract.Publish
			p, err = v.send(c, "", mainQueue)
			v.Locked(func() { v.lag.Publishes = append(v.lag.Publishes, p) })
		}
		time.Sleep(max(time.Until(end)/2, time.Millisecond))
	}
	return err
}
