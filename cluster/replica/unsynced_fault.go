//go:build fault_unsynced_segments

package replica

// skipSegmentSync is a planted bug that the tests must find:
// the log is cut although the segments are not durable.
const skipSegmentSync = true
