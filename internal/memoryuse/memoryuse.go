// Package memoryuse divides the memory of a node into the parts that RabbitMQ reports. The HTTP API
// and the metrics show the same parts under different names.
package memoryuse

import (
	"runtime/metrics"

	"github.com/brokerd/brokerd/internal/budget"
)

// Use is what a node knows of its memory, in bytes.
type Use struct {
	Total    uint64
	Messages uint64            // in all queues
	Quorum   uint64            // the share of Messages in quorum queues
	Stacks   uint64            // of goroutines
	Unused   uint64            // heap that holds no object and has not been returned to the system
	Input    map[string]uint64 // see budget.Stats.Bytes
}

// Runtime returns Use.Stacks and Use.Unused of this process.
func Runtime() (stacks, unused uint64) {
	s := []metrics.Sample{
		{Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
	}
	metrics.Read(s)
	return s[0].Value.Uint64(), s[1].Value.Uint64() + s[2].Value.Uint64()
}

// Part is a share of the memory.
type Part struct {
	Field  string // in the HTTP API
	Metric string // between rabbitmq_memory_ and _bytes
	Bytes  uint64
}

// Parts returns all parts, which add up to u.Total. Typed clients need every name, so the parts
// that a Go process does not have or cannot tell apart are there with 0.
func (u Use) Parts() []Part {
	left := u.Total
	take := func(n uint64) uint64 { // the figures were not read at the same moment
		n = min(n, left)
		left -= n
		return n
	}
	input := func(uses ...budget.Use) (n uint64) {
		for _, use := range uses {
			n += take(u.Input[use.String()])
		}
		return n
	}
	quorum := min(u.Quorum, u.Messages)
	return []Part{
		{"queue_procs", "classic_queue_erlang_process", take(u.Messages - quorum)},
		{"quorum_queue_procs", "quorum_queue_erlang_process", take(quorum)},
		{"connection_readers", "client_connection_reader", input(budget.Arriving, budget.Unpacking)},
		{"connection_channels", "client_connection_channel", input(budget.Transactions, budget.InFlight, budget.Held)},
		{"connection_other", "client_connection_other", input(budget.Handshakes)},
		{"plugins", "plugin", input(budget.Requests, budget.Links)},
		{"other_proc", "other_erlang_process", take(u.Stacks)},
		{"allocated_unused", "runtime_allocated_unused", take(u.Unused)},
		{"other_system", "other_system", take(u.Total)},

		{"atom", "atom_table", 0},
		{"binary", "binary_heap", 0},
		{"code", "code_module", 0},
		{"connection_writers", "client_connection_writer", 0},
		{"metadata_store", "modern_metadata_store", 0},
		{"metadata_store_ets", "modern_metadata_store_ets_table", 0},
		{"metrics", "metrics", 0},
		{"mgmt_db", "management_stats_db", 0},
		{"mnesia", "classic_metadata_store", 0},
		{"msg_index", "message_index", 0},
		{"other_ets", "other_ets_table", 0},
		{"quorum_ets", "quorum_queue_ets_table", 0},
		{"quorum_queue_dlx_procs", "quorum_queue_dlx_erlang_process", 0},
		{"reserved_unallocated", "runtime_reserved_unallocated", 0},
		{"stream_queue_coordinator_procs", "stream_coordinator_erlang_process", 0},
		{"stream_queue_procs", "stream_erlang_process", 0},
		{"stream_queue_replica_reader_procs", "stream_replica_reader_erlang_process", 0},
	}
}
