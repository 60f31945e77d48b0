package contract

import (
	"cmp"
	"slices"
	"time"
)

// A doubt is something that an incident can cause, and that a rule must then tolerate.
type doubt int

const (
	sentAway       doubt = iota // a client gets a nack, or loses its consumer or connection
	noLeader                    // a node finds no leader for a replicated queue
	noMajority                  // the metadata has no leader, so nodes stop their links
	lostSettlement              // the queue takes a delivery back, or forgets how it was settled
	unfitNode                   // so it may, if the consumer's node sends its clients away
	heldSettlement              // a settlement waits in the consumer's node
	heldClient                  // a node holds its clients back until its metadata is current
	staleDelivery               // a delivery arrives after the queue has taken it back
	overtaken                   // a delivery arrives after a later one
	lostLink                    // what is on its way between two nodes is lost, or sent again
	lostMemory                  // transient messages are gone
	lostDisk                    // stored messages are gone, and consumed ones are back
	lostNumbers                 // the queue forgets which messages other nodes have sent it
	oldRoutes                   // a node misses a change of the bindings
	slowDelivery                // a message takes longer than travelTime from its queue to its consumer
	unmetered                   // a node does not know how much of a quota is used
)

// A place says which node an incident must strike to cause a doubt.
type place int

const (
	clientNode place = iota
	queueNode        // where a classic queue lives; any node once it may have moved
	anyNode
	twoNodes // the doubt lasts while it is raised for two nodes
)

// A class is a set of queue types.
type class bool

const (
	allQueues     class = false
	classicQueues class = true // also those that a conversion may have made classic
)

// An anchor is the instant from which the rest of an excuse is measured.
type anchor int

const (
	start anchor = iota
	onset        // see Incident.Struck
	end
)

func (a anchor) of(i *Incident) time.Duration {
	return [...]time.Duration{i.From, min(max(i.From, i.Struck), i.To), i.To}[a]
}

const (
	ends   = Crash | Stop | Wipe | Drain | Stall // the node loses its clients
	splits = Suspend | Isolate | Cut             // the node loses a link for as long as the incident lasts

	// noticeTime is how long nodes take to count another as down, or as up again.
	noticeTime = 6 * time.Second
	// lateTime is how long a node may still hand out what came over a link that is lost. On fake
	// time, an excuse gets less.
	lateTime = 2 * time.Second
	// failoverTime is how long a replicated queue may lack a leader after it has lost one.
	failoverTime = 4 * time.Second
	// relayTime is how long two nodes take to replace their link by a relay.
	relayTime = 3 * time.Second
	// callTime is more than a request waits for a leader.
	callTime = 15 * time.Second
	// stallTimeout is the setting store.stall_timeout.
	stallTimeout = 8 * time.Second
	// slowVerdict is how long a node may count as slow after its cause.
	slowVerdict = 30 * time.Second
	// recoveryWait is the setting quorum.recovery_wait.
	recoveryWait = 30 * time.Second
)

