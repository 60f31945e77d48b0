package testawkward

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestNamesDifferAndKeepTheRules(t *testing.T) {
	rules := []Rule{NotEmpty, UTF8, NoControls, Without("/*")}
	allowed := All(rules...)
	for _, name := range allowed {
		if name == "" || len(name) > maxName || strings.ContainsAny(name, "/*\x00\n") || name == "\xff" {
			t.Errorf("the rules allow %q", name)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, len(allowed)).Draw(t, "n")
		names := Rapid(t).Names(n, rules...)
		others := slices.DeleteFunc(slices.Clone(allowed), func(name string) bool { return slices.Contains(names, name) })
		if len(names) != n || len(others) != len(allowed)-n {
			t.Fatalf("got %q, want %d different names of %q", names, n, allowed)
		}
	})
}

func TestTwoNamesAreOfOneFamily(t *testing.T) {
	s := New(testwait.Rand(t))
	for range 100 {
		names := s.Names(2)
		hasBoth := func(family []string) bool {
			return slices.Contains(family, names[0]) && slices.Contains(family, names[1])
		}
		if !slices.ContainsFunc(families, hasBoth) {
			t.Fatalf("%q are of different families", names)
		}
	}
}

func TestRapidDrawsEvenly(t *testing.T) {
	const n, each = 20, 200
	var counts [n]int
	for seed := range n * each {
		counts[evenly(n).Example(seed)]++
	}
	if slices.Min(counts[:]) < each*2/3 {
		t.Errorf("the numbers were drawn %v times, want about %d each", counts, each)
	}
}

func TestSizesSurroundEachLimit(t *testing.T) {
	want := []int{7, 8, 9, 15, 16, 17, 99, 100, 101, 199, 200, 201}
	s := New(testwait.Rand(t))
	var got []int
	for range 2000 {
		got = append(got, s.SizeOr(7, 8, 100))
	}
	slices.Sort(got)
	if got = slices.Compact(got); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRestartsComeInStretches(t *testing.T) {
	restart := New(testwait.Rand(t)).Restarts()
	var steps strings.Builder
	for range 2000 {
		steps.WriteString(map[bool]string{false: ".", true: "r"}[restart()])
	}
	for _, want := range []string{"rrrrrr", "..r..", strings.Repeat(".", 18)} {
		if !strings.Contains(steps.String(), want) {
			t.Errorf("%s is missing in %s", want, &steps)
		}
	}
}
