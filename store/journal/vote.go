//go:build !fault_forget_vote

package journal

// forgetVote does nothing unless the build tag fault_forget_vote injects a bug.
func (l *Log) forgetVote([]state) bool { return false }
