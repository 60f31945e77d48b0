package chaos

import (
	"cmp"
	"slices"
	"strings"
	"testing"
)

func TestCheckStreams(t *testing.T) {
	t.Parallel()
	// Each of the messages a, b and c is confirmed before the next is written. u is not confirmed.
	// A read is a message and its offset, with * after a stored offset.
	for name, c := range map[string]struct {
		maxBytes           int
		during, last, want string
	}{
		"clean":                  {during: "a0 b1 a0* b1"},
		"unconfirmed and stored": {last: "a0 b1 u2 c3"},
		"lost":                   {last: "a0 c1", want: "lost"},
		"read and then lost":     {during: "a0 b1 c2 u3", want: "lost"},
		"offset reused":          {during: "a0 b1 c2 u3", last: "a0 b1 c2 c3", want: "lost changed"},
		"stored twice":           {last: "a0 b1 b2 c3", want: "repeat"},
		"never written":          {last: "a0 b1 c2 x3", want: "foreign"},
		"out of order":           {last: "b0 a1 c2", want: "order"},
		"gap":                    {during: "a0 c2", want: "gap"},
		"stored offset ahead":    {during: "a0 c2*", want: "gap"},
		"repeat":                 {during: "a0 b1 b1", want: "gap"},
		"start lost":             {during: "a0", last: "b1 c2", want: "lost gap"},
		"trimmed":                {maxBytes: 1, during: "a0 c2", last: "c2"},
		"gap after the trim":     {maxBytes: 1, during: "a0 c2", last: "b1 c2", want: "gap"},
		"trimmed and lost":       {maxBytes: 1, last: "c1", want: "lost"},
	} {
		ops := []Op{
			{Kind: DeclareQueue, Name: "s", Traits: &Traits{Stream: true, MaxBytes: c.maxBytes}, Outcome: OK},
			{Kind: Append, Name: "s", Message: "u/1", Outcome: Unknown},
		}
		for i, m := range []string{"a/1", "b/1", "c/1"} {
			ops = append(ops, Op{Kind: Append, Name: "s", Message: m, Start: int64(i), End: int64(i), Outcome: OK})
		}
		read := func(client, reads string) {
			for r := range strings.FieldsSeq(reads) {
				ops = append(ops, Op{Client: client, Kind: Read, Name: "s", Message: r[:1] + "/1", Offset: uint64(r[1] - '0'),
					Redelivered: len(r) > 2, Outcome: OK})
			}
		}
		read("reader", c.during)
		read(lastReader, cmp.Or(c.last, "a0 b1 c2"))
		var rules []string
		for _, v := range Check(ops, 3).Violations {
			rules = append(rules, v.Rule)
		}
		if !slices.Equal(rules, strings.Fields(c.want)) {
			t.Errorf("%s: broken rules %v, want %q", name, rules, c.want)
		}
	}
}
