// Package standby keeps a copy of one cluster, the primary, in another, the standby, and swaps their
// roles. The admin API calls its [Service] on any node. Each cluster's metadata holds its role
// (meta.Pairing), from which package cluster derives whether clients are admitted and queues run.
//
// The metadata says which objects are copied (meta.ThroughStandby). While one cluster runs an earlier
// release that is less, and the standby leaves alone what its primary cannot report.
//
// # Rounds
//
// One node of the standby runs the follower. About once a second it asks any node of the primary for a
// round: the changes of the definitions, and of each queue. A round is a cut, so that it cannot miss
// a message that moves from one queue to another:
//
//  1. Each node reads its changed queues, and from then on collects all that arrives (queue.Feed).
//  2. The asked node notes the time, and reads the definitions.
//  3. Each node shows that it still leads its queues, and returns what it has collected.
//
// If every queue was read to its end, and the standby has stored all additions, the round is complete.
// The follower then stores its time. Only after that does it remove the messages that the previous
// complete round had. So the standby always has all that was present at the stored time.
//
// A round is as large as the link and the memory allow (step.go). Its reply outlasts a broken
// connection (answer.go). That makes steps of 128 KiB to 12 MiB, which take the link about two
// seconds at most, and go on where they were if the link is back within five seconds.
//
// The primary keeps no message for a round. When either side loses track of a queue, the follower sends
// what the copy holds, and the source answers with the difference.
//
// # Losses
//
// The follower removes only what the primary proves to have left (history.go). Any other copy is kept
// (kept.go), and compared with its source (compare.go). It then waits for a hand-back (handback.go),
// which sends messages as a rescue does (queue_sender.go, adopt.go). If the whole primary has gone
// back, all copies are kept (wentback.go). Vhosts are matched by their origins (origin.go), and not
// by name. The QoS 2 messages that waited for a lost queue are kept with it (stranded.go).
//
// # Roles
//
// Every request and answer has the sender's role and generation. A primary that learns of a higher
// generation stops serving. In a switchover the primary yields, two rounds find nothing left, the
// primary becomes a standby of the next generation, and only then the standby becomes its primary. A
// forced promotion skips a generation, and so wins over a switchover that it overtakes. A copy that
// misses the promotion serves only once it has answered (silent.go). A standby that is promoted after a
// detach stops no primary, and a rescue brings it back (detached.go).
//
// Each command ends by looking at the result (checks.go). A switchover names what it leaves out
// (omissions.go), and keeps what a late rescue needs (replaced.go).
//
// When the clusters cannot log in to each other, they exchange their roles signed (fence.go). That can
// stop a primary, but never makes one.
package standby
