package policy

import (
	"iter"
	"slices"
	"strings"
)

// table finds the policies that match a name. Nearly every pattern contains a literal that a
// matching name must contain too. Policies are indexed by it, so that few patterns need to be
// evaluated.
type table struct {
	list     []*compiled // by priority, then by name
	byPrefix lookup
	byPart   lookup
}

// lookup indexes policies by a literal.
type lookup struct {
	policies map[string][]*compiled
	lengths  []int // distinct lengths of the literals, ascending
}

func (l *lookup) add(s string, p *compiled) {
	if l.policies == nil {
		l.policies = make(map[string][]*compiled)
	}
	l.policies[s] = append(l.policies[s], p)
}

func (l *lookup) index() {
	for s := range l.policies {
		if i, ok := slices.BinarySearch(l.lengths, len(s)); !ok {
			l.lengths = slices.Insert(l.lengths, i, len(s))
		}
	}
}

// at yields the policies whose string stands at the start of text.
func (l *lookup) at(text string, yield func(*compiled) bool) bool {
	for _, n := range l.lengths {
		if n > len(text) {
			break
		}
		for _, p := range l.policies[text[:n]] {
			if !yield(p) {
				return false
			}
		}
	}
	return true
}

func (t *table) index() {
	slices.SortFunc(t.list, (*compiled).before)
	// Index each policy by its rarest literal.
	shared := make(map[string]int)
	for _, p := range t.list {
		shared[p.pattern.prefix]++
		for _, part := range p.pattern.parts {
			for _, s := range part {
				shared[s]++
			}
		}
	}
	for _, p := range t.list {
		least, best := shared[p.pattern.prefix], []string(nil)
		for _, part := range p.pattern.parts {
			n := 0
			for _, s := range part {
				n += shared[s]
			}
			if n < least {
				least, best = n, part
			}
		}
		if best == nil {
			t.byPrefix.add(p.pattern.prefix, p)
			continue
		}
		for _, s := range best {
			t.byPart.add(s, p)
		}
	}
	t.byPrefix.index()
	t.byPart.index()
}

// candidates yields the policies whose strings are in a name, some perhaps several times. No other
// can match it.
func (t *table) candidates(name string) iter.Seq[*compiled] {
	return func(yield func(*compiled) bool) {
		more := t.byPrefix.at(name, yield)
		for i := 0; more && i < len(name) && len(t.byPart.lengths) > 0; i++ {
			more = t.byPart.at(name[i:], yield)
		}
	}
}

// match appends the policies that match a name and are meant for things of kind on, in their order.
func (t *table) match(found []*compiled, on target, name string) []*compiled {
	for p := range t.candidates(name) {
		if p.targets&on != 0 && p.pattern.match(name) {
			found = append(found, p)
		}
	}
	slices.SortFunc(found, (*compiled).before)
	return slices.Compact(found)
}

// Matches reports whether any policy's pattern matches name, ignoring apply-to.
func (s *Set) Matches(name string) bool {
	var found [8]*compiled
	return s != nil && (len(s.users.match(found[:0], all, name)) > 0 || len(s.operators.match(found[:0], all, name)) > 0)
}

// MergingMatters reports whether merging could change the settings for any name: whether two
// policies of one kind can match the same name, and the second adds something. It can return false
// positives.
func (s *Set) MergingMatters() bool {
	return s != nil && (s.users.overlaps() || s.operators.overlaps())
}

// maxPairs bounds how many pairs of policies are compared.
const maxPairs = 1 << 20

func (t *table) overlaps() bool {
	sorted := slices.SortedFunc(slices.Values(t.list), func(a, b *compiled) int { return strings.Compare(a.pattern.prefix, b.pattern.prefix) })
	pairs := 0
	for i, p := range sorted {
		// A later policy can overlap with p only if its prefix extends p's.
		for _, q := range sorted[i+1:] {
			if !strings.HasPrefix(q.pattern.prefix, p.pattern.prefix) {
				break
			}
			if pairs++; pairs > maxPairs || p.targets&q.targets != 0 && p.pattern.meets(&q.pattern) && p.adds(q) {
				return true
			}
		}
	}
	return false
}

// adds reports whether merging p and q is more than taking the first of them.
func (p *compiled) adds(q *compiled) bool {
	if p.before(q) > 0 {
		p, q = q, p
	}
	return q.keys&^p.keys != 0 || p.foreign != q.foreign
}
