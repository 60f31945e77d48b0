package simulation

import (
	"testing"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func TestQueueThatIsDownIsNotEmpty(t *testing.T) {
	list := []*adminv1.Queue{{Name: "q", State: adminv1.QueueState_QUEUE_STATE_DOWN}}
	if counts, err := countMessages(list); err == nil {
		t.Errorf("got the counts %v, want an error", counts)
	}
}
