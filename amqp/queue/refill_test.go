package queue

import (
	"errors"
	"testing"
)

func TestRefillingQueueIsNotTakenForEmpty(t *testing.T) {
	frozen := NoSettings
	frozen.Frozen = true
	q := New(Options{ID: 1, Settings: frozen, Refilling: true})
	defer q.Stop()
	if _, err := q.Purge(); !errors.Is(err, ErrUnavailable) {
		t.Errorf("purge: got %v, want ErrUnavailable", err)
	}
	if _, err := q.PrepareDelete(false, true); !errors.Is(err, ErrUnavailable) {
		t.Errorf("deletion if empty: got %v, want ErrUnavailable", err)
	}
}
