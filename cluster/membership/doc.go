// Package membership says who belongs to the cluster, who can be reached, and who leads the metadata.
//
// A [Cluster] is the cluster as one of its nodes sees it. [Cluster.Open] finds the cluster that the node is configured for, or makes one, becomes a
// member of the group that keeps the metadata (cluster/meta), and begins a run of the node. From then on the node and the others tell each other
// by notices how far they are with the metadata, whom they reach, and what they are short of. The node that leads the metadata ends the runs of
// nodes that have died, finishes removals, and hands the leadership to a node that reaches more of the others.
//
// Everything that changes the metadata does so by a Cluster: [Cluster.Propose] returns once every node that can be reached acts on the change,
// so that a client may rely on it anywhere.
//
// Packages cluster and cluster/leadership call it. It knows no queues and no clients: it carries notices about them without reading them, and what
// a state means for them is for its callers, who say by [Cluster.SetState] that it has taken effect. The links to the other nodes are given to it.
//
// Concurrency: a Cluster is safe for concurrent use. [Cluster.Follow], [Cluster.Ended], [Cluster.Linked] and [Cluster.Noticed] never wait, since
// they are called while a state takes effect, or by the goroutines of links.
//
// A node is its id, which was made at random with its data directory. Names and addresses are for people and for the network: they may change.
// Raft knows members by id alone, and cluster/network finds out where one is, from its last handshake or from the metadata.
//
// # A change
//
//  1. Every node can propose. A follower hands its batch of commands to the leader over gRPC and answers its clients once it has applied them itself.
//  2. Before a client is told that something is done, the node also waits until every node that it has a link to, and that may have clients, has
//     applied it: each tells the others how far it is. So what is declared on one node can be used on another at once.
//  3. The same goes for an answer that changes nothing: that a queue or binding is there already, or is not there (any more), may come from a change that
//     is still under way.
//  4. A name that a node does not find it asks the leader for before it says NOT_FOUND, which covers nodes without a link. A node that is cut off still
//     finds what it knows.
//
// # Who leads the metadata
//
// Raft keeps a leader as long as a majority hears it, and a node that does not hear it gets no changes and can make none. So nodes tell each other to whom
// they have links, and the leader makes way for a node that reaches more of the others than it does, once that has been so for a second. One link that
// is cut hinders nobody then. It also makes way when its disk is nearly full, and if it is full all the same another node stands for election at once.
//
// # A node that is silent
//
// The failure detector (cluster/network) notices a node that hangs or is cut off before the link to
// it is lost. When a majority of a Raft group's voters agree on that ([Cluster.Lost]), they elect
// another leader at once. A wrong verdict costs an election and nothing else: what only that node
// has is given up no earlier than described below.
//
// # A node that cannot be reached
//
//  1. The link is lost at once if the node's process dies, or after five seconds of silence. Then publications over it that were not answered are refused
//     (nack), and consumers of its queues are cancelled; those of clients that do not understand basic.cancel come back by themselves. The node's own
//     queues requeue what was delivered over the link, as redelivered, because they cannot know what clients have seen.
//  2. An auto-delete queue that has lost its last consumer so waits ten seconds, in case it comes back. A client that declares a queue of that node, or wants
//     to consume it, waits until the node is back or counts as down.
//  3. When the link has been lost for cluster.node_timeout the leader of the metadata ends the node's run: its exclusive and transient queues are deleted. So
//     with the default of five seconds a node whose process dies counts as down after five seconds, one that hangs after ten. A new leader of the metadata
//     counts from when it began to lead.
//  4. A node that was only cut off learns of that when it is back, closes the connections that had exclusive queues, and begins another run.
//
// A minority goes on with the queues that it leads, and refuses changes of the metadata after cluster.commit_timeout.
//
// Publishers are blocked on all nodes when one of them is short of memory or disk.
package membership
