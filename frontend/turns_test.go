package frontend

import "testing"

// TestTurns has consumers with a backlog ask in a fixed order, and only the first finds room.
func TestTurns(t *testing.T) {
	const consumers, rounds = 6, 100
	var turns Turns
	tickets, got := make([]*Ticket, consumers), make([]int, consumers)
	for i := range tickets {
		tickets[i] = &Ticket{}
	}
	for range rounds {
		admitted := 0
		for i, k := range tickets {
			for turns.Admit(k, admitted == 0) {
				admitted++
				got[i]++
			}
		}
		if admitted > 2 {
			t.Fatalf("%d deliveries beyond the bound", admitted-1)
		}
		turns.Reopen(tickets)
	}
	for i, n := range got {
		if n < rounds/consumers {
			t.Errorf("consumer %d got %d turns in %d rounds", i, n, rounds)
		}
	}
}
