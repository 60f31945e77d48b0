package simulation

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var (
	seeds     = flag.Uint64("seeds", 0, "run this many seeds instead of the fixed ones")
	firstSeed = flag.Uint64("seed", 0, "the first of them; 0 chooses one at random")
	failures  = flag.String("failures", filepath.Join(os.TempDir(), "brokerd-simulation"), "where failed runs are kept")
	tries     = flag.Int("tries", 2, "how often a smaller scenario runs while a failure is reduced; 0 reduces none")
	replay    = flag.String("replay", "", "run the scenario in this directory, and leave the history there")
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

var fixedSeeds = []uint64{1, 2, 3, 4}

// The files of a run.
const (
	scenarioFile = "scenario.json"
	resultFile   = "result.json"
	historyFile  = "history.txt"
	logFile      = "nodes.log"
	outputFile   = "output.txt"
)

type result struct {
	Violations []contract.Violation
	Done       []event // those that were carried out, with their real times
	Transfers  transfers
	Confirmed  int
	Tally      contract.Tally
}

func (r result) breaks(rule string) bool {
	return slices.ContainsFunc(r.Violations, func(v contract.Violation) bool { return v.Rule == rule })
}

func fromJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	return cmp.Or(err, json.Unmarshal(b, v))
}

// TestReplay is the process of one run.
func TestReplay(t *testing.T) {
	if *replay == "" {
		t.Skip("needs -replay")
	}
	w := new(world)
	if err := fromJSON(filepath.Join(*replay, scenarioFile), &w.scenario); err != nil {
		t.Fatal(err)
	}
	save := func(name string, b []byte) {
		if err := os.WriteFile(filepath.Join(*replay, name), b, 0o600); err != nil {
			t.Error(err)
		}
	}
	defer func() {
		w.noteWitnessed()
		w.CheckAborted()
		r := result{Violations: w.Violations, Tally: w.Tally}
		for _, i := range w.Incidents {
			if i.Err == nil {
				r.Done = append(r.Done, event{Part: part(i.Name), At: i.From, For: i.To - i.From})
			}
		}
		for _, l := range w.lanes {
			r.Confirmed += len(slices.DeleteFunc(slices.Clone(l.Publishes), func(p *contract.Publish) bool { return p.Outcome != contract.Confirmed }))
		}
		for _, v := range r.Violations {
			t.Errorf("%s: %s", v.Rule, v.Detail)
		}
		save(historyFile, []byte(w.History.String()))
		if w.cluster != nil {
			r.Transfers = transfersIn(w.log())
			save(logFile, []byte(w.log()))
		}
		save(resultFile, toJSON(r))
	}()
	testcluster.Run(t, w.run)
}

// simulate runs a scenario in a process of its own, so that a panic is a result like any other, and
// all memory is that of the run. It moves the files of a failure to keep, unless that is empty.
func simulate(t *testing.T, s scenario, keep string, environment ...string) (r result) {
	dir := t.TempDir()
	defer os.RemoveAll(dir)
	if err := os.WriteFile(filepath.Join(dir, scenarioFile), toJSON(s), 0o600); err != nil {
		t.Error(err)
	}
	// One thread is the fastest. Two also interleave goroutines between their waits.
	threads := 1
	if s.Seed%8 == 0 {
		threads = 2
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestReplay$", "-test.timeout=10m", "-replay", dir)
	child.Env = slices.Concat(os.Environ(), environment, []string{fmt.Sprint("GOMAXPROCS=", threads), "GOGC=300"})
	output, err := child.CombinedOutput()
	if err = cmp.Or(err, fromJSON(filepath.Join(dir, resultFile), &r)); err != nil && len(r.Violations) == 0 {
		r.Violations = []contract.Violation{{Rule: "crash", Detail: fmt.Sprintf("%v\n%.800s", err, output)}}
	}
	if err != nil && keep != "" {
		if err := errors.Join(os.WriteFile(filepath.Join(dir, outputFile), output, 0o600), os.RemoveAll(keep), os.CopyFS(keep, os.DirFS(dir))); err != nil {
			t.Error(err)
		}
	}
	return r
}

func TestSeeds(t *testing.T) {
	if *seeds == 0 && !testwait.Thorough() {
		t.Skip("needs -seeds or THOROUGH=1")
	}
	list := fixedSeeds
	if *seeds > 0 {
		list = []uint64{cmp.Or(*firstSeed, rand.Uint64N(1e9))}
		for i := range *seeds - 1 {
			list = append(list, list[i]+1)
		}
	}
	var mu sync.Mutex
	met, passed, messages := coverage{}, 0, 0
	var series contract.Series
	var snapshots transfers
	had := map[part]int{}
	var all errgroup.Group
	all.SetLimit(runtime.GOMAXPROCS(0))
	for _, seed := range list {
		all.Go(func() error {
			s, dir := newScenario(seed, focus), filepath.Join(*failures, fmt.Sprint(seed))
			r := simulate(t, s, dir)
			if len(r.Violations) > 0 {
				explain(t, s, r.Violations[0], dir)
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			met.add(s, r.Done)
			series = append(series, r.Tally)
			for _, p := range counted {
				if (scenario{Events: r.Done}).plans(p) || (s.plans(p) && (lasting.has(p) || habits.has(p))) {
					had[p]++
				}
			}
			had[rabbitMode] += given(s.RabbitMode, 1)
			snapshots.add(r.Transfers)
			passed, messages = passed+1, messages+r.Confirmed
			if passed%seriesLength == 0 {
				t.Logf("%d seeds have passed, with these weaknesses so far: %q", passed, weaknesses(series, len(list)))
			}
			return nil
		})
	}
	_ = all.Wait() // the runs report to t
	t.Logf("\n%v%v", series.Sum(), snapshots)
	if len(list) >= seriesLength && passed == len(list) {
		for _, weakness := range weaknesses(series, passed) {
			t.Error(weakness)
		}
	}
	if len(had) > 0 {
		t.Logf("passed seeds with: %v", had)
	}
	if *seeds > 0 {
		table, pairs, possible := met.table()
		t.Logf("%s%d of %d seeds from %d passed, with %d confirmed messages; %d of %d possible pairs have met",
			table, passed, len(list), list[0], messages, pairs, possible)
	}
}

// standbySeries is how many seeds it takes until each of standbyRules surely has a case.
const standbySeries = 100

// weaknesses describes where a series has proved too little. One with a narrower focus has no bounds.
func weaknesses(series contract.Series, seeds int) []string {
	switch {
	case len(focus) == 0:
		return series.Weaknesses(seriesRules)
	case slices.Equal(focus, parts{standby}) && seeds >= standbySeries:
		return series.StandbyWeaknesses(standbyRules)
	}
	return nil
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
			dir := filepath.Join(*failures, f.Name())
			if r := simulate(t, s, dir); len(r.Violations) > 0 {
				explain(t, s, r.Violations[0], dir)
			}
		})
	}
}
