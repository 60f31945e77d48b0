//go:build fault_forget_vote

package journal

// forgetVote injects a bug that the tests of cluster/replica must find: a vote is kept only in
// memory.
func (l *Log) forgetVote(list []state) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.setStates(list)
	return true
}
