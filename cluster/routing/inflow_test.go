package routing

import (
	"maps"
	"testing"
)

func TestInflowForgetsRetiredSources(t *testing.T) {
	var f Inflow
	lasting := &Source{name: "lasting"}
	for range 1000 {
		brief := &Source{name: "brief"}
		f.exchanges.add(brief, 1)
		f.exchanges.add(lasting, 2)
		brief.Retire()
	}
	if got := f.ByExchange(); !maps.Equal(got, map[string]uint64{"lasting": 2000}) {
		t.Errorf("got %v, want 2000 of lasting", got)
	}
	if n := len(f.exchanges.others); n > 4 {
		t.Errorf("%d sources are kept, want at most 4", n)
	}
}
