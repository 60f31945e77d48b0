//go:build !linux

package amqp091

import "net"

// boundUnsent does nothing.
func boundUnsent(*net.TCPConn) error { return nil }
