package queue

import "testing"

func TestPurgeForeverKeepsNothing(t *testing.T) {
	set := NoSettings
	set.Undo = true
	q := New(Options{ID: 1, Log: newScriptLog(), Bin: idleBin{}, Settings: set})
	defer q.Drop()
	for _, c := range []struct {
		purge func() (int, error)
		kept  int
	}{{q.PurgeForever, 0}, {q.Purge, 3}} {
		publish(q, 0, 3, 8, false)
		n, err := c.purge()
		if kept := q.Undo().Drop(); n != 3 || err != nil || kept != c.kept {
			t.Errorf("purged %d messages and kept %d, %v; want 3 and %d", n, kept, err, c.kept)
		}
	}
}
