//go:build !linux

package socket

import "syscall"

// SetLowWater has an effect only on Linux.
func SetLowWater(syscall.RawConn, int) {}
