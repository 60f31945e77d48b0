// Package metrics turns the counters of a node into what Prometheus scrapes: own names (brokerd_*), and beside them RabbitMQ's for
// whatever its dashboards and alert rules use, with the same meaning.
//
// node gives it a [Source]; admin/http serves the [Exporter]. Nothing is counted here: a scrape reads counters that are
// kept anyway. /metrics has sums for the node and waits for no queue. The paths below it have series
// of single objects, and ask queues for the sizes of their messages. All is safe for concurrent use.
package metrics
