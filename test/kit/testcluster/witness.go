package testcluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/internal/invariant"
)

// promises are those of all runs of a node; see invariant.LevelPromise.
type promises struct {
	mu      sync.Mutex
	byGroup map[string]map[string]uint64
	broken  []string
}

// Forgotten describes the terms, votes and log entries that the node had stored and later lacked,
// without knowing that it had lost data.
func (n *Node) Forgotten() []string {
	n.promises.mu.Lock()
	defer n.promises.mu.Unlock()
	return slices.Clone(n.promises.broken)
}

func (p *promises) note(step invariant.Step, group, name string, n uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byGroup == nil {
		p.byGroup = map[string]map[string]uint64{}
	}
	if p.byGroup[group] == nil || step == invariant.Released {
		p.byGroup[group] = map[string]uint64{}
	}
	switch before := p.byGroup[group][name]; {
	case step == invariant.Promised:
		p.byGroup[group][name] = max(before, n)
	case n < before:
		p.broken = append(p.broken, fmt.Sprintf("%s of group %s fell from %d to %d", name, group, before, n))
	}
}

// witness takes the promises out of the log of a process.
type witness struct {
	slog.Handler
	p     *process
	group string
}

func (w witness) Enabled(ctx context.Context, l slog.Level) bool {
	return l == invariant.LevelPromise || w.Handler.Enabled(ctx, l)
}

func (w witness) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		if a.Key == "group" {
			w.group = a.Value.String()
		}
	}
	w.Handler = w.Handler.WithAttrs(attrs)
	return w
}

func (w witness) Handle(ctx context.Context, r slog.Record) error {
	if r.Level != invariant.LevelPromise {
		return w.Handler.Handle(ctx, r)
	}
	if w.p.terminate == nil && invariant.Step(r.Message) == invariant.Remembered {
		return nil // an offline program may run one copy of the data after the other
	}
	for a := range r.Attrs {
		if w.p.alive() {
			w.p.n.promises.note(invariant.Step(r.Message), w.group, a.Key, a.Value.Uint64())
		}
	}
	return nil
}
