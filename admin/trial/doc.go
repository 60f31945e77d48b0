// Package trial replays a copy of a running RabbitMQ's traffic in this cluster, and reports where
// the two brokers differ. The admin API calls its [Service]; docs/trial.md says what operators can
// rely on. "Here" is this cluster, and "there" is RabbitMQ.
//
// [Service.Start] imports the definitions with package migrate, and writes a record to the metadata
// (record.go). The record makes the supervisor of package link run one job, and suspend all shovels
// and federation links until [Service.Clear] has deleted the copies. result.go has the checks with
// which the commands end.
//
// The job (run.go) reads RabbitMQ's firehose through one bounded queue for each vhost (tap.go), and
// publishes each copy here (replay.go). A copy that reaches other queues is a suspect until the
// next survey of both brokers says why (judge.go). Each node drains its unread queues (tend.go).
//
// # RabbitMQ
//
// A trial publishes nothing there, and consumes only from its own queues. It records that it will
// switch tracing on before it does so, and forgets that only after it has seen tracing off
// (tracing.go). Whichever node has the job can therefore put tracing back. hazards.go has the
// conditions under which tracing would do harm to RabbitMQ, and exposed.go the clients that it
// could harm. lookout.go notices when one of those arrives.
//
// # Concurrency
//
// A Service is safe for concurrent use. The record changes only by compare-and-swap. The goroutines
// of a run share only its tally and the count of its lookout.
package trial
