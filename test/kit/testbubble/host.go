package testbubble

import (
	"math"
	"net"

	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testdir"
)

// NewMachine returns a new host of the bubble's network, with a healthy disk.
func NewMachine() machine.Machine {
	m, network := testdir.Machine, memnet.Current()
	m.Simulator = host{network.Process(network.NewHost())}
	return m
}

// host implements machine.Simulator.
type host struct{ *memnet.Process }

func (h host) Listen(_, address string) (net.Listener, error) { return h.Process.Listen(address) }

func (host) AwaitDisk()       {}
func (host) FreeBytes() int64 { return math.MaxInt64 }
func (host) Memory() int64    { return 0 }
