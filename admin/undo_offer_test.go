package admin

import (
	"testing"

	"github.com/brokerd/brokerd/cluster/records/losses"
)

func TestEachLossIsKeptOrExplained(t *testing.T) {
	for _, reason := range losses.Reasons() {
		if kept, why := losses.KeptAs(reason), neverKept[reason]; (kept == nil) == (why == "") {
			t.Errorf("%s is kept as %q, and is not kept because %q; want one of both", reason, kept, why)
		}
	}
}
