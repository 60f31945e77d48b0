package contract

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestWeaknesses(t *testing.T) {
	for _, c := range []struct {
		tally Tally
		weak  int
	}{
		{Tally{"lost": {Cases: 100, Excused: 49}, QuorumAcks: {Cases: 100, Excused: 9}}, 0},
		{Tally{"order": {Cases: 100, Excused: 0}}, 1},
		{Tally{"lost": {Cases: 100, Excused: 51}}, 1},
		{Tally{"lost": {Cases: 1, Excused: 0}, "order": {Cases: 1, Excused: 1}}, 1},
		{Tally{"lost": {Cases: 1, Excused: 0}, QuorumAcks: {Cases: 100, Excused: 11}}, 1},
	} {
		if got := slices.Repeat(Series{c.tally}, 20).Weaknesses([]string{"lost"}); len(got) != c.weak {
			t.Errorf("got %q, want %d weaknesses in\n%v", got, c.weak, c.tally)
		}
	}
}

func TestStandbyWeaknesses(t *testing.T) {
	for _, c := range []struct {
		tally Tally
		weak  int
	}{
		{Tally{"lost": {Cases: 100, Excused: 15}, Switched: {Cases: 1, Excused: 0}}, 0},
		{Tally{"lost": {Cases: 100, Excused: 16}, "rescued": {Cases: 100, Excused: 16}, Switched: {Cases: 1, Excused: 0}}, 2},
		{Tally{"lost": {Cases: 1, Excused: 0}, Switched: {Cases: 1000, Excused: 1}}, 1},
		{Tally{SwitchedAmidFaults: {Cases: 1, Excused: 0}}, 2},
	} {
		if got := slices.Repeat(Series{c.tally}, 20).StandbyWeaknesses([]string{"lost"}); len(got) != c.weak {
			t.Errorf("got %q, want %d weaknesses in\n%v", got, c.weak, c.tally)
		}
	}
}

// lumpySeries returns 100 runs that excuse that share of their acknowledgements in the long run. A third
// has no excuse, and a fifth has a backlog.
func lumpySeries(rng *rand.Rand, share float64) (s Series) {
	for range 100 {
		cases := either(rng.IntN(5) == 0, 200, 1000)
		excused := either(rng.IntN(3) == 0, 3*share*rng.Float64(), 0)
		s = append(s, Tally{QuorumAcks: {Cases: cases, Excused: int(excused*float64(cases) + 0.5)}})
	}
	return s
}

func TestChanceBreaksNoBound(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		if weak := lumpySeries(rng, 0.1).Weaknesses(nil); weak != nil {
			t.Fatalf("a rule that stands at its bound fails: %q", weak)
		}
	}
	if s := lumpySeries(rng, 0.33); s.Weaknesses(nil) == nil {
		t.Errorf("a rule passes far above its bound:\n%v", s.Sum())
	}
	s := append(lumpySeries(rng, 0.1), Tally{QuorumAcks: {Cases: 1e6, Excused: 1e6}})
	if weak := s.Weaknesses(nil); weak != nil {
		t.Errorf("one run decides a series: %q", weak)
	}
}
