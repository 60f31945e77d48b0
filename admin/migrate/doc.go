// Package migrate moves a running RabbitMQ's definitions and messages to this cluster while the
// applications move one at a time. The admin API calls its [Service]; docs/from-rabbitmq.md says
// what operators can rely on. "Here" is this cluster, and "there" is RabbitMQ.
//
// # Start
//
// [Service.Start] imports the definitions and writes a spec to the metadata. The spec makes the
// supervisor of package link run one job in the cluster. Every change of the spec restarts that
// job, so one run knows only one phase.
//
// # Settings
//
// The same definitions can give a queue other settings here. Each survey therefore works out what
// RabbitMQ applies (survey_policies.go), to compare it with what applies here (compare.go). A start,
// and the job for new objects, add policies that close the gap (override.go). A queue whose remaining
// difference may discard messages is not moved until the operator accepts that (hold.go).
//
// # The job
//
// A runner surveys both brokers every few seconds: RabbitMQ through its management API, and this
// cluster through the admin API. It copies new queues, exchanges and bindings to the other broker
// (mirror.go), so each broker routes its own publishers' messages to the same queues. Messages then
// move from queue to queue and are never routed twice.
//
// The two queues of one name are a pair. A pair that may have work gets a goroutine, which moves
// messages towards the consumers (pair.go, transfer.go). It chooses the direction from counts that
// it has just read, while it has no consumer of its own, and it moves in one direction at a time.
// Messages therefore cannot circle. Streams are copied in both directions, and a header keeps a
// copy from being copied back (stream.go).
//
// A message is read once, in windows that are bounded in bytes (window.go). RabbitMQ 4 hides some
// fields from the other protocol, so a queue is read over that of its publishers (publishers.go), and
// a message twice only if it is in doubt (reread.go). One that RabbitMQ fails to convert is read over
// its own protocol (crash.go), and a stream over the stream protocol (stream_protocol.go). Each
// return counts against a delivery limit there, so a transfer replaces often returned messages with
// copies (giveback.go), and stops before broken readings can cost a message (delivery_limit.go,
// meter.go). The two queues of an auto-delete pair go only together (autodelete.go, keeper.go).
// What cannot be carried nevertheless is recorded, and makes a finish fail (losses.go).
//
// # The end
//
// Finishing and aborting are the same procedure with the brokers swapped: drain the broker that is
// being left, and prove that it is empty (end.go). RabbitMQ's statistics lag, so they may delay
// that proof but never supply it. The other broker is then compared with it (result.go). A repeated
// command goes through all that again, for which the login outlasts the end (ended.go).
//
// # The way back
//
// [Service.Back] is an abort that needs no start, and in which everything here takes part. It first gives
// RabbitMQ the definitions (back.go). Only definitions.Target decides what becomes of them there, also
// for the queues that the job copies. A plain abort uses the same plan to name what stays (abort.go).
//
// # Concurrency
//
// A Service is safe for concurrent use. The job's goroutine owns the runner and waits for the
// goroutines of the pairs. Surveys and published statuses are immutable.
package migrate
