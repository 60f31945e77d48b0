package policy

import (
	"maps"
	"sync"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Live tracks the changing policies of one vhost. It compiles each policy once and rebuilds the Set
// only on demand, so a series of changes takes linear time. It is safe for concurrent use. A nil
// Live has no policies.
type Live struct {
	Rules Rules // set it before use

	mu    sync.Mutex // guards what follows
	merge bool
	known map[policyID]*compiled
	set   *Set // nil if it must be rebuilt

	everMarked, everSetUndo bool
}

// policyID tells the policies of a vhost apart.
type policyID struct {
	name     string
	operator bool
}

func idOf(p *meta.Policy) policyID { return policyID{p.Name, p.Operator} }

// NewLive returns an empty Live. With merge, all matching policies apply, not only the first.
func NewLive(merge bool) *Live { return &Live{merge: merge, known: make(map[policyID]*compiled)} }

// Step is a change of one policy. Before is nil for a new one, After for one that is gone.
type Step struct{ Before, After *meta.Policy }

// Change applies steps. It returns the added and removed policies as a Set, which matches the
// affected names, and the problems of the added ones. Invalid parts of a policy have no effect.
func (l *Live) Change(steps []Step) (changed *Set, problems []error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.set = nil
	changed = &Set{merge: true}
	for _, s := range steps {
		if s.Before != nil {
			if c := l.known[idOf(s.Before)]; c != nil {
				changed.add(c)
				delete(l.known, idOf(s.Before))
			}
		}
		if s.After != nil {
			c, wrong := compile(s.After)
			l.known[idOf(s.After)] = c
			l.everMarked = l.everMarked || s.After.BlocksPublishers() || c.setsDeadLetters()
			l.everSetUndo = l.everSetUndo || c.setsUndo()
			changed.add(c)
			problems = append(problems, wrong...)
		}
	}
	changed.index()
	return changed, problems
}

// Merge sets whether all matching policies apply or only the first, and reports whether that
// changed.
func (l *Live) Merge(all bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.merge == all {
		return false
	}
	l.merge, l.set = all, nil
	return true
}

// Set returns the policies as they are now.
func (l *Live) Set() *Set {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.set == nil {
		l.set = &Set{merge: l.merge, rules: l.Rules}
		for _, c := range l.known {
			l.set.add(c)
		}
		l.set.index()
	}
	return l.set
}

// EverMarked reports whether any policy, present or past, has set what the routing state marks on a
// queue: the overflow mode block-publish, or a dead-letter exchange.
func (l *Live) EverMarked() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.everMarked
}

// EverSetUndo reports whether any policy, present or past, has had KeyUndo.
func (l *Live) EverSetUndo() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.everSetUndo
}

// Clone returns a copy that changes independently of l.
func (l *Live) Clone() *Live {
	l.mu.Lock()
	defer l.mu.Unlock()
	return &Live{Rules: l.Rules, merge: l.merge, known: maps.Clone(l.known), set: l.set,
		everMarked: l.everMarked, everSetUndo: l.everSetUndo}
}
