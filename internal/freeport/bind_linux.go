package freeport

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// shared says that a server can listen on a port while the socket from bind is open.
const shared = true

// bind returns a socket that is bound but does not listen. It has SO_REUSEADDR, as Go's listeners
// do, so they can name the same port.
func bind() (socket io.Closer, port int, err error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, 0, err
	}
	socket = os.NewFile(uintptr(fd), "reserved port")
	bound := errors.Join(syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}),
		syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	address, err := syscall.Getsockname(fd)
	if bound != nil || err != nil {
		return nil, 0, errors.Join(bound, err, socket.Close())
	}
	return socket, address.(*syscall.SockaddrInet4).Port, nil
}
