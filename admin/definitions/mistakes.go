package definitions

import (
	"context"

	"github.com/brokerd/brokerd/cluster/meta"
)

// refused is a definition with a mistake.
type refused struct {
	kind        Kind
	vhost, name string // as far as it says them
}

// id is that of the definition.
func (r refused) id() string {
	if r.kind == Exchanges || r.kind == Queues {
		return join(r.vhost, r.name)
	}
	return r.name
}

// AllMistakes returns what [Parse] has found to be wrong with a file together with what [Diff] would say about the rest of it, so that all can be
// mended at once. err is that of Parse. The definitions of one vhost are those of vhost.
func AllMistakes(ctx context.Context, s *meta.State, data []byte, file, vhost string, err error) error {
	d, broken := ParseValid(ctx, data, file)
	if broken != nil {
		return err
	}
	if vhost != "" {
		if d, broken = d.In(vhost); broken != nil {
			return err
		}
	}
	return allMistakes(s, d)
}

// allMistakes returns what was left out of definitions, and what of the rest does not fit to a state.
func allMistakes(s *meta.State, d *Definitions) error {
	var wrong problems
	for _, p := range d.Skipped {
		wrong.add(p)
	}
	if !d.detached {
		for _, p := range check(s, d, false).wrong.all() {
			wrong.add(p)
		}
	}
	return wrong.err()
}

// textOf returns a member of an object, empty if it is no text.
func textOf(v *value, name string) string {
	if m := v.get(name); m != nil && m.kind == text {
		return m.text
	}
	return ""
}
