// Package diskroom keeps the messages that are in flight within what the cluster's disks still take.
//
// The disk alarm cannot stop what is in flight. A Raft log cannot refuse it either, and has the
// acknowledgements behind it. So each node reports the room of its disk, and gets an equal share of
// the least room. Whoever publishes takes a [Claim] on that share first.
//
// Half of a share is kept for senders that have nothing in flight. Publishers whose queue has no
// leader thus do not stop those of other queues. A message that needs more than that half takes a
// loan instead, which every node must grant (loan.go).
//
// Package membership carries the reports between the nodes. This package does no I/O. A [Room] is
// safe for concurrent use, and one goroutine at a time uses a Claim.
package diskroom
