package membership

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// nodes holds the unreplicated knowledge of the other nodes: reachability, applied index and
// alarms.
type nodes struct {
	cluster      *Cluster
	reachChanged chan struct{}  // capacity 1; see wakeWatcher
	room         *diskroom.Room // it is not changed with mu or telling held

	mu     sync.Mutex
	others map[string]*other
	// moved is closed and replaced to wake waiters after a change.
	moved chan struct{}
	own   []string // alarms of this node
	mild  bool     // see SetMildAlarm
	tight bool     // see SetTightDisk
	// inquiry is the number of this node's latest inquiry. answering counts the nodes that answered
	// at the last reviewContact.
	inquiry   uint64
	answering int

	// announcing serializes Applied notices, so that the last one sent is the newest. It guards
	// attaching, which counts the unfinished BeginAttach calls by metadata index.
	announcing sync.Mutex
	attaching  map[uint64]int

	// telling serializes reports of alarms and reachability, so that the last one sent is the
	// newest. It is locked before mu.
	telling    sync.Mutex
	tightDisks atomic.Pointer[[]string] // written under telling
}

// other is another node of the cluster.
type other struct {
	up      bool
	since   time.Time // when up changed last; for a lost link, plus its grace
	applied uint64    // the metadata index that it last reported
	advance time.Time // when applied changed last
	// stopped means that its run had ended when its link was lost, as in a graceful shutdown.
	stopped bool
	// stuck means that waitApplied timed out on the node, and that it has applied nothing since.
	stuck bool
	// excuse is its latest Applied.Excuse.
	excuse uint64
	// answer is the latest inquiry that it has answered. absent means that one was given up on it,
	// and that it has reported nothing since.
	answer uint64
	absent bool
	// unsettled is the index of the node's oldest unfinished BeginAttach, or 0.
	unsettled uint64
	alarms    []string
	mild      bool
	tight     bool
	reaches   []string   // the bidirectional peers that it last reported
	unfit     *Unfitness // why it has closed its link, if it has said so
	// silent is the verdict of the failure detector. While it holds, linkEnds is when the link
	// times out.
	silent   bool
	linkEnds time.Time
	outage   outage
}

func newNodes(c *Cluster) *nodes {
	n := &nodes{cluster: c, others: make(map[string]*other), moved: make(chan struct{}), attaching: make(map[uint64]int),
		reachChanged: make(chan struct{}, 1)}
	n.room = diskroom.New(c.opts.NodeID, func() bool { return c.tasks.Context().Err() != nil || n.sendAlarms(n.reached()...) })
	return n
}

// change calls edit under the lock, and wakes all waiters if it returns true.
func (n *nodes) change(edit func() bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if edit() {
		close(n.moved)
		n.moved = make(chan struct{})
	}
}

// Follow maintains links to exactly the nodes in s. It does not wait for them.
func (c *Cluster) Follow(s *meta.State) {
	n := c.nodes
	c.saveRoster(s)
	if c.network == nil {
		return
	}
	var all, connect, disconnect []string
	n.change(func() bool {
		for m := range s.Nodes() {
			if m.Name == c.opts.NodeID {
				continue
			}
			all = append(all, m.Name)
			if m.Address != "" {
				if err := c.network.Learn(network.Identity{Node: m.Name, Name: m.DisplayName, Address: m.Address}); err != nil {
					c.log.Warn("address of a node cannot be used", "node", m.DisplayName, "address", m.Address, "error", err)
				}
			}
			if n.others[m.Name] == nil {
				o := &other{since: time.Now()}
				if !mayServe(s, m.Name) {
					o.outage.since = o.since // without a limit: there is no run to wait for
				}
				n.others[m.Name] = o
				connect = append(connect, m.Name)
			}
		}
		for name := range n.others {
			if s.Node(name) == nil {
				delete(n.others, name)
				disconnect = append(disconnect, name)
			}
		}
		n.reviewOutages()
		return len(connect)+len(disconnect) > 0
	})
	c.network.Watch(all)
	for _, name := range connect {
		c.links.Connect(name)
	}
	if len(disconnect) > 0 {
		// Disconnect waits for the link's users, which must not block the apply goroutine.
		c.tasks.Spawn(func() {
			for _, name := range disconnect {
				known, _ := c.network.Identity(name)
				c.log.Info("node removed from the cluster", "node", known.Name, "id", name)
				c.links.Disconnect(name)
				c.network.Forget(name)
				n.room.Linked(name, false)
			}
			n.reportAlarms()
		})
	}
}

// Linked records that the link to a node came up or was lost. It does not block.
func (c *Cluster) Linked(node string, up bool) {
	n, s := c.nodes, c.State()
	stopped := !up && s != nil && s.Node(node) != nil && s.Node(node).Ended
	n.change(func() bool {
		o := n.others[node]
		if o == nil || o.up == up {
			return false
		}
		o.up, o.since, o.stopped = up, time.Now(), stopped
		o.advance, o.stuck, o.unfit, o.excuse = o.since, false, nil, 0
		if !up {
			o.alarms, o.tight, o.applied, o.unsettled, o.reaches, o.answer = nil, false, 0, 0, nil, 0
			o.since = o.since.Add(o.grace())
		}
		n.reviewContact()
		n.reviewOutages()
		return true
	})
	n.room.Linked(node, up && c.Member(node))
	name := c.NodeName(node)
	if up {
		c.log.Info("node is reached", "node", name)
		n.sendStatus(node, true)
	} else {
		n.sendReach()
		n.logLoss(node, name)
		n.reportAlarms()
	}
	if c.opts.Linked != nil {
		c.opts.Linked(node, up)
	}
}

