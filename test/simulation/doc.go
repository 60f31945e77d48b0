// Package simulation tests random combinations of features under faults, on a whole cluster in one
// process and on fake time.
//
//	make simulate SEEDS=1000                          new seeds, and which pairs of parts have met
//	make simulate SEEDS=1 SIMULATE='-seed 7'          one seed again
//	make simulate SIMULATE='-with leases -with kill'  only scenarios with these parts
//	make simulate SIMULATE='-run TestReplay -replay DIR'
//
// A seed chooses three lanes and a schedule of faults and operations. A lane is a virtual host with a
// queue, publishers, consumers and features. parts.go and placement.go list all choices. A seed does
// not fix the order of goroutines, so a failure may need several runs to appear again. Its scenario,
// history and logs are saved, and so are those of the smallest scenario that still broke the same
// rule. Copy that scenario to testdata with the fix.
//
// # Rules
//
//	lost         A confirmed message is consumed, dead-lettered, or dropped as its lane allows.
//	dropped      A dead letter has a reason that applies to it.
//	foreign      A delivered message was published with that body, and not rolled back.
//	order        The messages of a connection keep their order, within a priority and a group.
//	repeat       Only one delivery of a message lacks the mark of a repetition.
//	marked       A quorum queue marks few messages that no consumer had.
//	shared       A message or a group is with one consumer at a time.
//	again        A settled message stays away, unless a fault followed at once.
//	early        Delays and retries take their time.
//	gap, changed All readers of a stream see the same consecutive offsets.
//	backup       A restored queue has what the original held throughout the backup.
//	history      The history of a message agrees with what its clients saw, or shows a gap.
//	interrupted  A nack or a broken connection has a fault or a full queue as its cause.
//	operation    So does a failed request of the operator.
//	stale        Every node that is not cut off routes by an answered bind or unbind.
//	metadata     These last, and all nodes export the same definitions.
//	forgotten    A member keeps its term, its vote and its part of a stream, or knows of the loss.
//	health       It fails while a node is down, cut off or hung, and passes afterwards.
//	stuck        After the faults each publisher gets through, and all queues drain.
//	leak         Consumers, goroutines and memory go with their clients and virtual hosts.
//	process      Nodes stop and start without an error.
//	crash        No node panics, breaks an invariant, logs an internal error, or stops fake time.
//
// To add a feature, give it a part, say what it needs, and set it up in lane.go.
//
// Real sockets, signals and file systems are left to package chaos. All nodes share one wall clock,
// and a power cut spares the files of Badger and bbolt.
package simulation
