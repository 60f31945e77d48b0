package meta

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

func TestCutNeedsNoDisk(t *testing.T) {
	s, err := createLog(logPath(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	empty := s.cut()
	err = errors.Join(s.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}, {Index: 3}, {Index: 4}}), s.DeleteRange(1, 2), s.Close())
	s.mu.Lock() // as by a write that hangs
	defer s.mu.Unlock()
	if cut := s.cut(); empty != 0 || cut != 2 || err != nil {
		t.Errorf("cut at %d and then %d, want 0 and 2; %v", empty, cut, err)
	}
}
