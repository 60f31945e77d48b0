//go:build fault_confirm_early

package store

import "time"

// holdBack delays the write of confirmed ops. Without it the bug would not show, because the page
// cache survives a killed process.
const holdBack = 150 * time.Millisecond

// completeEarly injects a bug that test/chaos must find: a group is confirmed before it is written.
func (c *committer) completeEarly(bytes int) bool {
	c.complete(bytes)
	time.Sleep(holdBack)
	return true
}
