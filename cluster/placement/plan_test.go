package placement

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func letters(s string) []string { return strings.Split(s, "") }

// zonesOf gives the nodes a, b, c and so on the zones in s.
func zonesOf(s string) Zones {
	z := Zones{}
	for i, zone := range letters(s) {
		z[string(rune('a'+i))] = zone
	}
	return z
}

func TestVoters(t *testing.T) {
	for _, c := range []struct{ zones, current, others, want string }{
		{"", "ab", "cdefg", "abcde"},
		{"112233", "abcde", "f", "abcde"},
		{"1112233", "abcde", "fg", "abdef"},
		{"1112233", "cabdef", "g", "acdef"},
		{"1123", "bacd", "", "bcd"},
		{"11123", "abcde", "", "ade"},
		{"111232", "ade", "bcf", "abdef"},
		{"112", "ab", "c", "abc"},
		{"111111", "bcdef", "a", "bcdef"},
	} {
		got := zonesOf(c.zones).Voters(letters(c.current), letters(c.others), 5)
		if slices.Sort(got); !slices.Equal(got, letters(c.want)) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// carryOut applies a plan to queues, whose ids are their indexes, and checks each step.
func carryOut(t *testing.T, queues []Queue, z Zones, plan []Move) {
	t.Helper()
	for _, m := range plan {
		for _, id := range m.Queues {
			q := &queues[id]
			if !q.Equal(m.Path[0]) {
				t.Fatalf("%+v does not begin at %+v", m, q)
			}
			for _, h := range m.Path[1:] {
				if q.Members != nil && (!slices.Contains(q.Members, h.Leader) || !slices.Contains(h.Members, h.Leader)) ||
					len(slices.Compact(slices.Clone(h.Members))) != len(q.Members) || z.Exposure(h.Members) > z.Exposure(q.Members) ||
					q.KeepMembers && !slices.Equal(h.Members, q.Members) || q.Pinned == q.Leader && h.Leader != q.Leader {
					t.Fatalf("%+v must not go to %v", q, h)
				}
				q.Home = h
			}
		}
	}
}

func TestLeaders(t *testing.T) {
	for _, c := range []struct {
		leaders, nodes, want string
		load                 []int
	}{
		{"", "abc", "", nil},
		{"aaa", "", "aaa", nil},
		{"aaa", "abc", "bca", nil},
		{"aab", "ab", "aab", nil},
		{"aaaa", "ab", "bbaa", nil},
		{"dda", "abc", "bca", nil}, // d is being drained
		{"aabb", "ab", "baab", []int{900, 900}},
		{"aabb", "ab", "aabb", []int{30, 30}},
		{"aabb", "ab", "aabb", []int{9000}},
		{"abbb", "ab", "abbb", []int{3000, 1000, 1000, 1000}},
	} {
		var queues []Queue
		for i, leader := range letters(c.leaders) {
			queues = append(queues, Queue{ID: uint64(i), Type: "classic", Home: Home{Leader: leader}})
		}
		for i, load := range c.load {
			queues[i].Load = load
		}
		carryOut(t, queues, nil, Plan(queues, letters(c.nodes), nil, Even))
		got := ""
		for _, q := range queues {
			got += q.Leader
		}
		if got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestGrowthEndsEven(t *testing.T) {
	for _, c := range []struct{ nodes, zones string }{{"abcd", ""}, {"abcde", ""}, {"abcdefg", ""}, {"abcdef", "112233"}} {
		nodes, z := letters(c.nodes), zonesOf(c.zones)
		for n := 5 * len(nodes); n < testwait.Size(45, 100); n++ {
			var queues []Queue
			for i := range n {
				queues = append(queues, Queue{ID: uint64(i), Type: "quorum", Home: Home{nodes[i%3], nodes[:3]}, Load: 1000 + i*7%50})
			}
			carryOut(t, queues, z, Plan(queues, nodes, z, Even))
			count, groups := tally{}, map[string]bool{}
			for _, q := range queues {
				groups[q.Leader+strings.Join(q.Members, "")] = true
				count.add("leaders", q.Leader, 1)
				for _, m := range q.Members {
					count.add("replicas", m, 1)
				}
			}
			for _, node := range nodes {
				for _, what := range []string{"leaders", "replicas"} {
					if percent := 100 * count.of(what, node) * len(nodes) / count.of(what, ""); percent < 80 || percent > 120 {
						t.Errorf("%d queues on %v: %s has %d%% of its share of %s", n, c, node, percent, what)
					}
				}
			}
			if len(groups) != len(nodes) {
				t.Errorf("%d queues on %v: %d groups", n, c, len(groups))
			}
		}
	}
}

func TestRandomPlansComeToRest(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		nodes, z := letters("abcdefg")[:5+rng.IntN(3)], zonesOf([]string{"", "1122334", "1231231"}[rng.IntN(3)])
		queues := make([]Queue, rng.IntN(25))
		for i := range queues {
			q := Queue{ID: uint64(i), Type: []string{"classic", "quorum", "stream"}[rng.IntN(3)], Home: Home{Leader: nodes[rng.IntN(3)]},
				Load: rng.IntN(2) * rng.IntN(5000), Bytes: rng.Int64N(100), KeepMembers: rng.IntN(8) == 0}
			if q.Type != "classic" {
				q.Members = Zones{}.Extend([]string{q.Leader}, nodes[rng.IntN(2):], []int{1, 3, 3}[rng.IntN(3)])
				slices.Sort(q.Members)
			}
			if rng.IntN(8) == 0 {
				q.Pinned = nodes[rng.IntN(3)]
			}
			queues[i] = q
		}
		carryOut(t, queues, z, Plan(queues, nodes, z, Even))
		if again := Plan(queues, nodes, z, Even); len(again) > 0 {
			t.Errorf("seed %d: a second plan has %+v", seed, again)
		}
		for _, q := range queues {
			if !q.KeepMembers && z.Exposure(q.Members) > 0 || q.Members == nil && q.Pinned != "" && q.Leader != q.Pinned {
				t.Errorf("seed %d: %+v is left in zones %v", seed, q, z)
			}
		}
	}
}
