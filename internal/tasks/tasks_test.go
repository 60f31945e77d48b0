package tasks

import (
	"context"
	"testing"
)

// TestClose has a task that ends by itself, and one that has to be cut off.
func TestClose(t *testing.T) {
	for name, patient := range map[string]bool{"in time": true, "cut off": false} {
		t.Run(name, func(t *testing.T) {
			tasks := New()
			release := make(chan struct{})
			ended := false
			if !tasks.Spawn(func() {
				select {
				case <-release:
				case <-tasks.Context().Done():
				}
				ended = true
			}) {
				t.Fatal("the task was refused")
			}
			if !tasks.Refuse() || tasks.Refuse() {
				t.Error("Refuse does not know whether it was called before")
			}
			if tasks.Staying().Err() == nil || tasks.Context().Err() != nil {
				t.Errorf("a node that begins to close: staying %v, context %v", tasks.Staying().Err(), tasks.Context().Err())
			}
			if tasks.Spawn(func() { t.Error("a task began after Refuse") }) {
				t.Error("a task was taken after Refuse")
			}
			if Sleep(tasks.Staying(), LastPause) {
				t.Error("a pause of a node that begins to close")
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if patient {
				close(release)
			} else {
				cancel()
			}
			if calm := tasks.Close(ctx, tasks.Cancel); calm != patient || !ended {
				t.Errorf("calm is %v, want %v; the task has ended: %v", calm, patient, ended)
			}
			if Sleep(tasks.Context(), LastPause) {
				t.Error("a pause after the end")
			}
		})
	}
}
