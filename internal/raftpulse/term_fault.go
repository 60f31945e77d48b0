//go:build fault_term_back

package raftpulse

// unguarded is a bug that is planted on purpose, which the tests must find: heartbeats race with
// Raft's main goroutine and can set the term back.
const unguarded = true
