//go:build !linux

package socket

import "syscall"

// Idle watches no socket on this system, so each keeps its goroutine.
type Idle struct{}

// Watch returns false.
func (*Idle) Watch(syscall.RawConn, func()) bool { return false }

// Wake does nothing.
func (*Idle) Wake(syscall.RawConn) {}
