//go:build e2e

package e2e

import (
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testproc"
)

// wires are the connections between the nodes of a cluster, in a test that fails if they cannot be
// laid.
type wires struct {
	t       *testing.T
	between *testproc.Wires
	members []*member
}

func newWires(t *testing.T) *wires {
	t.Helper()
	w := &wires{t: t, between: testproc.NewWires()}
	t.Cleanup(func() { w.must(w.between.Close()) })
	return w
}

func (w *wires) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// add puts wires between m and all nodes before it and returns the address at which the others
// reach it.
func (w *wires) add(m *member) string {
	w.t.Helper()
	address, err := w.between.Add(m.proc, m.listen)
	w.must(err)
	w.members = append(w.members, m)
	return address
}

// cut ends all connections between two nodes and refuses new ones.
func (w *wires) cut(a, b *member) { w.between.Cut(a.index, b.index) }

// hang lets nothing through between two nodes any more, without either noticing: what is sent is
// lost.
func (w *wires) hang(a, b *member) { w.between.Hang(a.index, b.index) }

// slow delays everything between two nodes by a time in each direction.
func (w *wires) slow(a, b *member, by time.Duration) { w.between.Slow(a.index, b.index, by) }

// mend makes the wires between two nodes whole.
func (w *wires) mend(a, b *member) { w.between.Mend(a.index, b.index) }

// isolate cuts a node off from all others, reunite takes it back.
func (w *wires) isolate(m *member) {
	w.t.Helper()
	for _, other := range w.members {
		if other != m {
			w.cut(m, other)
		}
	}
}

func (w *wires) reunite(m *member) {
	w.t.Helper()
	for _, other := range w.members {
		if other != m {
			w.mend(m, other)
		}
	}
}
