package simulation

import (
	"flag"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
)

var (
	firstSchedule = flag.Uint64("schedule", 0, "the seed for the order of goroutines; needs the overlay")
	schedules     = flag.Uint64("schedules", 1, "run each scenario with so many schedules from that one on")
)

// scheduleVariable is where a runtime with the overlay finds its seed.
const scheduleVariable = "REPLAY_SCHEDULE"

func hasOverlay() bool { return strings.HasSuffix(runtime.Version(), "-replay") }

// replays reports whether each run of s has the same history.
func (s scenario) replays() bool { return s.Schedule != 0 && hasOverlay() }

// scheduled returns s with each schedule that the flags ask for.
func scheduled(t *testing.T, s scenario) (list []scenario) {
	if *firstSchedule == 0 && *schedules == 1 {
		return []scenario{s}
	}
	if *firstSchedule == 0 || !hasOverlay() {
		t.Fatal("schedules need the overlay: use make simulate SCHEDULE=1")
	}
	for i := range *schedules {
		s.Schedule = *firstSchedule + i
		list = append(list, s)
	}
	return list
}

// named returns the name of the directory for a run.
func (s scenario) named(name string) string {
	return name + given(s.replays(), fmt.Sprint("-schedule-", s.Schedule))
}

// command returns the command that replays a trial, or else one that looks for a schedule that fails.
func (tr trial) command() string {
	flags := fmt.Sprint("-tries 0 -seed ", tr.Seed)
	for _, p := range tr.focus {
		flags += " -with " + string(p)
	}
	return fmt.Sprintf("make simulate SEEDS=1 SCHEDULE=%d SIMULATE='%s%s'", max(tr.Schedule, 1), flags, given(!tr.replays(), " -schedules 20"))
}

// TestSameHistory runs each seed twice with one schedule. Some chance remains, for about three seeds in
// ten. An overlay that no longer works leaves hardly any pair equal.
func TestSameHistory(t *testing.T) {
	if *firstSchedule == 0 {
		t.Skip("needs -schedule")
	}
	list := trials(t)
	var same atomic.Int64
	inParallel(list, func(tr trial) {
		dir := filepath.Join(*failures, tr.named(fmt.Sprint(tr.Seed)))
		first, second := simulate(t, tr.scenario, dir), simulate(t, tr.scenario, dir+"-again")
		switch {
		case first.Digest == result{}.Digest:
			t.Errorf("seed %d has left no history: %v", tr.Seed, first.Violations)
		case first.Digest != second.Digest:
			t.Logf("seed %d has two histories; -keep saves them in %s and %[2]s-again", tr.Seed, dir)
		default:
			same.Add(1)
		}
	})
	t.Logf("%d of %d seeds from %d had the same history twice", same.Load(), len(list), list[0].Seed)
	if 2*int(same.Load()) < len(list) {
		t.Error("fewer than half of the seeds replay")
	}
}
