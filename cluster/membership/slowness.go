package membership

import (
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/cluster/vitals"
	"github.com/brokerd/brokerd/internal/clock"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

const (
	// vitalsEvery is no multiple of a control group's period, so that ticks meet all its phases.
	vitalsEvery = 1037 * time.Millisecond
	// vitalsTTL is how long a node's vitals count.
	vitalsTTL = 4 * vitalsEvery
	// maxDiskSamples is the most that one long write counts for. It is too few for a verdict.
	maxDiskSamples = 3
)

// slowness exchanges vitals with the other nodes, and knows which nodes are slow. A slow node hands
// over the Raft groups that it leads, and changes do not wait for it (excuse.go).
type slowness struct {
	cluster *Cluster
	base    time.Time // Vitals.Sent counts from it
	disk    sync.Once // identifies the disk

	mu    sync.Mutex // guards the rest; no other lock is taken under it
	judge vitals.Judge
	heard map[string]heardVitals
}

// heardVitals is the latest notice of another node.
type heardVitals struct {
	*peerv1.Vitals
	at time.Time
}

func newSlowness(c *Cluster) *slowness {
	return &slowness{cluster: c, base: time.Now(), judge: vitals.Judge{Margin: c.opts.SlowMargin}, heard: map[string]heardVitals{}}
}

// identify records which device serves r. A simulated node shares none.
func (s *slowness) identify(r vitals.Resource, number uint64) {
	if s.cluster.opts.Meta.Machine.Simulator != nil {
		return
	}
	device := vitals.Device(r, number)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.judge.Devices[r] = device
}

// run reviews this node until it closes.
func (s *slowness) run() {
	c := s.cluster
	s.identify(vitals.CPU, 0)
	s.identify(vitals.Network, 0)
	tick := clock.NewTicker(vitalsEvery)
	defer tick.Stop()
	for {
		select {
		case <-c.tasks.Leaving():
			return
		case due := <-tick.C():
			// An earlier release would keep giving a slow node its groups back.
			if upgrade.SlowNodes.In(c.State()) {
				s.review(time.Since(due))
				s.send()
			}
		}
	}
}

// review takes this tick's samples, and renews the verdict.
func (s *slowness) review(late time.Duration) {
	c, state := s.cluster, s.cluster.State()
	var reports []vitals.Report
	var trips []time.Duration
	size, hearsAll := 0, true
	s.mu.Lock()
	for node := range s.heard {
		if state.Node(node) == nil {
			delete(s.heard, node)
		}
	}
	for n := range state.Nodes() {
		if size++; n.Name == c.opts.NodeID {
			continue
		}
		h := s.heard[n.Name]
		trip := h.at.Sub(s.base) - time.Duration(h.GetEcho())
		if time.Since(h.at) > vitalsTTL || h.GetEcho() == 0 || trip < -vitalsEvery { // the last answers an earlier process
			hearsAll = hearsAll && !mayServe(state, n.Name)
			continue
		}
		var r vitals.Report
		copy(r.Delays[:], h.GetDelays())
		copy(r.Devices[:], h.GetDevices())
		reports, trips = append(reports, r), append(trips, trip)
	}
	s.judge.Add(vitals.CPU, late)
	if slices.Sort(trips); size > 1 && len(trips) >= size/2 {
		s.judge.Add(vitals.Network, trips[size/2-1])
	}
	before, now := s.judge.Verdict(), vitals.Verdict{}
	if c.opts.SlowMargin > 0 {
		now = s.judge.Review(reports, size/2+1)
	}
	s.mu.Unlock()
	switch {
	case now.Slow() && !before.Slow():
		c.log.Warn("this node is slow, and lets others lead", "resource", now.Resource, "reason", now.Reason)
	case before.Slow() && !now.Slow():
		c.log.Info("this node is no longer slow")
	}
	if now.Slow() || before.Slow() {
		// An inquiry needs all nodes, and logins make none on a full disk.
		c.currency.allowExcuse(now.Slow() && hearsAll && !c.nodes.diskFull())
	}
}

// send sends this node's vitals to all others.
func (s *slowness) send() {
	for _, node := range s.cluster.Reached() {
		s.mu.Lock()
		r, verdict, h := s.judge.Report(), s.judge.Verdict(), s.heard[node]
		s.mu.Unlock()
		v := &peerv1.Vitals{Delays: r.Delays[:], Devices: r.Devices[:], Sent: int64(time.Since(s.base)),
			SlowResource: verdict.Resource, SlowReason: verdict.Reason}
		if held := time.Since(h.at); held <= vitalsTTL {
			v.Echo = h.GetSent() + int64(held)
		}
		s.cluster.Notify(node, &peerv1.Notice{Vitals: v})
	}
}

// hear records the vitals of another node.
func (s *slowness) hear(node string, v *peerv1.Vitals) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heard[node] = heardVitals{v, time.Now()}
}

// NoteWrite records how long a synced write has taken. It is to be called once a second, or as often
// as the disk allows. device is the number of the data directory's file system.
func (c *Cluster) NoteWrite(device uint64, took time.Duration) {
	s := c.slowness
	s.disk.Do(func() { s.identify(vitals.Disk, device) })
	s.mu.Lock()
	defer s.mu.Unlock()
	for range min(1+int(took/time.Second), maxDiskSamples) {
		s.judge.Add(vitals.Disk, took)
	}
}

// Slowness returns a node's latest verdict on itself. It does not block.
func (c *Cluster) Slowness(node string) vitals.Verdict {
	s := c.slowness
	s.mu.Lock()
	defer s.mu.Unlock()
	if node == c.opts.NodeID {
		return s.judge.Verdict()
	}
	if h := s.heard[node]; time.Since(h.at) <= vitalsTTL {
		return vitals.Verdict{Resource: h.GetSlowResource(), Reason: h.GetSlowReason()}
	}
	return vitals.Verdict{}
}

// Slow reports whether a node is clearly slower than the others, and so should not lead.
func (c *Cluster) Slow(node string) bool { return c.Slowness(node).Slow() }
