// Package queue implements one message queue: its ready and unacknowledged messages, its consumers,
// expiry, length limits, dead-lettering, and paging between memory and disk.
//
// A [Queue], also called an engine, exists only on the node that leads the queue. Package cluster
// creates it. Client connections call it through [Handle], an interface that also stands for queues
// on other nodes. The engine never touches a socket, parses a frame or routes a message.
//
// # Messages
//
// A record is one encoded message, and a block is a run of records in one buffer (package
// amqp/block). Publishers pass in blocks. Consumers receive pieces: consecutive records of one
// block, by reference. The engine stores blocks in a [block.Log], "the log", which is the node's
// message store or, for a quorum queue, a Raft log.
//
// A queue has one subqueue for each priority. An offset identifies a message: the top byte is the
// subqueue and the rest is a serial number. A message is in exactly one of these states:
//
//   - ready: it waits for a consumer. It is "fresh" until this engine first delivers it.
//   - unacknowledged: a client holds it.
//   - delayed: it was requeued and waits for its retry time ([Retry]).
//   - gone: it was acknowledged, purged or discarded. "Discarded" covers rejected, expired, and
//     dropped because of a limit.
//
// [Books] count the messages that came, and how each has gone.
//
// Messages expire wherever they are in the queue, not only at the head. A limit that refuses
// messages is checked when they arrive. A limit that drops the oldest ones is checked after the
// consumers were served. A queue that has far more ready messages than its consumers can accept
// tells its publishers so ([Flow]).
//
// When a queue exceeds its share of [Memory], it evicts blocks that are already on disk and reloads
// them before delivery. Blocks of transient messages are packed smaller in memory ([block.Pack]),
// and written to the log ("spilled") only when memory is short. Then the largest queues also give
// up the blocks that they need next (shed.go).
//
// The log does not record each delivery. It stores the delivered mark, an upper bound on the serial
// numbers delivered so far. After a crash every message below the mark has the redelivered flag,
// including a few that no consumer saw. New messages are numbered above the mark, because a client
// on another node may outlive the crash and still acknowledge an old offset. A replicated queue
// keeps a closer bound for each priority (horizon.go).
//
// # Message groups
//
// With [Settings].Groups, messages that share a key go to one consumer at a time, in order, and a
// group that must wait is passed over. An index of bounded size decides what is next (group.go).
//
// # Concurrency
//
// The methods of Queue are safe for concurrent use. They push work to a lock-free inbox, which one
// goroutine at a time drains: the runner. The runner owns the queue's state and needs no lock. An
// idle queue has no goroutine. The runner calls the functions that publishers and consumers pass
// in, so these must not block.
//
// The runner works in rounds (runner.go). It handles all items of the inbox, and then expires,
// delivers, enforces limits and submits writes once for all of them. In test binaries it ends a round
// by asserting the invariants of its state (invariants.go).
//
// # Where a queue is paused
//
// One type decides what a queue may do: lifecycle, in lifecycle.go. Its method permissions is the
// table, and other files ask it, as in q.may(deliver). The table has three inputs, which only named
// transitions such as becomeMoving change:
//
//   - The state of the engine: open, paused or ended. An engine pauses while it is being deleted
//     (end.go, condemn.go), moves ([Handoff], [IncomingQueue]) or waits for its clients after a
//     change of leader. Publications, settlements and most calls are parked until it reopens or
//     ends (parking.go).
//   - The mode, which package cluster sets through [Settings]. Paused is an operator's pause, and
//     stops only deliveries. Frozen, as during a restore, also stops publications and expiry. The
//     roles [Halted] and [Copy] freeze the queues of a cluster that is, or is becoming, a standby.
//   - Suspensions, which each stop one activity for a short time. For example, deliveries wait
//     while a leader verifies that it still leads, and dead letters wait for a backup.
//
// To stop a queue for a new reason, add a suspension, name it in the rows that it affects, and add a
// case to TestWhatAQueueDoes. Do not add a flag for other files to test.
//
// # Where a feature belongs
//
// Queue itself has the path that every message takes: publish.go, limits.go, dispatch.go and
// settle.go. A feature is a struct in a file of its own, which owns its fields and is one field of
// Queue. The path calls it in few places, each behind a test that costs other queues next to nothing.
//
//		feature                          type                        file
//		accounting                       books                       books.go, loss.go
//		annotations of AMQP 1.0          annotator                   annotations.go
//		basic.get                        gets                        get.go
//		dead letters                     deadLetters                 deadletter.go
//		delivery rate                    throttle                    rate.go
//		messages that end consumers      isolation                   isolation.go
//		message groups                   groups                      group.go
//		moves of single messages         replacements                replace.go
//		publishers that wait for room    room                        room.go
//		restore and rescue               Restorer                    restore.go
//		retries                          retries                     retry.go
//		standby clusters                 StandbySource, StandbyCopy  feed.go, copy.go
//		undo                             UndoBuffer                  kept.go
//
//	  - What a policy can change is a field of [Settings], which Queue.configure applies.
//	  - A rule on whether the queue may act is a row of the lifecycle. A rule on how many messages go
//	    out, or to whom, is a feature that Queue.dispatch and gets.serve ask. Every delivery in every
//	    protocol passes one of the two.
//	  - A feature that waits for a time wakes the runner with Queue.after.
//	  - Other packages reach a feature through one accessor, such as [Queue.Undo]. The feature reaches
//	    the node through the callbacks in [Router], [Events], [Features] and [Host].
//
// # Reading stored messages
//
// The pager loads the blocks that the runner needs. Moves, backups, feeds, undo, peeks and reports
// read on their own goroutines, all through blockReader (blockreader.go). It repeats a failed read and
// then returns the error. Damage is no error: the reader logs it, and returns the sound records with
// the offsets of the others. [MovedBlock], [SavedRun] and [Update] only encode what was read.
//
// # Replicated queues
//
// The engine of a quorum queue (Options.Replicated) lives for one epoch: from the election of its
// node until [Queue.StepDown]. The next leader builds a new engine from the log.
//
//   - The log holds all messages, transient ones too. Consumers receive only committed messages.
//   - A new engine is paused until [Queue.Begin]. Meanwhile the clients' nodes report which
//     deliveries are still unacknowledged ([Queue.Claim]). All other messages are ready at their
//     old positions.
//   - Each node numbers the messages that it sends to the queue ([Origin]) and resends unconfirmed
//     ones ([Batch.Lost]). The log stores the numbers with the messages, so the queue accepts each
//     message once.
//
// # Dead letters
//
// A discarded message is no longer delivered, and counts towards length limits only with
// [Settings].AtLeastOnce. If there is a dead-letter exchange, it becomes a dead letter and stays in
// the log until its target queues have stored it. The log records its death, so the next engine
// routes it again instead of delivering it. Dead letters are routed in the order in which they
// died. One that must be loaded first delays later ones, but not consumers.
//
//   - If the queue and its only target are classic queues on one node, one transaction moves the
//     message. With several targets a crash can duplicate it but not lose it.
//   - Dead letters for another node, and all those of a replicated queue, are numbered and sent in
//     order, with a bounded amount in flight. An unreachable target does not delay the others.
//   - Messages refused under reject-publish-dlx become dead letters too, but a restart loses them.
//   - They wait while the disk of their target is tight (space.go), and a target repeats a write
//     that its log has refused (refused.go).
//   - Waiting dead letters postpone the deletion of a queue. An explicit one drops only those whose
//     target stays unreachable, is at its length limit or is missing (deadletter_pending.go).
//
// With [Settings].Undo, messages that would be lost wait in the same way, in the [UndoBuffer], for a
// [Bin].
//
// # Standby clusters
//
// A [Feed], which [StandbySource] opens, reports a queue's changes to its copy in another cluster.
// The copy is a queue with the role [Copy], and takes them through [StandbyCopy]. Both have a message
// at the same offset. The source raises its mark before it reports an offset, so that none is given
// twice.
//
// # Deduplication and exchanges
//
// With Options.Deduplication the queue drops messages whose key, a header value, it has seen. Key
// and message share a transaction, because a key stored alone would turn a resend into a loss.
//
// Two kinds of exchange keep their state in an engine without consumers. A delayed-message exchange
// holds messages until they are due, and a deduplicating exchange holds the keys it has seen.
package queue
