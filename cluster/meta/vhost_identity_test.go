package meta

import (
	"testing"

	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// earlierPutVHost is encoded as before vhosts had IDs.
type earlierPutVHost struct{ PutVHost }

func (c earlierPutVHost) encode() *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_PutVhost{PutVhost: c.VHost.encode()}}
}

func TestReplayedVHostTakesNoQueueID(t *testing.T) {
	m := newMachine(t)
	m.ok(markRelease04{})
	want := m.state().lastQueue + 1
	m.ok(earlierPutVHost{PutVHost{VHost{Name: "old"}}})
	m.ok(PutVHost{VHost{Name: "new"}})
	if s := m.state(); s.VHost("old").ID != 0 || s.VHost("new").ID != want {
		t.Errorf("IDs %d and %d, want 0 and %d", s.VHost("old").ID, s.VHost("new").ID, want)
	}
}
