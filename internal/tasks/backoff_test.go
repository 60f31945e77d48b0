package tasks

import (
	"slices"
	"testing"
	"time"
)

func TestBackoffDoublesToItsBound(t *testing.T) {
	t.Parallel()
	b := Backoff{First: 3, Last: 10}
	got := []time.Duration{b.Next(), b.Next(), b.Next(), b.Next()}
	b.Reset()
	got = append(got, b.Next(), new(Backoff).Next())
	if want := []time.Duration{3, 6, 10, 10, 3, FirstPause}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
