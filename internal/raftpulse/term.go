//go:build !fault_term_back

package raftpulse

// unguarded enables a planted bug (see the build tag).
const unguarded = false
