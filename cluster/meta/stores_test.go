package meta

import (
	"reflect"
	"testing"
)

// TestStoreCommands checks that no earlier release gets a command that it would apply differently.
func TestStoreCommands(t *testing.T) {
	t.Parallel()
	for _, c := range []Command{
		DeclareExchange{Exchange: Exchange{Name: "x", Sequencer: "n1"}, Group: 7},
		ConvertQueue{ID: 1, Group: 7, Noted: true, Store: true},
		RemoveNode{Node: "n1", KeepExchanges: true},
	} {
		if v := versionOf(c); v != 11 {
			t.Errorf("%+v has version %d, want 11", c, v)
		}
		if got, err := decodeCommand(c.encode()); err != nil || !reflect.DeepEqual(got, c) {
			t.Errorf("%+v is decoded as %+v, %v", c, got, err)
		}
	}
}
