package contract

import "testing"

func TestWeaknesses(t *testing.T) {
	for _, c := range []struct {
		tally Tally
		weak  int
	}{
		{Tally{"lost": {100, 49}, QuorumAcks: {100, 9}}, 0},
		{Tally{"order": {100, 0}}, 1},
		{Tally{"lost": {100, 50}}, 1},
		{Tally{"lost": {1, 0}, "order": {1, 1}}, 1},
		{Tally{"lost": {1, 0}, QuorumAcks: {100, 10}}, 1},
	} {
		if got := c.tally.Weaknesses([]string{"lost"}); len(got) != c.weak {
			t.Errorf("got %q, want %d weaknesses in\n%v", got, c.weak, c.tally)
		}
	}
}

func TestStandbyWeaknesses(t *testing.T) {
	for _, c := range []struct {
		tally Tally
		weak  int
	}{
		{Tally{"lost": {100, 15}, Switched: {1, 0}}, 0},
		{Tally{"lost": {100, 16}, "rescued": {100, 16}, Switched: {1, 0}}, 2},
		{Tally{"lost": {1, 0}, Switched: {1000, 1}}, 1},
		{Tally{SwitchedAmidFaults: {1, 0}}, 2},
	} {
		if got := c.tally.StandbyWeaknesses([]string{"lost"}); len(got) != c.weak {
			t.Errorf("got %q, want %d weaknesses in\n%v", got, c.weak, c.tally)
		}
	}
}
