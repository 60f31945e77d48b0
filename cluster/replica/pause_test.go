package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestPauses counts a pause once, whether the timer or an engine is the first to run after it. The
// sleeps are on synctest's clock and take no time.
func TestPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pauses{long: time.Second}
		p.running()
		begin := p.count()
		for i, step := range []struct {
			after time.Duration
			timer bool
			want  uint32
		}{
			{time.Second / 2, true, 0},
			{time.Second, true, 0},
			{time.Second, false, 0},
			{time.Second, false, 1},
			{0, true, 1},
			{3 * time.Second, true, 2},
			{time.Second / 2, false, 2},
		} {
			time.Sleep(step.after)
			if step.timer {
				p.running()
			}
			if got := p.count() - begin; got != step.want {
				t.Fatalf("step %d: %d pauses, want %d", i, got, step.want)
			}
		}
	})
}

// TestQuietIsNoPause has a group that nobody uses note by itself that the process runs. Else each
// delivery after a quiet second would wait for a commit.
func TestQuietIsNoPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &newWorld(t, 4, 1<<20, nil).nodes[0].group.pauses
		for range 2 {
			before := p.awake.Load()
			testwait.Within(t, patience, "the process to be seen running", func() bool { return p.awake.Load() > before })
		}
	})
}
