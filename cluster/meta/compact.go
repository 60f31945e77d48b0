package meta

import "github.com/brokerd/brokerd/internal/machine"

// compaction says when a snapshot is due: when the log since the last one has so many commands, or
// half as many as the state has entities, whichever is more, so that its cost is spread over the
// changes; and in any case after so many bytes of log.
type compaction struct {
	commands, bytes int
	// trailing entries stay, so that a member that was away for a moment needs no snapshot.
	trailing uint64
}

// usualCompaction keeps a restart to well under a second of replay.
var usualCompaction = compaction{commands: 50_000, bytes: 64 << 20, trailing: 1024}

func compactionOn(m machine.Machine) compaction {
	if n := m.ShortLogs.Commands; n > 0 {
		return compaction{commands: n, bytes: 1 << 20, trailing: uint64(n / 12)}
	}
	return usualCompaction
}
