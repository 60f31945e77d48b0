package procs

import (
	"runtime"
	"testing"
	"time"
)

// steered feeds a governor with the usage of a calm process.
type steered struct {
	governor
	t   *testing.T
	all int
}

func steer(t *testing.T) *steered {
	runtime.SetDefaultGOMAXPROCS()
	if runtime.GOMAXPROCS(0) == 1 {
		t.Skip("the machine has one processor")
	}
	t.Cleanup(widen)
	return &steered{t: t, all: runtime.GOMAXPROCS(0)}
}

// expect takes looks, changed by edit, and then checks the number of processors.
func (s *steered) expect(looks int, edit func(*usage), want int) {
	s.t.Helper()
	for range looks {
		u := s.last
		u.at = u.at.Add(lookEvery)
		u.cpu += lookEvery / 8
		u.waits += 100
		u.waited += 10 * time.Millisecond
		u.scanned, u.running = 1<<20, 1
		edit(&u)
		s.look(u)
	}
	if got := runtime.GOMAXPROCS(0); got != want || Available() != s.all {
		s.t.Fatalf("%d of %d processors, want %d of %d", got, Available(), want, s.all)
	}
}

func calm(*usage) {}

func TestStrainWidensAtOnce(t *testing.T) {
	for name, strain := range map[string]func(*usage){
		"CPU time":    func(u *usage) { u.cpu += lookEvery / 4 },
		"waits":       func(u *usage) { u.waited += time.Second },
		"page faults": func(u *usage) { u.faults++ },
		"large heap":  func(u *usage) { u.scanned = 1 << 30 },
	} {
		t.Run(name, func(t *testing.T) {
			s := steer(t)
			s.expect(calmLooks, calm, 1)
			s.expect(1, strain, s.all)
			s.expect(calmLooks-1, calm, s.all)
			s.expect(1, calm, 1)
		})
	}
}

func TestHoldKeepsAllProcessors(t *testing.T) {
	s := steer(t)
	s.expect(calmLooks, calm, 1)
	first, second := Hold(), Hold()
	s.expect(0, calm, s.all)
	first()
	s.expect(2*calmLooks, calm, s.all)
	second()
	s.expect(1, calm, 1)
}

func TestNoChangeWaitsForAHungGoroutine(t *testing.T) {
	s := steer(t)
	s.expect(2*calmLooks, func(u *usage) { u.running = 2 }, s.all)
}

func TestMeterReadsTheRuntime(t *testing.T) {
	m := newMeter()
	before := m.read()
	for range 1000 {
		runtime.Gosched()
	}
	runtime.GC()
	if u := m.read(); u.waits <= before.waits || u.waited < before.waited || u.scanned == 0 || u.running == 0 {
		t.Errorf("after work: %+v; before: %+v", u, before)
	}
}
