package network

import "errors"

// ErrWithdrawn is the error of a dial that Withdraw forbids.
var ErrWithdrawn = errors.New("this node has withdrawn from the cluster")

// Withdraw cuts this node off from all Raft groups and byte streams, or ends that. The other
// nodes, of any release, lose their links to it, so they take over the Raft groups that it
// leads. It still sends beats and relays, and gRPC still works, so that they can ask it why.
// Withdraw waits for no disk and for no other node.
func (n *Network) Withdraw(withdrawn bool) {
	n.withdrawn.Store(withdrawn)
	if withdrawn {
		n.killIf(func(c *conn) bool { return c.works })
	}
}

// works reports whether connections of kind k carry messages or Raft logs.
func (k kind) works() bool {
	appends := k == kindAppend || k == kindAppendAhead || k == kindAppendPacked
	return appends || k == kindRaft || k == kindGroup || k == kindStream || k == kindFeed
}

// barred reports whether Withdraw forbids connections of kind k.
func (n *Network) barred(k kind) bool { return k.works() && n.withdrawn.Load() }
