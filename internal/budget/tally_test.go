package budget

import "testing"

func TestTalliesDivideTheirShare(t *testing.T) {
	b := New(32*mib, Patience)
	large, small := b.OpenTally(SentBodies), b.OpenTally(SentBodies)
	for i, step := range []struct {
		do           func()
		used         int64
		large, small bool // excessive
	}{
		{func() { large.Set(mib - 2) }, mib - 2, false, false},
		{func() { small.Set(1) }, mib - 1, false, false},
		{func() { small.Set(2) }, mib, true, false},
		{func() { small.Set(mib / 2) }, mib*3/2 - 2, true, true},
		{large.Close, mib / 2, false, false},
		{func() { large.Set(mib) }, mib / 2, false, false},
		{func() { small.Set(0) }, 0, false, false},
	} {
		step.do()
		if b.Input() != step.used || large.Excessive() != step.large || small.Excessive() != step.small {
			t.Errorf("step %d: %d bytes, excessive %v and %v; want %+v", i, b.Input(), large.Excessive(), small.Excessive(), step)
		}
	}
}
