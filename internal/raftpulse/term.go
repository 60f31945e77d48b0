//go:build !fault_term_back

package raftpulse

// unguarded is for a bug that is planted on purpose (see the build tag).
const unguarded = false
