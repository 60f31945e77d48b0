//go:build short_log

package replica

// keepLog is small here, so that a log reaches its full length within seconds and TestSoak
// (test/e2e) sees any growth beyond it.
const keepLog = 4 << 20

// segmentSize is small for the same reason. Other builds cannot read these segments.
const segmentSize = 1 << 20
