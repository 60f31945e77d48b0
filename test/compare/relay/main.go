//go:build linux

// Command relay copies TCP connections to another address and does nothing else. Its CPU time is
// what a machine charges for passing a client's writes on. It waits for PAUSE after each read, so
// that several writes share the next one. It runs until it is killed.
//
//	relay LISTEN TARGET PAUSE
package main

import (
	"log"
	"net"
	"os"
	"time"

	"github.com/brokerd/brokerd/internal/socket"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: relay LISTEN TARGET PAUSE")
	}
	pause := must(time.ParseDuration(os.Args[3]))
	for l := must(net.Listen("tcp", os.Args[1])); ; {
		client, target := must(l.Accept()), must(net.Dial("tcp", os.Args[2]))
		go pass(target, client, pause)
		go pass(client, target, pause)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// pass makes the same system calls as the broker, which cost less than those of io.Copy.
func pass(to, from net.Conn, pause time.Duration) {
	defer to.Close()
	in, out := socket.New(from), socket.New(to)
	for b := make([]byte, 64<<10); ; time.Sleep(pause) {
		n, err := in.Read(b)
		if err != nil {
			return
		}
		sent, err := out.TryWrite(b[:n])
		if err == nil && sent < n {
			_, err = to.Write(b[sent:n])
		}
		if err != nil {
			return
		}
	}
}
