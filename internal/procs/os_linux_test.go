package procs

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestPrefaultLeavesNoFaults(t *testing.T) {
	if err := populate(make([]byte, 1), true); err != nil {
		t.Skip("the kernel cannot populate a map:", err)
	}
	const pages = 256
	page := os.Getpagesize()
	mapped, err := unix.Mmap(-1, 0, pages*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANON)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(mapped)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	faults := func() int64 {
		var u unix.Rusage
		if err := unix.Getrusage(unix.RUSAGE_THREAD, &u); err != nil {
			t.Fatal(err)
		}
		return int64(u.Minflt)
	}
	steer(t).expect(calmLooks, calm, 1)
	Prefault(mapped[100:], true)
	before := faults()
	for i := range pages {
		mapped[i*page] = 1
	}
	if n := faults() - before; n > pages/2 {
		t.Errorf("%d faults in %d pages", n, pages)
	}
}
