package memoryuse

import (
	"slices"
	"testing"
)

func TestPartsAddUp(t *testing.T) {
	for use, want := range map[*Use][]uint64{
		{Total: 100, Messages: 30, Quorum: 10, Stacks: 5, Unused: 15}: {20, 10, 5, 15, 50},
		{Total: 40, Messages: 30, Quorum: 35, Stacks: 5, Unused: 15}:  {30, 5, 5},
	} {
		var got []uint64
		for _, p := range use.Parts() {
			if p.Bytes > 0 {
				got = append(got, p.Bytes)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%+v has the parts %v, want %v", use, got, want)
		}
	}
}
