package peer

import (
	"slices"
	"testing"
)

func TestBarredNodeOpensNoLink(t *testing.T) {
	t.Parallel()
	v, holds := NewService(ServiceOptions{}), true
	defer v.Stop()
	open := func(node string, want error) {
		t.Helper()
		if _, err := v.begin(node, protocol, newFramer(nil)); err != want {
			t.Errorf("the link of %s: got %v, want %v", node, err, want)
		}
	}
	open("linked", nil)
	if got := v.Bar([]string{"absent", "linked"}, func() bool { return holds }); !slices.Equal(got, []string{"linked"}) {
		t.Errorf("the nodes with a link are %q", got)
	}
	open("absent", errBarred)
	open("other", nil)
	holds = false
	open("absent", nil)
}