// excuses lists all that incidents excuse. An excuse begins with its incident. The quotations are
// from docs/durability.md and its reference page.
var excuses = []struct {
	doubt   doubt
	effects Effect
	place   place
	class   class
	until   anchor
	plus    time.Duration
}{
	// "Its clients must reconnect. Quorum queues pause briefly, and keep their consumers on other nodes."
	{sentAway, ends, clientNode, allQueues, end, noticeTime},
	// "Publishes to its classic queues and unreplicated exchange stores are nacked." For a silent node, see mustOutlast.
	{sentAway, Losses, queueNode, classicQueues, end, noticeTime},
	{sentAway, Losses, clientNode, classicQueues, end, noticeTime},

	// "A quorum queue has no majority: Consume, get and purge fail with 541 after 10 s." A leader
	// whose disk hangs is replaced only after store.stall_timeout, which is most of that time.
	{noLeader, Isolate | Cut | Reset | Stall, anyNode, allQueues, end, callTime},
	{noLeader, Crash | Stop | Wipe | Suspend, twoNodes, allQueues, end, callTime},
	// "After a power failure, a member compares its log with all others before it votes."
	{noLeader, PowerCut, twoNodes, allQueues, end, recoveryWait + callTime},
	// "A node without a majority stops its links." (docs/shovels-federation.md)
	{noMajority, Losses &^ Drain, twoNodes, allQueues, end, noticeTime},

	// "The latest acknowledgements may be lost; those messages return as redelivered." The node of a
	// consumer repeats its settlements to each new leader, so the loss of a leader loses none.
	{lostSettlement, Crash | Reset, clientNode, allQueues, onset, lateTime},
	// "Graceful restart: No acknowledgement is lost either", unless the node finds no leader for it.
	{lostSettlement, Stop, clientNode, allQueues, start, lateTime},
	{lostSettlement, Losses &^ Drain, queueNode, classicQueues, end, noticeTime},
	// "The network link between two nodes fails: Messages in flight may be redelivered."
	{lostSettlement, splits, clientNode, allQueues, end, lateTime},
	{lostSettlement, Convert, anyNode, allQueues, end, 0}, // only in real time
	// An unfit node "disconnects its clients with 320, so their deliveries are requeued".
	{unfitNode, Stall, clientNode, allQueues, end, lateTime},
	// "Quorum queues resume after about cluster.failure_timeout."
	{heldSettlement, Losses, anyNode, allQueues, start, failoverTime},
	{heldSettlement, Losses &^ Drain, twoNodes, allQueues, end, failoverTime},
	// "A node becomes unfit if [...] a write takes longer than store.stall_timeout."
	{heldSettlement, Stall, anyNode, allQueues, start, stallTimeout + failoverTime},

	// "A node that may be behind holds back commands [...]. Leases and consumer timeouts stand still meanwhile."
	{heldClient, Losses, anyNode, allQueues, start, failoverTime},
	{heldClient, Losses &^ Drain, twoNodes, allQueues, end, noticeTime},
	{heldClient, Losses | Slow, clientNode, allQueues, end, noticeTime},
	{heldClient, Sicken, clientNode, allQueues, end, slowVerdict},

	{staleDelivery, Losses &^ Drain, clientNode, allQueues, onset, lateTime},
	{staleDelivery, Losses &^ Drain, queueNode, classicQueues, onset, lateTime},
	// The client may read from its socket after the node has closed it.
	{staleDelivery, Drain, clientNode, allQueues, end, 0},
	{overtaken, Drain, clientNode, allQueues, end, 0},
	// "A partitioned leader may keep delivering ready messages." (docs/behaviour.md)
	{overtaken, Losses &^ Drain, anyNode, allQueues, onset, lateTime},

	// "A failure while dead letters are on their way: The target may get duplicates."
	{lostLink, Losses, anyNode, allQueues, end, noticeTime},

	// "A persistent message in a durable classic queue [is a confirmed message]. Others can be lost in a restart."
	{lostMemory, Crash | Stop | Stall, queueNode, classicQueues, end, 0},
	// "A disk is lost: Quorum queues lose nothing [...]. Its classic queues are lost."
	{lostDisk, Wipe, queueNode, classicQueues, end, 0},
	// "A dead letter or QoS 2 message that was on its way [...] may arrive twice." (docs/runbook.md)
	{lostNumbers, Refill, queueNode, classicQueues, start, lateTime},

	// "A node that is cut off cannot learn of changes, and continues with what it has."
	{oldRoutes, Isolate | Cut, clientNode, allQueues, end, time.Second},

	// What is on a link that falls silent arrives when the link returns, unless another node leads by
	// then. The end of a process delays nothing that has left its queue.
	{slowDelivery, splits | Stall | Reset, clientNode, allQueues, end, relayTime},
	{slowDelivery, splits | Stall | Reset, queueNode, classicQueues, end, relayTime},
	{slowDelivery, Suspend | Isolate, anyNode, allQueues, start, failoverTime},
	{slowDelivery, Slow, clientNode, allQueues, end, time.Second},

	// "Each side of a partition gets the whole rate." (docs/quotas.md)
	{unmetered, Losses &^ Drain, clientNode, allQueues, end, relayTime},
}

// windows are the times in which something is excused.
type windows []Span

func (ws windows) touch(s Span) bool { return slices.ContainsFunc(ws, s.Overlaps) }

// cover reports whether one window has all of s.
func (ws windows) cover(s Span) bool {
	return slices.ContainsFunc(ws, func(w Span) bool { return w.From <= s.From && s.To <= w.To })
}

// longestGap returns the longest part of s that has no window. ws is sorted by start.
func (ws windows) longestGap(s Span) (longest time.Duration) {
	for _, w := range ws {
		if w.Overlaps(s) {
			longest, s.From = max(longest, w.From-s.From), min(w.To, s.To)
		}
	}
	return max(longest, s.To-s.From)
}

// A question asks when the clients of a node have a doubt. An empty node stands for any, and for any
// queue type: the way to the queue leads through other queues.
type question struct {
	doubt doubt
	node  string
}

