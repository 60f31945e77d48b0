// Package metrics exports a node's counters to Prometheus. It uses brokerd's own names (brokerd_*)
// and, with the same meaning as in RabbitMQ, the names that RabbitMQ's dashboards and alert rules
// need.
//
// Package node supplies a [Source], and admin/http serves the [Exporter]. The package counts
// nothing itself: a scrape reads counters that the broker maintains anyway. /metrics reports totals
// for the node and never waits for a queue. The paths below it report individual objects, and ask
// queues for the sizes of their messages. An Exporter is safe for concurrent use.
package metrics
