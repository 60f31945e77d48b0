// Package groups has the replicated queues of a node: the Raft groups that carry their logs (cluster/replica), and the engines of those queues whose
// group this node leads. It tells the sessions (cluster/leadership/handle) of those that clients of this node use who leads them.
//
// # Who leads
//
// The metadata says which nodes are members of a group, and Raft which of them leads it. The leader alone says so to all nodes ([Groups.Noticed]), with
// the number of its reign; the greatest counts. Each node then gives the leader what its clients have of the group's queues, and says when that is
// done. Until all nodes that can be reached have done so, or attachTime is over, the engines are held still, so that what clients hold is not given
// to others.
//
// An engine lives for one reign. It is started when somebody needs it, or a moment later.
//
// # A queue leaves its group
//
// All queues of a group have the same members and the same leader. One that is to have others goes to another group (regroup.go), and one that is to be a
// classic queue to the log of its node. Either way it is sealed in the log of its group before the metadata agree (seal.go).
//
// # Concurrency
//
// Groups are safe for concurrent use. What is called while a state of the metadata takes effect does not wait: [Groups.Follow], [Groups.Use],
// [Groups.Drop].
package groups
