package simulation

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var (
	seeds     = flag.Uint64("seeds", 0, "run this many seeds instead of the fixed ones")
	firstSeed = flag.Uint64("seed", 0, "the first of them; 0 chooses one at random")
	failures  = flag.String("failures", filepath.Join(os.TempDir(), "brokerd-simulation"), "where failed runs are kept")
	tries     = flag.Int("tries", 2, "how often a smaller scenario runs while a failure is reduced; 0 reduces none")
	mixed     = flag.Bool("mixed", false, "give a quarter of the seeds a standby")
	saved     = flag.Bool("saved", false, "run the scenarios in testdata")
)

var focus parts

func init() {
	flag.Func("with", "a feature or event that all scenarios must have; may be repeated", func(name string) error {
		focus = append(focus, part(name))
		known := slices.Concat(allParts, standbyParts, origins)
		return unless(known.has(part(name)) && focus.possible(), "want parts that can meet, out of %v", known)
	})
}

// counted are the parts whose seeds the summary of a series counts.
var counted = slices.Concat(commands, recoveries, endings, habits, laggingCuts, parts{broadcast, undone, topologyFiles, backUp, finishUpgrade})

// fixedSeeds is how many seeds from 1 on run without -seeds.
const fixedSeeds = 4

// A trial is a scenario, and the parts in focus with which its seed has chosen it.
type trial struct {
	scenario
	focus parts
}

// trials returns what the flags ask for.
func trials(t *testing.T) (list []trial) {
	first, count := cmp.Or(*firstSeed, rand.Uint64N(1e9)), *seeds
	if count == 0 {
		first, count = 1, fixedSeeds
	}
	for seed := first; seed < first+count; seed++ {
		with := focus
		if *mixed && !with.has(standby) && (scenario{Seed: seed}).random("mixed").IntN(4) == 0 {
			with = append(slices.Clone(with), standby)
		}
		for _, s := range scheduled(t, newScenario(seed, with)) {
			list = append(list, trial{s, with})
		}
	}
	return list
}

// inParallel calls f with each trial, in as many goroutines as there are processors.
func inParallel(list []trial, f func(trial)) {
	var all errgroup.Group
	all.SetLimit(runtime.GOMAXPROCS(0))
	for _, tr := range list {
		all.Go(func() error { f(tr); return nil })
	}
	_ = all.Wait() // f has no error
}

// summary is what the runs of a series have shown.
type summary struct {
	sync.Mutex
	met           coverage
	plain, paired contract.Series // of the runs that have passed, without and with a standby
	messages      int
	snapshots     transfers
	had           map[part]int
	findings      []string
}

func (sum *summary) add(tr trial, r result) {
	if len(r.Violations) > 0 {
		v := r.Violations[0]
		detail, _, _ := strings.Cut(strings.TrimSpace(v.Detail), "\n")
		sum.findings = append(sum.findings, fmt.Sprintf("%s: %.200s\n\t%s", v.Rule, detail, tr.command()))
		return
	}
	sum.met.add(tr.scenario, r.Done)
	if tr.plans(standby) {
		sum.paired = append(sum.paired, r.Tally)
	} else {
		sum.plain = append(sum.plain, r.Tally)
	}
	for _, p := range counted {
		if (scenario{Events: r.Done}).plans(p) || (tr.plans(p) && (lasting.has(p) || habits.has(p))) {
			sum.had[p]++
		}
	}
	sum.had[rabbitMode] += given(tr.RabbitMode, 1)
	sum.snapshots.add(r.Transfers)
	sum.messages += r.Confirmed
}

func (sum *summary) passed() int { return len(sum.plain) + len(sum.paired) }

func TestSeeds(t *testing.T) {
	if *seeds == 0 && !testwait.Thorough() {
		t.Skip("needs -seeds or THOROUGH=1")
	}
	list, sum := trials(t), summary{met: coverage{}, had: map[part]int{}}
	inParallel(list, func(tr trial) {
		dir := filepath.Join(*failures, tr.named(fmt.Sprint(tr.Seed)))
		r := simulate(t, tr.scenario, dir)
		if len(r.Violations) > 0 {
			t.Logf("to run it again: %s", tr.command())
			explain(t, tr.scenario, r.Violations[0], dir)
		}
		sum.Lock()
		defer sum.Unlock()
		sum.add(tr, r)
		if len(r.Violations) == 0 && sum.passed()%seriesLength == 0 {
			t.Logf("%d seeds have passed, with these weaknesses so far: %q", sum.passed(), sum.weaknesses())
		}
	})
	t.Logf("\n%v%v", slices.Concat(sum.plain, sum.paired).Sum(), sum.snapshots)
	if len(sum.findings) == 0 {
		for _, weakness := range sum.weaknesses() {
			t.Error(weakness)
		}
	}
	if len(sum.had) > 0 {
		t.Logf("passed seeds with: %v", sum.had)
	}
	if *seeds > 0 {
		table, pairs, possible := sum.met.table()
		t.Logf("%s%d of %d runs from seed %d passed, with %d confirmed messages; %d of %d possible pairs have met",
			table, sum.passed(), len(list), list[0].Seed, sum.messages, pairs, possible)
	}
	if len(sum.findings) > 0 {
		t.Logf("findings:\n%s", strings.Join(sum.findings, "\n"))
	}
}

// standbySeries is how many seeds it takes until each of standbyRules surely has a case.
const standbySeries = 100

// weaknesses describes where a series has proved too little. One with a narrower focus has no bounds,
// nor has one that repeats its seeds.
func (sum *summary) weaknesses() (list []string) {
	if len(without(focus, standby)) > 0 || *schedules > 1 {
		return nil
	}
	// In a mixed series, chance decides which turns are left for each kind of seed.
	stretch := 1 + given(*mixed, 4)
	if len(sum.plain) >= stretch*seriesLength {
		list = sum.plain.Weaknesses(seriesRules)
	}
	if len(sum.paired) >= stretch*standbySeries {
		list = append(list, sum.paired.StandbyWeaknesses(standbyRules)...)
	}
	return list
}

// explain reports a failure, and reduces its scenario if the run has the time for that.
func explain(t *testing.T, s scenario, v contract.Violation, dir string) {
	t.Errorf("seed %d: %s: %s\n%s\n%v\nsaved in %s", s.Seed, v.Rule, strings.TrimSpace(v.Detail), rules[v.Rule], s, dir)
	if _, limited := t.Deadline(); limited || *tries == 0 {
		return
	}
	s = s.reduced(func(smaller scenario) bool {
		for range *tries {
			if simulate(t, smaller, dir+"-trial").breaks(v.Rule) {
				return errors.Join(os.RemoveAll(dir+"-reduced"), os.Rename(dir+"-trial", dir+"-reduced")) == nil
			}
			smaller.Schedule += given[uint64](smaller.replays(), 1)
		}
		return false
	})
	t.Logf("seed %d needs only:\n%v\nsaved in %s-reduced", s.Seed, s, dir)
}

// TestSaved runs the scenarios that have found faults.
func TestSaved(t *testing.T) {
	if !*saved {
		t.Skip("needs -saved")
	}
	files, err := os.ReadDir("testdata")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		t.Run(f.Name(), func(t *testing.T) {
			t.Parallel()
			var s scenario
			if err := fromJSON(filepath.Join("testdata", f.Name()), &s); err != nil {
				t.Fatal(err)
			}
			for _, s := range scheduled(t, s) {
				dir := filepath.Join(*failures, s.named(f.Name()))
				if r := simulate(t, s, dir); len(r.Violations) > 0 {
					explain(t, s, r.Violations[0], dir)
				}
			}
		})
	}
}
