package frontend

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestLimiterModel plays queues with a backlog that share a limit: the limit is never passed, and
// nobody waits while there is room that no woken consumer has claimed.
func TestLimiterModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.IntRange(0, 20).Draw(t, "limit")
		l := &limiter{limit: limit}
		consumers := make([]*Consumer, rapid.IntRange(1, 5).Draw(t, "consumers"))
		due := []*Consumer{} // woken, or new
		for i := range consumers {
			consumers[i] = &Consumer{}
			due = append(due, consumers[i])
		}
		got := make(map[*Consumer]int)
		used := 0
		settle := func(n int) {
			used -= n
			due = append(due, l.release(n)...)
		}
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			if len(due) > 0 {
				i := rapid.IntRange(0, len(due)-1).Draw(t, "due")
				c := due[i]
				due = slices.Delete(due, i, i+1)
				n := rapid.IntRange(1, 30).Draw(t, "want")
				granted, wake := l.reserve(c, n)
				due = append(due, wake...)
				if granted < 0 || granted > n || limit == 0 && granted < n {
					t.Fatalf("%d of %d granted", granted, n)
				}
				used += granted
				got[c] += granted
				switch {
				case limit > 0 && used+l.claimed > limit:
					t.Fatalf("%d of %d used, and %d claimed", used, limit, l.claimed)
				case rapid.Bool().Draw(t, "unreserve"):
					k := rapid.IntRange(0, granted).Draw(t, "given back")
					got[c] -= k
					settle(k)
				}
			}
			if used > 0 && rapid.Bool().Draw(t, "ack") {
				settle(rapid.IntRange(1, used).Draw(t, "acked"))
			}
			if rapid.IntRange(0, 20).Draw(t, "qos") == 0 {
				limit = rapid.IntRange(max(used, 1), used+20).Draw(t, "limit")
				due = append(due, l.set(limit)...)
			}
			if len(l.line) > 0 && (l.limit == 0 || l.room() > 0) {
				t.Fatalf("%d consumers wait with %d of %d used", len(l.line), l.used, l.limit)
			}
			for c := range l.claimants {
				if !slices.Contains(due, c) {
					t.Fatal("a consumer has a claim, and was not woken")
				}
			}
		}
	})
}

// TestLimiterWithoutAcks has a consumer without acknowledgements beside one that uses up the limit.
func TestLimiterWithoutAcks(t *testing.T) {
	l := &limiter{}
	acks, none := &Consumer{}, &Consumer{}
	if n, _ := l.pass(none, 100); n != 100 {
		t.Errorf("%d of 100 granted without a limit", n)
	}
	l.set(2)
	l.reserve(acks, 1)
	if n, _ := l.pass(none, 100); n != 100 || l.used != 1 {
		t.Errorf("%d of 100 granted below the limit, %d used", n, l.used)
	}
	l.reserve(acks, 1)
	if n, _ := l.pass(none, 100); n != 0 {
		t.Errorf("%d granted when the limit is used up", n)
	}
	if woken := l.release(1); !slices.Equal(woken, []*Consumer{none}) {
		t.Errorf("woken: %v", woken)
	}
	if n, _ := l.pass(none, 100); n != 100 {
		t.Errorf("%d of 100 granted when there is room again", n)
	}
}

// TestLimiterIsFair has consumers of several queues share a limit while one message at a time is
// acknowledged. One queue is always the first to ask.
func TestLimiterIsFair(t *testing.T) {
	const rounds = 20_000
	l := &limiter{limit: 3}
	consumers := []*Consumer{{}, {}, {}, {}}
	got := make(map[*Consumer]int)
	due := slices.Clone(consumers)
	for range rounds {
		for len(due) > 0 {
			c := due[0]
			n, wake := l.reserve(c, 1000)
			got[c] += n
			due = append(due[1:], wake...)
		}
		due = append([]*Consumer{consumers[0]}, l.release(1)...)
	}
	for i, c := range consumers {
		if n := got[c]; n < rounds/8 {
			t.Errorf("consumer %d got %d of %d messages", i, n, rounds)
		}
	}
}
