//go:build !linux

package transport

// HungUp is not known here.
func (*Conn) HungUp() bool { return false }
