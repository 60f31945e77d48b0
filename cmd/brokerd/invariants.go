//go:build invariants

package main

import (
	"os"

	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/machine"
)

// The brokers of the fault and end-to-end tests are built with this tag.
func init() {
	invariant.Checking = true
	if os.Getenv(machine.ShortLogsVariable) == "true" {
		thisMachine = machine.Machine{JournalFileSize: 4 << 20,
			ShortLogs: machine.ShortLogs{Commands: 200, History: 512 << 10, Keep: 4 << 20, Segment: 1 << 20, Cache: 1 << 20, Unfilled: true}}
	}
}
