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
//	lost         A confirmed message is consumed, dead-lettered, or dropped as its queue allows.
//	dropped      A dead letter has a reason that applies to it.
//	kept         A queue without consumers has each confirmed message after a passing fault.
//	foreign      A delivered message was published with that body, and not rolled back.
//	order        The messages of a connection keep their order, within a priority and a group.
//	repeat       Only the first delivery of a message lacks the mark of a repetition.
//	marked       A quorum queue marks few messages that no consumer had.
//	shared       A message or a group is with one consumer at a time.
//	again        An acknowledged or rejected message stays away. A commit makes that final.
//	switched     So does a switchover, for each acknowledgement that the primary has taken.
//	gap, changed All readers of a stream see the same consecutive offsets.
//	backup       A restored queue has what the original held throughout the backup.
//	history      The history of a message agrees with what its clients saw, or shows a gap.
//	books        The books of a queue balance, and agree with its entries and its listed losses.
//	interrupted  A nack or a broken connection has a fault or a full queue as its cause.
//
// Each feature has an obligation:
//
//	altered      Headers and properties arrive unchanged.
//	length       No more messages are ready than max-length allows.
//	bytes        Nor more bytes than max-length-bytes allows.
//	ttl          No message is delivered after its TTL.
//	retention    Nor does a stream deliver one after its max-age.
//	priority     A higher priority goes first. With "two priorities", it gets more turns.
//	back         In RabbitMQ mode, a queue without a delivery limit requeues to the back.
//	limit        Deliveries stop at the delivery limit.
//	counted      A delivery count has each requeue, also after a move, a conversion or a failover.
//	paced        Deliveries keep to max-delivery-rate.
//	single       One consumer is active at a time.
//	lease        A message that is held beyond its lease comes again.
//	early        Delays and retries take their time.
//	rate, stored A quota bounds the confirms, and the bytes that wait.
//	removed      What was ready at a purge or a deletion never comes.
//	paused       A paused queue delivers nothing.
//
// Definitions files that are applied under traffic ([Deployed]) have these:
//
//	one topology A message reaches the queues of the old file or of the new one.
//	deployed     A confirmed message reaches a queue or its dead letters, also if a file takes steps.
//	whole file   An export or a backup equals one file, also after a crash.
//
// A forced [Promotion] forks the history. These rules then replace those of loss, order and repeats:
//
//	promoted     The successor has what was confirmed and unsettled at the instant that it states.
//	rescued      After the rescue no confirmed message is missing.
//
// # Excuses
//
// The table in excuses.go says what an incident excuses, for the clients of which node, for which
// type of queue and for how long. The [Tally] shows how many cases each rule has judged, how many
// had an excuse, and how many have needed it. [Series.Weaknesses] says where too many had one. A
// driver that sees each [Exit] narrows the excuses for losses to the messages that a queue has let
// go of.
//
// A rule never puts a fault into its condition for success. It passes it as the excuse, and asks only
// for faults in the life of the message. A widened rule needs a row in planted_test.go, with a
// fault that the rule must still find.
package contract
