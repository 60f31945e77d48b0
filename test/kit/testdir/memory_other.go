//go:build !linux

package testdir

// PreferMemory does nothing: only Linux has a standard file system in memory.
func PreferMemory() {}
