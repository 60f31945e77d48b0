package queue

import "testing"

// TestLateRunDoesNotBanTheLiveOne has a former leader of the sending queue, which was paused, send a
// batch of a run that has long ended. The present leader must get through when it tries again.
func TestLateRunDoesNotBanTheLiveOne(t *testing.T) {
	const oldest, old, live = 3, 5, 7
	var st Senders
	for i, step := range []struct {
		run, first uint64
		taken      bool
	}{
		{oldest, 1, true}, {old, 1, true}, {live, 1, true},
		{old, 1, false}, {old, 2, false}, {old, 3, false}, {live, 2, true}, {old, 1, false}, // late batches displace nothing
		{oldest, 1, true}, // too old to be recognized
		{live, 1, false}, {live, 2, false},
		{live, 1, true}, {live, 2, true},
	} {
		s, _ := st.of(&Origin{Queue: 1, Run: step.run, First: step.first, Open: 1}, 2)
		if (s != nil) != step.taken {
			t.Fatalf("step %d, number %d of run %d: taken is %v", i, step.first, step.run, s != nil)
		}
	}
}