// doubts returns the windows of a doubt for the clients of a node, by their start.
func (c *checker) doubts(d doubt, node string) windows {
	ws, ok := c.answers[question{d, node}]
	if ok {
		return ws
	}
	away := map[string]windows{}
	for _, i := range c.Incidents {
		if i.Queue != "" && i.Queue != c.Name && node != "" {
			continue
		}
		for _, e := range excuses {
			if e.doubt == lostSettlement && e.place == queueNode && !c.RealTime {
				// What is delivered after the onset comes from a node that works.
				e.until, e.plus = onset, lateTime
			}
			if e.plus == lateTime && !c.RealTime {
				e.plus = 2 * travelTime
			}
			if e.doubt == lostSettlement && e.place == clientNode && c.relayed(i) {
				e.until, e.plus = start, min(relayTime, i.To-i.From+e.plus)
			}
			w := Span{i.From, e.until.of(i) + e.plus}
			if e.place == queueNode && (d == lostSettlement || d == staleDelivery) {
				w.From -= i.Undoes
			}
			switch {
			case e.doubt != d, e.effects&c.effectOf(i, d) == 0:
			case e.effects == Convert && !c.RealTime:
			case d == lostMemory && i.Effect&Passing != 0:
			case e.place == twoNodes && len(i.Nodes) > 0:
				away[i.Nodes[0]] = append(away[i.Nodes[0]], w)
			case node == "":
				ws = append(ws, w)
			case e.class == classicQueues && c.replicated(w.To):
			case e.place == clientNode && !i.strikes(node):
			case e.place == queueNode && w.To < c.moved && !i.strikes(c.Home):
			default:
				ws = append(ws, w)
			}
		}
	}
	ws = append(ws, twice(away)...)
	slices.SortFunc(ws, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	c.answers[question{d, node}] = ws
	return ws
}

// effectOf returns the effect of i on a doubt. A node that joins relays to an isolated one, which does not
// know it and so cannot call back. That node learns that it is behind, but takes no snapshot from a leader
// that it cannot ask. "If that lasts, the node becomes unfit."
func (c *checker) effectOf(i *Incident, d doubt) Effect {
	joins := func(o *Incident) bool { return o.Effect&Join != 0 && o.Overlaps(i.Span) }
	if (d == sentAway || d == unfitNode) && i.Effect&Isolate != 0 && slices.ContainsFunc(c.Incidents, joins) {
		return i.Effect | Stall
	}
	return i.Effect
}

// relayed reports whether i is a cut on fake time around which a third node is well, and can relay.
// The return to the direct link is an incident of its own.
func (c *checker) relayed(i *Incident) bool {
	return !c.RealTime && i.Effect == Cut && !c.During(i.Span, Crash|Stop|Stall|Isolate)
}

// twice returns the times that the windows of two nodes have in common.
func twice(byNode map[string]windows) (common windows) {
	var earlier windows
	for _, ws := range byNode {
		for _, a := range ws {
			for _, b := range earlier {
				if a.Overlaps(b) {
					common = append(common, Span{max(a.From, b.From), min(a.To, b.To)})
				}
			}
		}
		earlier = append(earlier, ws...)
	}
	return common
}

// firstIncident returns when the first incident with one of the effects began for the queue, or Never.
func (c *checker) firstIncident(effects Effect) time.Duration {
	first := Never
	for _, i := range c.own {
		if i.Effect&effects != 0 {
			first = min(first, i.From)
		}
	}
	return first
}

// failedOver reports whether a fault may have given the queue a new engine during s, or just before.
func (c *checker) failedOver(s Span) bool {
	return c.troubled(s) && (c.RealTime || tookOver(c.Takeovers, Span{s.From - lateTime, s.To}))
}

func tookOver(takeovers []time.Duration, s Span) bool {
	return slices.ContainsFunc(takeovers, func(at time.Duration) bool { return s.Overlaps(Span{at, at}) })
}

// replicated reports whether the queue has surely been replicated up to that time.
func (c *checker) replicated(by time.Duration) bool {
	return c.Type != Classic && c.Type != MQTTClean && (c.converted == Never || by < c.converted)
}

// troubled reports whether any node may have lost a link during s.
func (c *checker) troubled(s Span) bool { return c.doubts(lostLink, "").touch(s) }

// Troubled is Disturbed for a history that has the returns from relays as incidents.
func (h *History) Troubled(s Span) bool { return newChecker(h, new(Queue)).troubled(s) }

// storeTime is how long a calm cluster takes at most to store a settlement.
const storeTime = 500 * time.Millisecond

// storedBy returns when a settlement that a client has sent at the given time is safe.
func (c *checker) storedBy(sent time.Duration) time.Duration {
	wait := storeTime + c.clockError()
	if !c.replicated(sent) {
		wait += lateTime
	}
	safe := sent + wait
	for _, w := range c.doubts(heldSettlement, "") {
		if w.Overlaps(Span{sent, safe}) {
			safe = max(safe, min(w.To, c.commitAfter(max(sent, w.From)))+wait)
		}
	}
	return safe
}

// commitAfter returns when a replicated queue has shown that it could store a message after t.
func (c *checker) commitAfter(t time.Duration) time.Duration {
	first := Never
	i, _ := slices.BinarySearchFunc(c.Publishes, t+c.clockError(), func(p *Publish, t time.Duration) int { return cmp.Compare(p.From, t) })
	for _, p := range c.Publishes[i:] {
		if p.From > first || !c.replicated(p.From) {
			break
		}
		switch got := c.got[p.ID]; {
		case len(c.sent[p.ID]) != 1:
		case p.Outcome == Confirmed && c.direct(p) && !c.Entry:
			first = min(first, p.To)
		case len(got) > 0:
			first = min(first, got[0].From)
		}
	}
	return first
}

// takenBack reports whether the queue may have taken a delivery back from its consumer by then, or
// forgotten its settlement.
func (c *checker) takenBack(d *Delivery, by time.Duration) bool {
	node, held := d.By.Node, min(d.To, by)
	if d.By.AutoAck && c.troubled(Span{d.From, min(d.From+storeTime, by)}) {
		// The leader acknowledges, and no node repeats that to the next. The return of a node that may
		// have lost data causes an election too.
		return true
	}
	unsafe := Span{d.From, min(c.storedBy(held), by)}
	read := unsafe.To // by its node
	if !c.RealTime && c.replicated(unsafe.To) && !c.During(unsafe, Alarm) {
		read = min(read, held+travelTime)
	}
	// A node stops reading, and says why once the queue has the earlier settlements. A client can leave in between.
	dismissed := d.By.Err != nil || c.During(Span{held, min(d.By.To, read)}, Drain, node)
	switch {
	case d.By.To <= held+c.clockError() && (c.RealTime || d.To > by || d.Outcome == Open): // the consumer has left with it
	case dismissed && d.By.To <= read+c.clockError(): // or was sent away
	case c.doubts(unfitNode, node).touch(unsafe) && (c.RealTime || d.By.To <= c.storedBy(held)+lateTime):
	case c.leftUnread(d, held), c.lostUnread(node, held, by):
	case c.outlived(d, by), c.doubts(lostDisk, node).touch(Span{d.From, by}), c.doubts(lostSettlement, node).touch(unsafe):
	default:
		return false
	}
	return true
}

// leftUnread reports whether the connection of d has ended with a settlement, sent at the given time,
// that its node has not read. A stall can leave a node behind. It then reads nothing until it sends its
// clients away, and does not notice those that have left by then.
func (c *checker) leftUnread(d *Delivery, sent time.Duration) bool {
	return slices.ContainsFunc(c.doubts(unfitNode, d.By.Node), func(w Span) bool {
		sentAway := d.By.Err != nil || w.To-w.From >= stallTimeout+lateTime
		return sentAway && w.From <= sent && d.By.To <= w.To
	})
}

// lostUnread reports whether a settlement, sent at the given time, may have waited in a stalled node
// until a failure took its delivery back. The queue stores the messages of other nodes meanwhile.
func (c *checker) lostUnread(node string, sent, by time.Duration) bool {
	return slices.ContainsFunc(c.doubts(unfitNode, node), func(w Span) bool {
		return w.From <= sent && sent <= w.To && c.doubts(lostSettlement, node).touch(Span{sent, min(w.To, by)})
	})
}

// outlived reports whether the lease of a delivery may have ended by then.
func (c *checker) outlived(d *Delivery, by time.Duration) bool {
	if c.Lease == 0 {
		return false
	}
	heard := d.To
	// A settlement waits behind an earlier one with annotations, which needs the queue's leader.
	if d.By.Protocol == AMQP10 && c.doubts(heldSettlement, "").touch(Span{d.To, d.To}) {
		heard = c.storedBy(d.To)
	}
	return min(heard, by)-d.From >= c.Lease-c.clockError()
}

// stale reports whether d may have been sent before other, and taken back since.
func (c *checker) stale(d, other *Delivery) bool {
	return c.doubts(staleDelivery, d.By.Node).cover(Span{other.From, d.From})
}
