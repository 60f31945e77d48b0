package admin

import (
	"testing"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestProtocolOf(t *testing.T) {
	for sent, want := range map[string]string{"": "AMQP 0-9-1", "Direct 0-9-1": "Direct 0-9-1"} {
		if got := ProtocolOf(&adminv1.Connection{Protocol: sent}); got != want {
			t.Errorf("a node sent %q: got %q, want %q", sent, got, want)
		}
	}
}
