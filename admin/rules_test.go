package admin

import (
	"testing"

	"github.com/brokerd/brokerd/admin/client"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// brokerctl judges by its name whether it may repeat a call on another node.
func TestNoChangeIsNamedLikeARead(t *testing.T) {
	t.Parallel()
	for method, r := range rules {
		onlyRecorded := method == adminv1.DiagnosticService_CollectSupport_FullMethodName
		if r.change && client.OnlyReads(method) && !onlyRecorded {
			t.Errorf("%s changes something: rename it, or make it an exception in client.OnlyReads", method)
		}
	}
}
