// Package contract checks a history of clients and faults against the broker's promises. The drivers
// in test/simulation and test/chaos write the history. The package does no I/O.
//
// A driver adds a [Queue] to the [History] for each queue that it watches, and notes connections,
// publishes and deliveries there. It wraps each fault and operation in [History.Record], and calls
// [History.Check] in the end. A client that judges its own observations asks [History.During] for an
// excuse, and reports each case to [History.Judge].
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
package contract
