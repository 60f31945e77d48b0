package membership

import (
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
)

// TestBetterLeader names the nodes a, b, ...; a leads. The links are with whom each node says to
// have them, "-" for one that says nothing, and a "!" before them says that the node is being
// drained.
func TestBetterLeader(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, links, want string }{
		{"all linked", "bc ac ab", ""},
		{"link between a and b cut", "c - ab", "c"},
		{"link between a and b cut, b not noticed it", "c ac ab", "c"},
		{"b is dead", "c - a", ""},
		{"a hears nobody", "- - -", ""},
		{"ring with two links cut", "bd ac bd ac", ""},
		{"only f reaches b, and has no vote", "cdef f adef acef acdf abcde", ""},
		{"a chain with a at its end", "b ac b", "b"},
		{"a misses b and c, d only b and is drained", "de e e !ace abcd", "e"},
		{"the same with e drained", "de e e ace !abcd", "d"},
		{"both drained", "de e e !ace !abcd", "e"},
		{"link between a and b cut, c drained", "c - !ab", "c"},
	} {
		var members []meta.Member
		known, drained := reach{}, ""
		for i, logged := range strings.Fields(c.links) {
			id := string(rune('a' + i))
			members = append(members, meta.Member{ID: id, Voter: i < meta.MaxVoters, Leader: i == 0})
			var drains bool
			if logged, drains = strings.CutPrefix(logged, "!"); drains {
				drained += id
			}
			if logged != "-" {
				known[id] = strings.Split(logged, "")
			}
		}
		if got := known.better("a", members, func(node string) bool { return strings.Contains(drained, node) }); got != c.want {
			t.Errorf("%s: %q should lead, want %q", c.name, got, c.want)
		}
	}
}

// TestLeaderless blames the links of node a only if they do not reach a majority of the voters.
func TestLeaderless(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ voters, links, want string }{
		{"a", "", "disks"},
		{"ab", "", "b cannot"},
		{"ab", "c", "b cannot"},
		{"ab", "b", "disks"},
		{"abc", "c", "disks"},
		{"abc", "", "b and c cannot"},
		{"abcd", "b", "c and d cannot"},
	} {
		members := []meta.Member{{ID: "e"}}
		for id := range strings.SplitSeq(c.voters, "") {
			members = append(members, meta.Member{ID: id, Voter: true})
		}
		if got := leaderless(cutOff(members, "a", strings.Split(c.links, ""))); !strings.Contains(got, c.want) {
			t.Errorf("voters %s, links to %q: %s", c.voters, c.links, got)
		}
	}
}
