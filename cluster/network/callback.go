package network

import "time"

// A clone of a machine advertises the address of the original. It can call the cluster, but no node
// can call it, so it can never work as the member. A starting process therefore has no claim to its
// node's place until it has answered a call.

// callBackTime is how long a starting process keeps others from its place without having answered a
// call. It allows for one failed dial and the pause after it.
const callBackTime = 5 * time.Second

// noteAnswer records the process that has answered a dial of this node.
func (d *detector) noteAnswer(theirs *hello) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if w := d.nodes[theirs.id.Node]; w != nil {
		w.answered = theirs.run
	}
}

// unconfirmed reports whether a process is starting, and has answered none of this node's calls. It is
// false for a node that is not watched, because nothing calls that one.
func (d *detector) unconfirmed(node string, run [runSize]byte, s standing) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := d.nodes[node]
	return w != nil && s == standingNew && w.answered != run
}

// holdsPlace reports whether the process at the end of c keeps others from the place of its node.
func (n *Network) holdsPlace(c *conn) bool {
	return time.Since(c.began) < callBackTime || !n.detector.unconfirmed(c.peer.Node, c.run, c.standing)
}

// mayCampaign reports whether a dialer may have a connection of the kind that it asks for. A leader
// of Raft needs only outgoing connections, so a clone could otherwise be elected and begin to serve.
// The refusal makes the detector call back at once, and Raft tries again.
func (n *Network) mayCampaign(theirs *hello) bool {
	return theirs.kind != kindRaft || !n.detector.unconfirmed(theirs.id.Node, theirs.run, theirs.standing)
}

// endCampaigns ends the connections that mayCampaign has admitted before their node was watched.
func (n *Network) endCampaigns() {
	n.killIf(func(c *conn) bool { return c.campaigns && n.detector.unconfirmed(c.peer.Node, c.run, c.standing) })
}
