package node

import "testing"

func TestTightBelow(t *testing.T) {
	for _, c := range []struct{ alarm, floor, want int64 }{ // MiB
		{256, 64, 160}, {256, 128, 192}, {0, 32, 32}, {1 << 30, 64, 576},
	} {
		if got := tightBelow(c.alarm<<20, c.floor<<20) >> 20; got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
