package replica

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

func TestStateIsNotSavedUnderAnEarlierIndex(t *testing.T) {
	t.Parallel()
	st := newState()
	st.index, st.epoch, st.number = 50, 45, 5
	err := (&fsmSnapshot{new(member), st}).Persist(&sink{to: newSnapshots(nil, 1, 0), meta: raft.SnapshotMeta{Index: 43}})
	if !errors.Is(err, errOlder) {
		t.Errorf("got %v, want %v", err, errOlder)
	}
}
