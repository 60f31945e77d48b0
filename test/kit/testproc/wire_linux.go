package testproc

import (
	"bytes"
	"net"
	"sync"
	"time"
)

// wire carries the connections between two nodes. Disturbing or mending it waits for none of them.
type wire struct {
	mu    sync.Mutex
	fault fault
	open  map[net.Conn]struct{}
}

// fault is how a wire is disturbed. It is replaced as a whole.
type fault struct {
	cut, hangs bool
	delay      time.Duration
	rate       int           // KB/s of each connection and direction, 0 for no bound
	over       chan struct{} // closed when another one takes its place
}

func newWire() *wire {
	return &wire{fault: fault{over: make(chan struct{})}, open: map[net.Conn]struct{}{}}
}

func (w *wire) present() fault {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fault
}

// change edits the fault. Connections end when the wire is cut, and when it stops to hang: they
// have lost something.
func (w *wire) change(edit func(*fault)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	was := w.fault
	edit(&w.fault)
	if w.fault.cut || was.hangs && !w.fault.hangs {
		for c := range w.open {
			_ = c.Close() // who reads it sees that
		}
	}
	w.fault.over = make(chan struct{})
	close(was.over)
}

// carry connects a caller with an address, until either ends that or the wire does.
func (w *wire) carry(caller net.Conn, address string) {
	if w.present().cut {
		return
	}
	called, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return
	}
	defer called.Close()
	w.mu.Lock()
	w.open[caller], w.open[called] = struct{}{}, struct{}{}
	cut := w.fault.cut
	w.mu.Unlock()
	if !cut {
		var there sync.WaitGroup
		there.Go(func() { w.pass(called, caller) })
		w.pass(caller, called)
		there.Wait()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.open, caller)
	delete(w.open, called)
}

// parcel is bytes on their way over a wire with a delay.
type parcel struct {
	bytes []byte
	due   time.Time
	over  chan struct{} // of the fault that delays it
}

const (
	// maxParcel and maxParcels bound what is on its way in one direction.
	maxParcel, maxParcels = 32 << 10, 1024
	// narrowStep is for how long a narrow wire carries bytes at a time, in milliseconds.
	narrowStep = 100
)

// pass copies one direction of a connection, and closes both ends when that is over.
func (w *wire) pass(to, from net.Conn) {
	defer from.Close()
	defer to.Close()
	var onWay, delaying sync.WaitGroup
	delayed := make(chan parcel, maxParcels)
	defer delaying.Wait()
	defer close(delayed)
	delaying.Go(func() {
		for p := range delayed {
			sleep(time.Until(p.due), p.over)
			_, _ = to.Write(p.bytes) // the other direction sees the end, too, and closes both
			onWay.Done()
		}
	})
	buffer := make([]byte, maxParcel)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		for rest := buffer[:n]; len(rest) > 0; {
			f, part := w.present(), rest
			if f.rate > 0 {
				part = rest[:min(len(rest), f.rate*narrowStep)]
				sleep(time.Duration(len(part))*time.Millisecond/time.Duration(f.rate), f.over)
			}
			switch rest = rest[len(part):]; {
			case f.hangs:
			case f.delay > 0:
				onWay.Add(1)
				delayed <- parcel{bytes.Clone(part), time.Now().Add(f.delay), f.over}
			default:
				onWay.Wait()
				if _, err := to.Write(part); err != nil {
					return
				}
			}
		}
	}
}

// sleep waits for d, or until over is closed.
func sleep(d time.Duration, over <-chan struct{}) {
	select {
	case <-time.After(d):
	case <-over:
	}
}
