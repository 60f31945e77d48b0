//go:build !short_log

package replica

// keepLog is the default of Options.KeepLog.
const keepLog = 256 << 20

// segmentSize is how many bytes of a stream one file holds. It is part of the format.
const segmentSize = 32 << 20
