// Package chaos is the fault test of a cluster. It runs three brokerd processes with clients on all of them, while a nemesis kills,
// pauses and separates the nodes and slows the links between them, and at the same time moves queues, drains nodes and rebalances as an
// operator would. Then it checks the history of everything that the clients did against the contracts of the broker.
//
//	make chaos                                     a round of 50 s and the planted bugs, in some two minutes
//	make chaos CHAOS='-duration 20m'               rounds with successive seeds until the time is over
//	go test -timeout 0 -tags chaos -run TestChaos ./test/chaos -duration 8h -round 10m
//	go test -v -timeout 0 -tags chaos -run TestChaos ./test/chaos -duration 200m -clusters 4
//	                                               200 rounds, four at a time
//	go test -tags chaos -run TestChaos ./test/chaos -seed 7 -duration 50s
//	                                               the schedule of a run before
//	go test -tags chaos -run TestChaos ./test/chaos -faults move,kill
//	                                               some kinds of faults only
//	go test -tags chaos -run TestChaos ./test/chaos -quorum
//	                                               quorum queues alone for messages, and nodes that lose or damage their files
//
// [NewPlan] makes the schedule of faults from a seed and nothing else. [Run] runs a round and writes its history, one [Op] per
// line of JSON, beside the logs of the nodes; [Check] reads a history and knows nothing of how it came about, so it can be tested
// with histories written by hand, and run again on one that was kept. A [Report] has the counts.
//
// Rounds with odd seeds have a broker (build tag compact_often, package cluster/meta) whose members need a snapshot of the metadata when
// they were away for a moment, and whose quorum queues keep a short log (short_log, package
// cluster/replica), so that their messages reach Badger.
//
// # What is checked
//
// Messages: none that was confirmed and not consumed is missing at the end, unless its queue was deleted, or it was transient and a
// process has ended; none comes that was not published, or only in a transaction that was not committed; each has the body that it was
// published with; none comes twice as a first delivery, nor as one when a client has had it, unless it was on its way over a link that was
// lost; none comes again after its acknowledgement, unless that was lost with a link, a process or its connection, or was on its way
// when the queue got another type, which one in a transaction never is; first deliveries to one consumer of what was confirmed are in the order in which each channel published it, for
// each priority. What consumers reject, what gets too old and what is too much for its queue comes from the queue for dead letters, which
// another node leads, at least once. Of consumers of which one is active at a time, no two take messages in turn.
//
// Quorum queues, which serve the same purposes beside classic ones: no message is excused because it was transient, and
// no fault of other nodes is seen by their clients. None gets a nack, or loses its consumer or channel.
//
// Names: what clients saw of each queue, exchange and binding fits into one order of events (porcupine). At the end every node
// is asked for every name. An operation without a known outcome may have taken effect at any time since, or never.
//
// Queues that go by themselves: a transient queue is there as long as the run of its node, which a kill or a restart ends, and an
// exclusive one as long as its connection; neither comes back, and at the end all are gone that had to go.
//
// Consumers: none is left when all clients have gone.
//
// Health: at the end every node has a sound copy of each quorum queue and a vote, without any command
// of an operator, but the removal of a wiped node that had classic queues. No node reports damage that the nemesis has not done.
//
// Processes: none ends but by the nemesis, and all stop in order at the end.
//
// # What a node may not know
//
// A node goes on with what it knows while it is cut off: it may still find a name that the others have deleted. So for a node
// with a disturbed link, and a moment after, the checker lets it find names that exist no more. It never lets a node find what never
// existed, nor miss what exists.
//
// # Planted bugs
//
// The build tags fault_confirm_early (package store: confirms come before the write) and fault_apply_early (package cluster/meta:
// declarations are answered before they are committed) make a broker that the test must find guilty (TestFindsPlanted), and so does
// fault_commit_early of package cluster/replica (operations are done before a majority has them). A new leader that serves before it has applied its log
// and a member that forgets its vote do harm within moments that a round seldom meets. The tests of cluster/replica find those.
package chaos
