package testproc

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/brokerd/brokerd/test/kit/testnet"
)

// Wires are the connections between the nodes of a cluster, which can be cut, hung and slowed: one
// wire for each pair. A node advertises one address only, so behind that is a switch, which finds
// out which process calls and hands the connection to the wire of the pair.
//
// Nodes count from 0, in the order of Add. What disturbs two nodes does so in both directions.
type Wires struct {
	mu       sync.Mutex
	ends     []end
	wires    map[[2]int]*wire // the lesser node first; a node has one to itself, for it looks for itself in cluster.initial
	switches []net.Listener
	done     sync.WaitGroup
}

// end is a node.
type end struct {
	process *Process
	listen  string
}

// NewWires returns wires without nodes. The caller closes them.
func NewWires() *Wires { return &Wires{wires: make(map[[2]int]*wire)} }

// Add puts wires between a node, whose cluster.listen is given, and all that were added before. It
// returns the address to advertise.
func (w *Wires) Add(p *Process, listen string) (address string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	free, err := testnet.FreeAddresses(1)
	if err != nil {
		return "", err
	}
	l, err := net.Listen("tcp", free[0])
	if err != nil {
		return "", err
	}
	n := len(w.ends)
	w.ends, w.switches = append(w.ends, end{p, listen}), append(w.switches, l)
	for i := range w.ends {
		w.wires[[2]int{i, n}] = newWire()
	}
	w.done.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return // closed
			}
			w.done.Go(func() { w.forward(conn, n) })
		}
	})
	return free[0], nil
}

// forward connects a caller with a node by way of the wire of the pair.
func (w *Wires) forward(conn net.Conn, to int) {
	defer conn.Close()
	w.mu.Lock()
	ends := w.ends
	w.mu.Unlock()
	if from := caller(conn, ends); from >= 0 {
		w.between(from, to).carry(conn, ends[to].listen)
	}
}

func (w *Wires) between(a, b int) *wire {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wires[[2]int{min(a, b), max(a, b)}]
}

// Cut ends all connections between two nodes and refuses new ones.
func (w *Wires) Cut(a, b int) { w.between(a, b).change(func(f *fault) { f.cut = true }) }

// Hang lets nothing through any more, without either side noticing. The connections end when it is
// mended.
func (w *Wires) Hang(a, b int) { w.between(a, b).change(func(f *fault) { f.hangs = true }) }

// Slow delays what goes between two nodes, in each direction.
func (w *Wires) Slow(a, b int, by time.Duration) {
	w.between(a, b).change(func(f *fault) { f.delay = by })
}

// Narrow bounds what each connection between two nodes carries, in each direction, to that many
// KB/s.
func (w *Wires) Narrow(a, b int, rate int) { w.between(a, b).change(func(f *fault) { f.rate = rate }) }

// Mend makes the wire between two nodes whole.
func (w *Wires) Mend(a, b int) { w.between(a, b).change(func(f *fault) { *f = fault{} }) }

// Close ends everything.
func (w *Wires) Close() (err error) {
	w.mu.Lock()
	for _, l := range w.switches {
		err = errors.Join(err, l.Close())
	}
	for _, one := range w.wires {
		one.change(func(f *fault) { f.cut = true })
	}
	w.mu.Unlock()
	w.done.Wait()
	return err
}
