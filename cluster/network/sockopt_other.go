//go:build !linux

package network

import (
	"net"
	"time"
)

// setUserTimeout does nothing outside Linux, where TCP keepalives and gRPC pings must suffice.
func setUserTimeout(*net.TCPConn, time.Duration) error { return nil }
