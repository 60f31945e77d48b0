// Package metrics exports a node's counters to Prometheus. It uses brokerd's own names (brokerd_*)
// and, with the same meaning as in RabbitMQ, the names that RabbitMQ's dashboards and alert rules
// need.
//
// Package node supplies a [Source], and admin/http serves the [Exporter]. The package counts
// nothing itself: a scrape reads counters that the broker maintains anyway. /metrics reports totals
// for the node and never waits for a queue: it shows the message sizes that each queue computed
// after the previous scrape. The paths below it report individual objects, and wait for queues to
// compute those sizes. An Exporter is safe for concurrent use.
package metrics
