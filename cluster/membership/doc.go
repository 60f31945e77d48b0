// Package membership tracks which nodes belong to the cluster and which of them are reachable.
//
// A [Cluster] is one node's view of the cluster. [Cluster.Open] joins the configured cluster or
// creates one, and starts this node's member of the Raft group that replicates the metadata
// (package cluster/meta). It then starts a run: a numbered period that lasts until the node stops
// or is declared down, and that owns the node's exclusive and transient queues. A node is
// identified by a random id in its data directory; its name and address may change.
//
// Packages cluster and cluster/leadership call this package. It handles no messages and no clients.
// Its caller supplies a persistent connection to each other node, called a link ([Links]). Over the
// links the nodes exchange notices: one-way reports of their applied metadata index, the nodes that
// they reach, and their memory and disk alarms. An alarm on any node blocks publishers on all.
// Notices about queues are passed to the caller unread.
//
// # Who may be a member
//
// docs/data-directories.md has the rules. A process that has run beside the member whose place it
// claims is marked in its data directory, and stays out (duplicate_node.go). Package
// cluster/network finds one with the member's id. One with only its name is found when it asks to
// join (successor.go).
//
// # Changing the metadata
//
// Any node can call [Cluster.Propose]; a follower forwards the change to the leader over gRPC.
// Propose then waits, for at most two seconds, until every reachable running node has applied the
// change, so that a client can use it on any node at once. A slow node (package cluster/vitals)
// spares the others that wait, and makes its own clients wait instead.
//
// Callers cover the two remaining cases. Before an answer that changes nothing, such as "the queue
// already exists", they call [Cluster.WaitVisible], because the change behind it may still be in
// flight. Before they answer NOT_FOUND they call [Cluster.CatchUp], because this node may have
// missed a change. A node without a majority keeps serving its classic queues and the names that it
// knows, and fails changes after cluster.commit_timeout.
//
// # Choosing the metadata leader
//
// Raft keeps a leader while a majority follows it, even if one node cannot reach it and so can
// neither make nor receive changes. The leader therefore transfers leadership to a voter that has
// reached more nodes than itself for one second. It also does so when it is slow, or its disk is
// nearly full.
//
// # Failures
//
// A node is silent when its heartbeats have stopped (package cluster/network): it hangs or is
// partitioned. If a majority of a Raft group's voters find the leader silent or disconnected
// ([Cluster.Lost]), they elect another at once. A false alarm costs only an election. Queues with a
// single copy are given up more slowly:
//
//  1. The link is lost: immediately if the process dies, otherwise after five seconds of silence.
//     Package cluster/leadership decides what that means for publishers and consumers.
//  2. After a further cluster.node_timeout (five seconds by default) the metadata leader declares
//     the node down. That ends its run and deletes its exclusive and transient queues. A new leader
//     restarts this timer. Unless its process is known to have ended, the node gets
//     cluster.silence_timeout instead (outage.go).
//  3. A node that was only partitioned learns of this when it reconnects. It closes the connections
//     that owned exclusive queues, and starts a new run.
//
// # Rollbacks and forks
//
// A node whose data directory is an older copy has forgotten what it acknowledged. It asks the other
// nodes before it votes, and is fenced if one knows better ([Cluster.RolledBack]). If none does, the
// metadata may fork. Nodes therefore compare hashes of it ([Cluster.Forks]), and one that differs
// from the majority is unfit.
//
// # Time
//
// The nodes agree on the time by which messages expire ([Cluster.Clock], timekeeper.go).
//
// # Concurrency
//
// A Cluster is safe for concurrent use. [Cluster.Follow], [Cluster.Ended], [Cluster.Linked] and
// [Cluster.Noticed] never wait for another node, because they run on the goroutines that apply
// metadata or read from links.
package membership
