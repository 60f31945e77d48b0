package definitions

import (
	"context"

	"github.com/brokerd/brokerd/cluster/meta"
)

// refused is a definition with a mistake.
type refused struct {
	kind        Kind
	vhost, name string // empty if missing
}

func (r refused) id() string {
	if r.kind == Exchanges || r.kind == Queues {
		return join(r.vhost, r.name)
	}
	return r.name
}

// AllMistakes extends err, which is from [ParseFiles], with the problems that [Diff] finds in the
// rest of the files, so that all can be fixed at once. vhost is the target of single-vhost files.
func AllMistakes(ctx context.Context, s *meta.State, files []File, vhost string, err error) error {
	d, broken := ParseFiles(ctx, files, true)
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

// allMistakes returns d.Skipped and the problems of the remaining definitions.
func allMistakes(s *meta.State, d *Definitions) error {
	var wrong problems
	wrong.add(d.Skipped...)
	if !d.detached {
		wrong.add(check(s, d, false).wrong.all()...)
	}
	return wrong.err()
}

// textOf returns a string member of an object, or "".
func textOf(v *value, name string) string {
	if m := v.get(name); m != nil && m.kind == text {
		return m.text
	}
	return ""
}
