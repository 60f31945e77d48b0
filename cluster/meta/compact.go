//go:build !compact_often

package meta

// A snapshot is due when the log since the last one has compactCommands commands, or half as many
// as the state has entities, whichever is more, so that its cost is spread over the changes; and in
// any case after compactBytes of log. Both keep a restart to well under a second of replay.
const (
	compactCommands = 50_000
	compactBytes    = 64 << 20
	// trailingLogs is enough for a member that was away for a moment to catch up without a
	// snapshot.
	trailingLogs = 1024
)
