package doctor

import (
	"testing"
	"time"
)

func TestCrashesEnd(t *testing.T) {
	for minutesAgo, want := range map[[3]time.Duration]int{
		{3, 2, 1}: 1, {32, 31, 30}: 0, {300, 200, 100}: 1, {700, 600, 500}: 0, {2000, 2, 1}: 0,
	} {
		d := &diagnosis{Node: &Node{}}
		for _, m := range minutesAgo {
			d.Usage.Crashes = append(d.Usage.Crashes, time.Now().Add(-m*time.Minute))
		}
		if d.crashes(); len(d.list) != want {
			t.Errorf("crashes %d minutes ago: got %v, want %d findings", minutesAgo, d.list, want)
		}
	}
}
