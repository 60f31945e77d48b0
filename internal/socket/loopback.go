package socket

import "net"

// IsLoopback reports whether an address of a connection or a listener is one that only this machine
// reaches.
func IsLoopback(a net.Addr) bool {
	t, ok := a.(*net.TCPAddr)
	return ok && t.IP.IsLoopback()
}

// IsLoopbackAddress is IsLoopback for host:port. Of names only localhost is known.
func IsLoopbackAddress(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}
