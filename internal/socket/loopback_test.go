package socket

import (
	"net"
	"testing"
)

func TestLoopback(t *testing.T) {
	for ip, want := range map[string]bool{"127.0.0.1": true, "127.9.9.9": true, "::1": true, "::ffff:127.0.0.1": true, "10.0.0.1": false} {
		if got := IsLoopback(&net.TCPAddr{IP: net.ParseIP(ip)}); got != want {
			t.Errorf("%s: %v", ip, got)
		}
		if got := IsLoopbackAddress(net.JoinHostPort(ip, "1")); got != want {
			t.Errorf("%s with a port: %v", ip, got)
		}
	}
	for address, want := range map[string]bool{"localhost:1": true, "localhost": false, "other:1": false, ":1": false, "": false} {
		if got := IsLoopbackAddress(address); got != want {
			t.Errorf("%q: %v", address, got)
		}
	}
	if IsLoopback(&net.UnixAddr{}) {
		t.Error("a Unix socket is taken for a TCP one")
	}
}
