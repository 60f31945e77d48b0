//go:build fault_term_back

package raftpulse

// unguarded is a planted bug that the tests must find: heartbeats race with Raft's main goroutine
// and can lower the term.
const unguarded = true
