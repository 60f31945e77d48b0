package simulation

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/test/contract"
)

// witness sees messages enter and leave the queues. A client cannot always tell the second copy that a
// link has sent from the return of an acknowledged message, or a purged message from a lost one. It
// implements machine.Witness.
type witness struct {
	start  time.Time
	mu     sync.Mutex
	byName map[string]*testimony
}

// A testimony is about all queues of one name, on both sites.
type testimony struct {
	copies  map[string]int
	ids     map[uint64][]string // by offset, which another leader or queue may give again
	exits   map[string]contract.Exit
	entries []time.Time
	starts  []time.Duration // of its engines
}

// of needs the lock.
func (w *witness) of(name string) *testimony {
	if w.byName == nil {
		w.byName = map[string]*testimony{}
	}
	if w.byName[name] == nil {
		w.byName[name] = &testimony{copies: map[string]int{}, ids: map[uint64][]string{}, exits: map[string]contract.Exit{}}
	}
	return w.byName[name]
}

func (w *witness) about(name string, f func(*testimony)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(w.of(name))
}

func (w *witness) Enqueued(vhost, queue string, offset uint64, body []byte, copied bool) {
	id := label(body)
	w.about(vhost+"/"+queue, func(t *testimony) {
		if !slices.Contains(t.ids[offset], id) {
			t.ids[offset] = append(t.ids[offset], id)
		}
		if !copied {
			t.copies[id]++
			e := t.exits[id]
			e.Entered = append(e.Entered, time.Since(w.start))
			t.exits[id] = e
			t.entries = append(t.entries, time.Now())
		}
	})
}

func (w *witness) Consumed(vhost, queue string, first, last uint64) {
	w.left(vhost+"/"+queue, first, last, func(e *contract.Exit) { e.Consumed = append(e.Consumed, time.Since(w.start)) })
}

func (w *witness) Dropped(vhost, queue string, first, last uint64) {
	w.left(vhost+"/"+queue, first, last, func(e *contract.Exit) { e.Dropped = append(e.Dropped, time.Since(w.start)) })
}

func (w *witness) left(name string, first, last uint64, note func(*contract.Exit)) {
	w.about(name, func(t *testimony) {
		for offset := first; offset <= last; offset++ {
			for _, id := range t.ids[offset] {
				e := t.exits[id]
				note(&e)
				t.exits[id] = e
			}
		}
	})
}

func (w *witness) Started(vhost, queue string) {
	w.about(vhost+"/"+queue, func(t *testimony) { t.starts = append(t.starts, time.Since(w.start)) })
}

// String lists when the engines have started, and when each message has entered and left them.
func (w *witness) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var b strings.Builder
	for _, name := range sorted(w.byName) {
		t := w.byName[name]
		fmt.Fprintf(&b, "%s started %v\n", name, t.starts)
		for _, id := range sorted(t.exits) {
			fmt.Fprintf(&b, "%s %q %+v\n", name, id, t.exits[id])
		}
	}
	return b.String()
}

// takeovers returns when the engines of a queue have started, without the first.
func (w *world) takeovers(queue string) (list []time.Duration) {
	w.witness.about(queue, func(t *testimony) { list = slices.Clone(t.starts[min(1, len(t.starts)):]) })
	return list
}

// noteWitnessed adds what the witness has seen so far to the history. It takes the lock.
func (w *world) noteWitnessed() {
	w.Lock()
	defer w.Unlock()
	for _, q := range w.Queues {
		vhost, _, _ := strings.Cut(q.Name, "/")
		q.Takeovers, q.DelayTakeovers = w.takeovers(q.Name), w.takeovers(vhost+"/amq.delayed."+entryExchange)
		w.witness.about(q.Name, func(t *testimony) {
			if len(t.starts) > 0 { // streams and clean sessions have no such engine
				q.Copies, q.Exits = maps.Clone(t.copies), maps.Clone(t.exits)
			}
		})
	}
}
