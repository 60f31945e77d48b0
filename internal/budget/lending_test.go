package budget

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSpareMemoryIsLent(t *testing.T) {
	for spare, want := range map[int64]int{0: 8, 150 * mib: 16, 600 * mib: 21} {
		b, got := New(600*mib, Patience), 0
		for b.SetSpare(spare); open(b, "").TryReserve(Transactions, 10*mib); {
			got++
		}
		if got != want {
			t.Errorf("with %d bytes to spare, %d transactions fit, want %d", spare, got, want)
		}
	}
}

func TestModestOwnerNeitherWaitsNorIsEvicted(t *testing.T) {
	for _, size := range []int64{mib, 15 * mib} {
		synctest.Test(t, func(t *testing.T) {
			b := New(512*mib, Patience)
			for range 200 {
				c := open(b, "greedy")
				c.excused = true
				go c.Reserve(Arriving, size, t.Context().Done())
			}
			synctest.Wait()
			modest := open(b, "modest")
			if !modest.TryReserve(Transactions, 10*mib) || modest.TryReserve(Transactions, 60*mib) {
				t.Errorf("beside reservations of %d bytes, another owner gets %d, want 10 MiB", size, modest.Total())
			}
			if time.Sleep(4 * Patience); modest.gone.Load() {
				t.Error("it is evicted for an owner that holds more")
			}
		})
	}
}
