//go:build !unix

package amqp091

// setBuffers does nothing: the buffers of accepted sockets are set anyway.
func setBuffers(uintptr, int, int) error { return nil }
