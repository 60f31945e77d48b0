//go:build !linux

package freeport

import (
	"io"
	"net"
)

const shared = false

func bind() (socket io.Closer, port int, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, 0, err
	}
	return l, l.Addr().(*net.TCPAddr).Port, nil
}
