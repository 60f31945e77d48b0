package node

import "testing"

// After a burst the memory goes back to the machine, but not while it is being used, and not for
// little.
func TestTidier(t *testing.T) {
	const mib = 1 << 20
	tidy := tidier{besides: 40 * mib}
	for _, c := range []struct {
		what                      string
		used, messages, allocated int64 // MiB
		want                      bool
	}{
		{"idle", 40, 0, 0, false},
		{"a backlog", 300, 250, 300, false},
		{"garbage that is being made", 500, 250, 900, false},
		{"the same, and nothing is made any more", 500, 250, 901, true},
		{"the backlog is gone, its memory is not", 300, 0, 902, true},
		{"a little garbage", 70, 0, 903, false},
	} {
		if got := tidy.due(c.used*mib, c.messages*mib, uint64(c.allocated)*mib); got != c.want {
			t.Errorf("%s: memory goes back: %v, want %v", c.what, got, c.want)
		}
	}
}
