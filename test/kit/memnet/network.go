// Package memnet is a TCP network in memory, for tests on fake time (testing/synctest). It has
// latency, bounded buffers and deadlines. A test can cut or slow the route between two hosts, and
// end all sockets of a process. Everything is safe for concurrent use.
package memnet

import (
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// Network connects hosts, which are known by their IP addresses.
type Network struct {
	// Clients is a process on a host of its own.
	Clients *Process

	mu           sync.Mutex // guards the network and all its processes, listeners and connections
	listeners    map[string]*listener
	conns        map[*conn]struct{} // the ends that are open
	routes       map[[2]netip.Addr]*route
	timeouts     map[uint16]time.Duration // by port
	walled       map[string]bool          // by address
	hosts, ports int                      // how many were assigned
}

// route is the way between two hosts, in both directions.
type route struct {
	delay  time.Duration
	healed chan struct{} // nil unless the route is cut
	loss   *loss         // nil unless it loses large packets
	bytes  int           // written so far
}

// New returns a network without faults.
func New() *Network {
	n := &Network{walled: map[string]bool{}, listeners: map[string]*listener{}, conns: map[*conn]struct{}{},
		routes: map[[2]netip.Addr]*route{}, timeouts: map[uint16]time.Duration{}}
	n.Clients = n.Process(netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	return n
}

// NewHost returns an unused address. It is one of loopback, which admits the user guest.
func (n *Network) NewHost() netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts++
	return netip.AddrFrom4([4]byte{127, byte(n.hosts >> 8), 9, byte(n.hosts)})
}

func (n *Network) route(a, b netip.Addr) *route {
	if b.Less(a) {
		a, b = b, a
	}
	key := [2]netip.Addr{a, b}
	if n.routes[key] == nil {
		n.routes[key] = new(route)
	}
	return n.routes[key]
}

func (n *Network) nextPort() uint16 {
	n.ports++
	return uint16(10000 + n.ports%50000)
}

// KeepAlive makes connections to a port fail at both ends once their route has been cut for the
// timeout, as TCP keepalives do. Other connections outlast any cut.
func (n *Network) KeepAlive(port uint16, timeout time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.timeouts[port] = timeout
}

// Cut holds back everything between two hosts until Heal. Neither is told.
func (n *Network) Cut(a, b netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.route(a, b)
	if r.healed != nil {
		return
	}
	cut := make(chan struct{})
	r.healed = cut
	for c := range n.conns {
		if c.route == r && c.timeout > 0 {
			time.AfterFunc(c.timeout, func() {
				n.mu.Lock()
				defer n.mu.Unlock()
				if r.healed == cut {
					c.out.drop()
					c.end(syscall.ETIMEDOUT, syscall.ECONNRESET)
				}
			})
		}
	}
}

// Carried returns the bytes that two hosts have written to each other.
func (n *Network) Carried(a, b netip.Addr) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.route(a, b).bytes
}

// Slow adds a delay to each direction between two hosts, until Heal.
func (n *Network) Slow(a, b netip.Addr, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.route(a, b).delay = delay
}

// Reset breaks the connections between two hosts, and loses what is in flight.
func (n *Network) Reset(a, b netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.route == n.route(a, b) {
			c.end(syscall.ECONNRESET, syscall.ECONNRESET)
		}
	}
}

// Firewall resets the connections to a listener's address, and refuses new ones until Heal.
func (n *Network) Firewall(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.walled[address] = true
	for c := range n.conns {
		if c.local.String() == address {
			c.end(syscall.ECONNRESET, syscall.ECONNRESET)
		}
	}
}

// Heal ends every Cut, Slow, LoseLarge and Firewall.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.walled)
	for _, r := range n.routes {
		r.heal()
	}
	for c := range n.conns {
		c.wake()
	}
}

// HealRoute ends a Cut, a Slow and a LoseLarge between two hosts.
func (n *Network) HealRoute(a, b netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.route(a, b)
	r.heal()
	for c := range n.conns {
		if c.route == r {
			c.wake()
		}
	}
}

func (r *route) heal() {
	if r.healed != nil {
		close(r.healed)
	}
	if r.loss != nil {
		r.loss.over = true
	}
	*r = route{}
}
