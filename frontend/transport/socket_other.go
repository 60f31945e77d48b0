//go:build !unix

package transport

// setBuffers does nothing: the buffers of accepted sockets are set anyway.
func setBuffers(uintptr, int, int) error { return nil }
