package node

import "testing"

func TestAlarmDoesNotWaitForACollection(t *testing.T) {
	for name, row := range map[string]struct {
		used, after int64 // after is 0 while the collection runs
		want        bool
	}{
		"close to the mark": {105, 0, false},
		"far above it":      {120, 0, true},
		"garbage":           {105, 60, false},
		"live memory":       {105, 103, true},
	} {
		var finish func()
		c := collector{spawn: func(f func()) { finish = f }, collect: func() int64 { return row.after }}
		if c.alarm(false, 105, 100) {
			t.Errorf("%s: the alarm precedes the collection", name)
		}
		if row.after > 0 {
			finish()
		}
		if got := c.alarm(false, row.used, 100); got != row.want {
			t.Errorf("%s: the alarm is %t, want %t", name, got, row.want)
		}
	}
}
