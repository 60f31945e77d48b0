package transport

import (
	"syscall"
	"testing"
)

// TestWithoutIPv6 is about addresses that a machine without IPv6 does not have.
func TestWithoutIPv6(t *testing.T) {
	for _, c := range []struct {
		address string
		err     error
		want    bool
	}{
		{"[::1]:5672", syscall.EADDRNOTAVAIL, true},
		{"[::1]:5672", syscall.EAFNOSUPPORT, true},
		{"[::1]:5672", syscall.EADDRINUSE, false},
		{"[::1]:5672", nil, false},
		{"[2001:db8::1]:5672", syscall.EADDRNOTAVAIL, false},
		{"127.0.0.1:5672", syscall.EADDRNOTAVAIL, false},
	} {
		if got := lacksIPv6(c.address, c.err); got != c.want {
			t.Errorf("%s, %v: got %v", c.address, c.err, got)
		}
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
