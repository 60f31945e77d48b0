//go:build !linux

package diskread

const uncached = 0
