package tasks

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLocksOnFakeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m RWMutex
		var wg sync.WaitGroup
		const arrivals = "rrwrrww"
		began, entered := time.Now(), make([]int, len(arrivals))
		for i, kind := range arrivals {
			wg.Go(func() {
				if kind == 'w' {
					m.Lock()
					defer m.Unlock()
				} else {
					m.RLock()
					defer m.RUnlock()
				}
				entered[i] = int(time.Since(began) / time.Second)
				time.Sleep(time.Second)
			})
			synctest.Wait()
		}
		wg.Wait()
		if want := []int{0, 0, 1, 2, 2, 3, 4}; !slices.Equal(entered, want) {
			t.Errorf("%s entered at the seconds %v, want %v", arrivals, entered, want)
		}
	})
}

func TestLocksExclude(t *testing.T) {
	var m RWMutex
	var wg sync.WaitGroup
	n := 0
	for range 8 {
		wg.Go(func() {
			for range 2000 {
				m.Lock()
				n++
				runtime.Gosched()
				n++
				m.Unlock()
				if m.RLock(); n%2 != 0 {
					t.Error("a reader has met a writer")
				}
				m.RUnlock()
			}
		})
	}
	if wg.Wait(); n != 8*2000*2 {
		t.Errorf("the count is %d, want %d", n, 8*2000*2)
	}
}
