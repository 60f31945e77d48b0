//go:build unix

package transport

import "syscall"

// setBuffers sets SO_RCVBUF and SO_SNDBUF where a size is given.
func setBuffers(fd uintptr, receive, send int) error {
	if receive > 0 {
		if err := syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, receive); err != nil {
			return err
		}
	}
	if send > 0 {
		return syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_SNDBUF, send)
	}
	return nil
}
