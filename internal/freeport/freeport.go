// Package freeport finds free loopback ports for servers that start later, or restart.
//
// On Linux a port stays reserved while its server is down: the kernel gives it to no listener on
// port 0 and to no outgoing connection. Elsewhere another process can take it in that time.
package freeport

import (
	"fmt"
	"io"
	"net"
	"strconv"
)

// Reserve returns n distinct addresses of 127.0.0.1, and a function that ends their reservation.
func Reserve(n int) (addresses []string, release func(), err error) {
	var held []io.Closer
	release = func() {
		for _, socket := range held {
			_ = socket.Close() // it carries no data
		}
		held = nil
	}
	for range n {
		socket, port, err := bind()
		if err != nil {
			release()
			return nil, nil, fmt.Errorf("reserving a port: %w", err)
		}
		held = append(held, socket)
		addresses = append(addresses, net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	}
	if !shared {
		release()
	}
	return addresses, release, nil
}
