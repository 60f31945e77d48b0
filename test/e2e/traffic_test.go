//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// A sender publishes each body, and takes the next only after the broker has confirmed it.
type sender func(ctx context.Context, nc net.Conn, bodies iter.Seq[[]byte]) error

// A receiver passes each body to got before it acknowledges the message.
type receiver func(ctx context.Context, nc net.Conn, got func([]byte)) error

// traffic runs clients that go on at the next node whenever their connection ends. Only the test's
// goroutine calls its methods.
type traffic struct {
	t         *testing.T
	addresses map[string][]string // of all nodes, by the section of the listener
	started   int                 // spreads the clients over the nodes

	mu        sync.Mutex
	confirmed map[string][]string        // labels, by sender
	received  map[string]map[string]bool // labels, by receiver
	failures  map[string]error           // the last one of each client
}

func newTraffic(t *testing.T) *traffic {
	tr := &traffic{t: t, addresses: map[string][]string{}, confirmed: map[string][]string{},
		received: map[string]map[string]bool{}, failures: map[string]error{}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the last error of each client: %v", tr.failures)
		}
	})
	return tr
}

// keep runs a client until stop is called or the test ends.
func (tr *traffic) keep(name, listener string, run func(context.Context, net.Conn) error) (stop func()) {
	ctx, cancel := context.WithCancel(tr.t.Context())
	tr.started++
	addresses, i := tr.addresses[listener], tr.started
	var client sync.WaitGroup
	client.Go(func() {
		for ; ctx.Err() == nil; i++ {
			nc, err := net.Dial("tcp", addresses[i%len(addresses)])
			if err == nil {
				attempt, end := context.WithCancel(ctx)
				context.AfterFunc(attempt, func() { _ = nc.Close() })
				err = run(attempt, nc)
				end()
			}
			tr.mu.Lock()
			if ctx.Err() == nil {
				tr.failures[name] = err
			}
			tr.mu.Unlock()
			pauseFor(ctx, 200*time.Millisecond)
		}
	})
	stop = func() { cancel(); client.Wait() }
	tr.t.Cleanup(stop)
	return stop
}

// bodyWith returns the whole body for a label. One in ten is large enough for queues to share it.
func bodyWith(label string) string {
	if strings.HasSuffix(label, "0") {
		return strings.Repeat(label+" ", 2000)
	}
	return label
}

func (tr *traffic) send(name, listener string, publish sender) (stop func()) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	n := 0
	tr.confirmed[name] = nil
	return tr.keep("sender "+name, listener, func(ctx context.Context, nc net.Conn) error {
		return publish(ctx, nc, func(yield func([]byte) bool) {
			for ; ctx.Err() == nil; pauseFor(ctx, size(100*time.Millisecond, time.Millisecond)) {
				n++
				label := fmt.Sprint(name, "-", n)
				if !yield([]byte(bodyWith(label))) {
					return
				}
				tr.mu.Lock()
				tr.confirmed[name] = append(tr.confirmed[name], label)
				tr.mu.Unlock()
			}
		})
	})
}

func (tr *traffic) receive(name, listener string, consume receiver) (stop func()) {
	return tr.keep("receiver "+name, listener, func(ctx context.Context, nc net.Conn) error {
		return consume(ctx, nc, func(body []byte) {
			label, _, _ := strings.Cut(string(body), " ")
			if string(body) != bodyWith(label) {
				tr.t.Errorf("%s has got a damaged body of %d bytes: %.60q", name, len(body), body)
			}
			tr.mu.Lock()
			defer tr.mu.Unlock()
			if tr.received[name] == nil {
				tr.received[name] = map[string]bool{}
			}
			tr.received[name][label] = true
		})
	})
}

// sent returns the labels that are confirmed so far, by sender.
func (tr *traffic) sent() map[string][]string {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return maps.Clone(tr.confirmed)
}

// awaitProgress waits until each sender has had further messages confirmed.
func (tr *traffic) awaitProgress(when string) {
	tr.t.Helper()
	for name, before := range tr.sent() {
		testwait.Within(tr.t, 3*patience, name+" publishes "+when, func() bool { return len(tr.sent()[name]) >= len(before)+10 })
	}
}

// awaitArrival waits until a receiver has all that was confirmed to the senders so far.
func (tr *traffic) awaitArrival(when, name string, senders ...string) {
	tr.t.Helper()
	var missing []string
	for _, from := range senders {
		missing = append(missing, tr.sent()[from]...)
	}
	defer func() {
		if len(missing) > 0 {
			tr.t.Logf("%s lacks %d messages, such as %v", name, len(missing), missing[:min(20, len(missing))])
		}
	}()
	testwait.Within(tr.t, 3*patience, name+" has all confirmed messages "+when, func() bool {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		missing = slices.DeleteFunc(missing, func(label string) bool { return tr.received[name][label] })
		return len(missing) == 0
	})
}