// logLoss logs that a node cannot be reached any more.
func (n *nodes) logLoss(node, name string) {
	if n.cluster.tasks.Staying().Err() != nil {
		return // this node is shutting down
	}
	if s := n.cluster.State(); s != nil {
		switch m := s.Node(node); {
		case m == nil:
			return // it was removed
		case m.Ended:
			n.cluster.log.Info("node has stopped", "node", name)
			return
		}
	}
	n.cluster.log.Warn("node cannot be reached", "node", name)
}

// Noticed handles a notice from another node. It does not block.
func (c *Cluster) Noticed(node string, notice *peerv1.Notice) {
	n := c.nodes
	switch {
	case notice.GetApplied() != nil:
		a, excuses := notice.GetApplied(), false
		n.noteExcuse(node, a.GetExcuse()) // before the answer to an inquiry that ends it
		if a.GetAsk() != 0 {
			n.answer(node, a.GetAsk())
		} else if a.GetGreets() && c.links != nil {
			n.sendStatus(node, false)
		}
		n.change(func() bool {
			o := n.others[node]
			if o == nil {
				return false
			}
			excuses = c.currency.noteReported(a.GetIndex())
			// Any report of an earlier release must do as its answer.
			answers := o.answer != n.inquiry && (a.GetAnswer() == n.inquiry || a.GetAnswer() == 0)
			if o.absent = false; answers {
				o.answer = n.inquiry
			} else if o.applied >= a.GetIndex() && o.unsettled == a.GetUnsettled() {
				return false
			}
			if a.GetIndex() > o.applied {
				o.applied, o.advance, o.stuck = a.GetIndex(), time.Now(), false
			}
			o.unsettled = a.GetUnsettled()
			return true
		})
		if c.isOpen() {
			c.meta.Committed(a.GetIndex(), a.GetTerm())
		}
		if excuses {
			n.announce(c.meta.State().Index(), 0)
		}
	case notice.GetVitals() != nil:
		c.slowness.hear(node, notice.GetVitals())
	case notice.GetAlarms() != nil:
		short, news := notice.GetAlarms().GetNames(), false
		n.change(func() bool {
			if o := n.others[node]; o != nil {
				news = !slices.Equal(o.alarms, short)
				o.alarms, o.mild, o.tight = short, notice.GetAlarms().GetMild(), notice.GetAlarms().GetTightDisk()
			}
			return false
		})
		if c.Member(node) {
			n.room.Heard(node, roomReport(notice.GetAlarms()))
		}
		if news && len(short) > 0 {
			c.log.Warn("another node has a resource alarm", "node", c.NodeName(node), "short_of", strings.Join(short, " & "))
		} else if news {
			c.log.Info("resource alarm of another node over", "node", c.NodeName(node))
		}
		n.reportAlarms()
	case notice.GetReach() != nil:
		n.change(func() bool {
			o, reaches := n.others[node], notice.GetReach().GetNodes()
			if o == nil || slices.Equal(o.reaches, reaches) {
				return false
			}
			o.reaches = reaches
			return true
		})
		n.wakeWatcher()
	case c.opts.Noticed != nil:
		c.opts.Noticed(node, notice)
		if notice.GetUsage().GetAsk() && c.Member(node) {
			n.sendAlarms(node)
		}
	}
}

// Member reports whether a node is another member of the cluster.
func (c *Cluster) Member(node string) bool {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	return c.nodes.others[node] != nil
}

// Reached returns the other nodes to which links are up.
func (c *Cluster) Reached() []string { return c.nodes.reached() }

// Notify sends a notice to another node. It returns false if it cannot now, and does not wait.
func (c *Cluster) Notify(node string, notice *peerv1.Notice) bool {
	return c.links != nil && c.links.Notify(node, notice)
}

// reached returns the other nodes to which links are up.
func (n *nodes) reached() (up []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, o := range n.others {
		if o.up {
			up = append(up, name)
		}
	}
	return up
}

// WaitBack waits until the link to a node is up, the link has been down for limit, done returns
// true, or ctx ends.
func (c *Cluster) WaitBack(ctx context.Context, node string, limit time.Duration, done func() bool) {
	n := c.nodes
	for ctx.Err() == nil {
		n.mu.Lock()
		o, moved := n.others[node], n.moved
		left := time.Duration(0)
		if o != nil && !o.up {
			left = limit - time.Since(o.since)
		}
		n.mu.Unlock()
		if left <= 0 || done() {
			return
		}
		select {
		case <-moved:
		case <-time.After(min(left, tasks.FirstPause)):
		case <-ctx.Done():
		}
	}
}

// Stopped reports whether a node is unreachable because this one has seen it shut down gracefully.
func (c *Cluster) Stopped(node string) bool {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	o := c.nodes.others[node]
	return o != nil && o.stopped
}

// Reachable reports whether node is this node, or the link to it is up.
func (c *Cluster) Reachable(node string) bool {
	if node == c.opts.NodeID {
		return true
	}
	n := c.nodes
	n.mu.Lock()
	defer n.mu.Unlock()
	o := n.others[node]
	return o != nil && o.up
}

// Alone reports whether this node is the only one in the cluster.
func (c *Cluster) Alone() bool {
	for n := range c.State().Nodes() {
		if n.Name != c.opts.NodeID {
			return false
		}
	}
	return true
}

// Draining reports whether a node is draining or drained.
func (c *Cluster) Draining(node string) bool {
	n := c.State().Node(node)
	return n != nil && n.Draining
}

// away returns how long a node has been unreachable, counted from since at the earliest. It returns
// 0 for a reachable node.
func (n *nodes) away(node string, since time.Time) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	o := n.others[node]
	if o == nil || o.up {
		return 0
	}
	if o.since.After(since) {
		since = o.since
	}
	return time.Since(since)
}
