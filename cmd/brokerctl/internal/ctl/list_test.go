package ctl

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
	_ "github.com/brokerd/brokerd/test/kit/testwait" // seeds rapid
)

// paged serves a list in pages of n.
func paged(items []int, n int, unreachable ...string) Fetcher[int] {
	return func(token string) (Page[int], error) {
		at := 0
		if token != "" {
			var err error
			if at, err = strconv.Atoi(token); err != nil {
				return Page[int]{}, err
			}
		}
		end := min(at+n, len(items))
		p := Page[int]{Items: items[at:end], Unreachable: unreachable}
		if end < len(items) {
			p.Next = strconv.Itoa(end)
		}
		return p, nil
	}
}

// TestPages shows that a list in any pages, and two lists behind each other, come complete and in
// order.
func TestPages(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		first := rapid.SliceOfN(rapid.Int(), 0, 30).Draw(t, "first")
		second := rapid.SliceOfN(rapid.Int(), 0, 30).Draw(t, "second")
		var got []int
		unreachable, err := Chained(paged(first, rapid.IntRange(1, 10).Draw(t, "size"), "n1"), paged(second, 3, "n2", "n1")).Each(func(item int) error {
			got = append(got, item)
			return nil
		})
		if err != nil || !slices.Equal(got, slices.Concat(first, second)) || !slices.Equal(unreachable, []string{"n1", "n2"}) {
			t.Fatalf("%v, %v, %v", got, unreachable, err)
		}
	})
}

// TestStatsOfQueueThatIsDown shows no messages as lost that are only out of reach.
func TestStatsOfQueueThatIsDown(t *testing.T) {
	t.Parallel()
	for state, want := range map[adminv1.QueueState]any{adminv1.QueueState_QUEUE_STATE_DOWN: nil, adminv1.QueueState_QUEUE_STATE_RUNNING: uint64(0)} {
		for _, c := range QueueColumns {
			if strings.HasPrefix(c.Name, "message") || c.Name == "consumers" {
				if got := c.Get(&adminv1.Queue{State: state}); got != want {
					t.Errorf("%s of a queue in state %s: %v, want %v", c.Name, state, got, want)
				}
			}
		}
	}
}

func TestPagesThatDoNotEnd(t *testing.T) {
	t.Parallel()
	same := func(string) (Page[int], error) { return Page[int]{Next: "x"}, nil }
	if _, err := Fetcher[int](same).Each(func(int) error { return nil }); err == nil || !strings.Contains(err.Error(), "same page twice") {
		t.Errorf("the same page: %v", err)
	}
	wrong := errors.New("wrong")
	if _, err := paged([]int{1, 2}, 1).Each(func(int) error { return wrong }); !errors.Is(err, wrong) {
		t.Errorf("a consumer that fails: %v", err)
	}
}
