//go:build !fault_confirm_early

package store

// completeEarly does nothing unless the build tag fault_confirm_early injects a bug.
func (c *committer) completeEarly(int) bool { return false }
