package tasks

import "testing"

func TestBroadcast(t *testing.T) {
	var b Broadcast
	b.Wake() // with no waiter
	first, second := b.Next(), b.Next()
	b.Wake()
	if later := b.Next(); !Closed(first) || !Closed(second) || Closed(later) || !Await(first, later) || Await(later, first) {
		t.Error("Wake must reach exactly those who waited before it")
	}
}
