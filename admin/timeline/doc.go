// Package timeline keeps the rates and depths of the last seven days in bounded space.
//
// Each node's [Recorder] sums up its samples, and cuts one record of a limited size every minute.
// A record consists of spans: what one queue, exchange or virtual host counted between two times.
// If not all fit, those go first that have waited longest. So more queues make the spans longer,
// and neither the records larger nor the counts wrong.
//
// A [Chart] adds up the spans of all nodes. Time that no span covers is a gap. The package does no
// I/O; package admin stores the records in an internal stream.
package timeline
