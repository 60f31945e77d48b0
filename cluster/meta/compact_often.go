//go:build compact_often

package meta

// These small limits make a member need a snapshot after even a short outage. test/chaos uses them.
const (
	compactCommands = 200
	compactBytes    = 1 << 20
	trailingLogs    = 16
)
