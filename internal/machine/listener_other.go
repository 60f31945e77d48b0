//go:build !linux

package machine

import "net"

// exclusive returns l, because only Linux can shut down a listening socket.
func exclusive(l *net.TCPListener) net.Listener { return l }
