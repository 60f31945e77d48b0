//go:build !fault_unsynced_segments

package replica

// skipSegmentSync enables a planted bug (see the build tag).
const skipSegmentSync = false
