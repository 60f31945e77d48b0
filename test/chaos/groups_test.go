package chaos

import (
	"strings"
	"testing"
	"time"
)

func TestCheckGroups(t *testing.T) {
	t.Parallel()
	const s = int64(time.Second)
	got := func(client, message string, from, to int64, how Settled) Op {
		return Op{Kind: Deliver, Name: "q", Client: client, Message: message, Redelivered: true, Settled: how,
			Start: from * s, Worked: to * s, End: to * s, Outcome: OK}
	}
	kill := Op{Kind: FaultDone, Fault: &Fault{Kind: Kill}, Start: 2 * s, End: 3 * s}
	for name, c := range map[string]struct {
		ops  []Op
		want string
	}{
		"in turn":            {[]Op{got("a", "p/1", 1, 2, Requeued), got("b", "p/1", 3, 4, Acked), got("a", "p/2", 5, 6, Acked)}, ""},
		"two consumers":      {[]Op{got("a", "p/1", 1, 4, Acked), got("b", "p/2", 3, 5, Acked)}, "shared"},
		"overtaken":          {[]Op{got("a", "p/1", 1, 2, Requeued), got("b", "p/2", 3, 4, Acked), got("a", "p/1", 5, 6, Acked)}, "order"},
		"taken back":         {[]Op{kill, got("a", "p/1", 1, 9, Dropped), got("b", "p/1", 3, 4, Acked), got("b", "p/2", 5, 6, Acked)}, ""},
		"holder forgotten":   {[]Op{kill, got("a", "p/1", 1, 9, Acked), got("b", "p/2", 3, 4, Acked)}, "shared"},
		"back after a crash": {[]Op{kill, got("a", "p/1", 0, 1, Acked), got("a", "p/2", 1, 2, Acked), got("b", "p/1", 3, 4, Acked)}, "order"},
	} {
		ops := []Op{{Kind: DeclareQueue, Name: "q", Traits: &Traits{Grouped: true}, Outcome: OK}}
		for _, id := range []string{"p/1", "p/2"} {
			ops = append(ops, Op{Kind: Publish, Name: "q", Client: "p", Message: id, Group: "g", Outcome: OK})
		}
		var rules []string
		for _, v := range Check(append(ops, c.ops...), 3).Violations {
			rules = append(rules, v.Rule)
		}
		if strings.Join(rules, " ") != c.want {
			t.Errorf("%s: broken rules %v, want %q", name, rules, c.want)
		}
	}
}
