package memnet

import (
	"context"
	"net"
	"regexp"
	"runtime"
	"sync"
)

// networks has the Network of each bubble.
var networks sync.Map

var inBubble = regexp.MustCompile(`^goroutine .* synctest bubble (\d+)`)

// Bubble returns the number of the caller's synctest bubble, or "" if it runs on real time.
func Bubble() string {
	header := make([]byte, 200)
	if m := inBubble.FindSubmatch(header[:runtime.Stack(header, false)]); m != nil {
		return string(m[1])
	}
	return ""
}

// Install gives the caller's bubble a network, until remove is called.
func Install() (remove func()) {
	bubble := Bubble()
	networks.Store(bubble, New())
	return func() { networks.Delete(bubble) }
}

// Current returns the network of the caller's bubble, or nil on real time.
func Current() *Network {
	bubble := Bubble()
	if bubble == "" {
		return nil
	}
	n, ok := networks.Load(bubble)
	if !ok {
		panic("memnet: this bubble has no network; use testcluster.Run")
	}
	return n.(*Network)
}

// DialContext connects as a client of the Current network, or on real time through the operating
// system. A test's client that dials with it works on both kinds of time.
func DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if n := Current(); n != nil {
		return n.Clients.Dial(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

// Dial is DialContext in place of net.Dial.
func Dial(network, address string) (net.Conn, error) {
	return DialContext(context.Background(), network, address)
}

// Listen opens a listener that Dial and all nodes can reach, at a free address of loopback.
func Listen() (net.Listener, error) {
	if n := Current(); n != nil {
		return n.Process(n.NewHost()).Listen(":0")
	}
	return net.Listen("tcp", "127.0.0.1:0")
}
