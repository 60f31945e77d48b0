//go:build !linux

package transport

import "net"

// boundUnsent does nothing.
func boundUnsent(*net.TCPConn) error { return nil }
