//go:build chaos && linux

package chaos

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testdisk"
)

var (
	duration = flag.Duration("duration", time.Minute, "how long rounds of faults go on, all together")
	length   = flag.Duration("round", time.Minute, "longest round; each has its own cluster and seed")
	clusters = flag.Int("clusters", 1, "how many rounds of TestChaos go on at a time; with more than one only their ends are told")
	seed     = flag.Uint64("seed", 0, "seed of the first round, 0 for a new one; the others count up from it")
	only     = flag.String("faults", "", "kinds of faults for TestChaos, separated by commas; default: all")
	quorum   = flag.Bool("quorum", false, "TestChaos uses quorum queues alone for messages")
	streamed = flag.Bool("streams", false, "TestChaos uses streams: alone, or with -quorum beside quorum queues")
	devices  = flag.Bool("mqtt", false, "TestChaos uses MQTT clients: alone, or with -quorum beside quorum queues")
	grouped  = flag.Bool("groups", false, "TestChaos uses queues with message groups instead of the others")
	disks    = flag.Bool("disks", false, "TestChaos gives the nodes real file systems, and uses queues, streams and MQTT together; needs root")
	alone    = flag.Bool("alone", false, "TestChaos runs one node, with -disks, and only cuts its power")
	fanout   = flag.Bool("broadcasts", false, "TestChaos also publishes large messages to many queues at once")
	fills    = flag.Int("fills", 0, "how often TestFullDisks fills the disks without a restart; needs root")
	planting = flag.Duration("planted", 15*time.Second, "length of the rounds that must find a planted bug")
	program  = flag.String("brokerd", "", "the program for TestChaos and TestFullDisks; default: it is built")
	race     = flag.Bool("race-brokerd", false, "build brokerd with the race detector")
	keep     = flag.String("keep", "", "directory for what is left of each round; default: a temporary one, kept on failure")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *disks = *disks || *alone; *disks {
		*streamed, *devices = true, true
	}
	if *disks || *fills > 0 {
		if err := errors.Join(testdisk.Usable(), testdisk.Isolate()); err != nil {
			log.Fatal(err)
		}
	}
	goleak.VerifyTestMain(m)
}

// roundSlack is what a round takes besides its faults, at most: start, recovery, drain and check.
const roundSlack = 5 * time.Minute

// directory returns a place for the rounds of a test. It goes away when the test has passed.
func directory(t *testing.T) string {
	t.Helper()
	if *keep != "" {
		return filepath.Join(*keep, t.Name())
	}
	dir, err := os.MkdirTemp("", "brokerd-chaos-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			_ = os.RemoveAll(dir)
		}
	})
	return dir
}

func firstSeed() uint64 {
	if *seed != 0 {
		return *seed
	}
	return uint64(time.Now().UnixNano() % 1e9)
}

// chosenFaults returns the kinds that the flag names.
func chosenFaults(t *testing.T) (kinds []FaultKind) {
	t.Helper()
	all := AllFaults()
	if *disks {
		all = append(all, DiskFaults()...)
	}
	if *quorum || !*disks && (*streamed || *devices) {
		all = append(all, DataFaults()...)
	}
	if *alone {
		all = []FaultKind{Blackout}
	}
	if *only == "" {
		return all
	}
	if *disks && !*alone && !*grouped {
		all = append(all, LagFaults()...)
	}
	for name := range strings.SplitSeq(*only, ",") {
		if !slices.Contains(all, FaultKind(name)) {
			t.Fatalf("fault %q: want some of %v", name, all)
		}
		kinds = append(kinds, FaultKind(name))
	}
	return kinds
}

// runRound does a round, and tells what goes on in it if that is wanted. The error says that it was
// not possible.
func runRound(t *testing.T, o Options, tell bool) (*Report, error) {
	ctx, cancel := context.WithTimeout(t.Context(), o.Length+roundSlack)
	defer cancel()
	if begin := time.Now(); tell {
		o.Log = func(line string) { fmt.Printf("    [%6.2fs] %s\n", time.Since(begin).Seconds(), line) }
		fmt.Printf("%s", NewPlan(o.Seed, Nodes, o.Length, o.Faults))
	}
	report, err := Run(ctx, o)
	if err != nil {
		return nil, fmt.Errorf("seed %d: round not done: %w; see %s", o.Seed, err, o.Dir)
	}
	return report, nil
}

// TestChaos runs rounds of faults for a while and checks each.
func TestChaos(t *testing.T) {
	dir := directory(t)
	if err := os.MkdirAll(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	brokerd := *program
	if brokerd == "" {
		var err error
		if brokerd, err = Build(t.Context(), dir, "", *race); err != nil {
			t.Fatal(err)
		}
	}
	kinds, left := chosenFaults(t), *duration
	// The links of all clusters go through this process, which must get as much of the machine as
	// one for each would.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(*clusters, 1) * runtime.GOMAXPROCS(0)))
	var running sync.WaitGroup
	var clean atomic.Int64
	rounds, slots := 0, make(chan struct{}, max(*clusters, 1))
	for s := firstSeed(); left >= 5*time.Second; s++ {
		if slots <- struct{}{}; t.Failed() && *clusters <= 1 {
			break
		}
		o := Options{
			Program: brokerd, Dir: filepath.Join(dir, fmt.Sprintf("seed-%d", s)), Seed: s, Length: min(left, *length), Faults: kinds,
			QuorumOnly: *quorum, Streams: *streamed, MQTT: *devices, Groups: *grouped, Links: true, Disks: *disks, Alone: *alone,
			Broadcasts: *fanout, Origin: OriginOf(s),
			ShortLogs: *program == "" && (s%2 == 1 || !*disks && (*streamed || *devices)),
		}
		left -= o.Length
		rounds++
		running.Go(func() {
			defer func() { <-slots }()
			if checkRound(t, o) {
				clean.Add(1)
			}
		})
	}
	running.Wait()
	fmt.Printf("%d of %d rounds were clean\n", clean.Load(), rounds)
}

// checkRound does a round of TestChaos, and says whether it was clean.
func checkRound(t *testing.T, o Options) bool {
	report, err := runRound(t, o, *clusters <= 1)
	if err != nil {
		t.Error(err)
		return false
	}
	if o.usesQueues() && (report.Over10[Publish] == 0 || report.Over10[Deliver] == 0) {
		t.Errorf("the clients of AMQP 1.0 have not worked: %v", report.Over10)
	}
	n := len(report.Verdict.Violations)
	if *clusters <= 1 || n > 0 {
		fmt.Printf("\n%s\n", report)
	} else {
		fmt.Printf("seed %d: clean, %d faults, %d messages confirmed\n", o.Seed, len(report.Plan.Faults), report.Verdict.Confirmed)
	}
	if n > 0 {
		t.Errorf("%d violations with seed %d: replay with -seed %d -duration %s -faults %q; history, report and logs are in %s\nthe first is %s",
			n, o.Seed, o.Seed, o.Length, *only, o.Dir, report.Verdict.Violations[0])
	} else if *keep == "" {
		_ = os.RemoveAll(o.Dir) // hours of rounds would fill the disk
	}
	return n == 0
}

// TestFullDisks has a cluster fill its disks again and again.
func TestFullDisks(t *testing.T) {
	if *fills == 0 {
		t.Skip("needs -fills")
	}
	o := Options{Program: *program, Dir: directory(t), Seed: firstSeed(), Log: func(line string) { fmt.Println(line) }}
	if o.Program == "" {
		var err error
		if o.Program, err = Build(t.Context(), t.TempDir(), "", *race); err != nil {
			t.Fatal(err)
		}
	}
	if err := Fill(t.Context(), o, *fills); err != nil {
		t.Errorf("%v\nrepeat the load with -seed %d; logs and disk images are in %s", err, o.Seed, o.Dir)
	}
}

// TestFindsPlanted requires that bugs are found that are in the broker on purpose.
func TestFindsPlanted(t *testing.T) {
	const plantedRounds = 8
	program, err := Build(t.Context(), t.TempDir(), "planted", false)
	if err != nil {
		t.Fatal(err)
	}
	for _, bug := range []struct {
		fault  planted.Fault
		uses   string // "quorum", "streams", "mqtt" or "groups", as the flags; "" for all queues
		faults []FaultKind
		rules  []string // one of them must be broken
	}{
		{planted.ConfirmEarly, "", []FaultKind{Kill, KillAll}, []string{"lost"}},
		{planted.ApplyEarly, "", AllFaults(), []string{"names"}},
		{planted.CommitEarly, "quorum", []FaultKind{Isolate, Strand}, []string{"lost"}},
		{planted.CommitEarly, "streams", []FaultKind{Isolate, Strand}, []string{"lost", "changed"}},
		{planted.ForgetHolders, "groups", []FaultKind{Move}, []string{"shared"}},
		{planted.ResumeAtEnd, "streams", []FaultKind{Isolate}, []string{"gap"}},
		{planted.ForgetIDs, "mqtt", []FaultKind{Kill}, []string{"repeat", "lost"}},
	} {
		t.Run(strings.TrimSpace(string(bug.fault)+" "+bug.uses), func(t *testing.T) {
			dir, first := directory(t), firstSeed()
			for s := first; s < first+plantedRounds; s++ { // the faults of a round may spare the node with the bug
				report, err := runRound(t, Options{Program: program, Dir: filepath.Join(dir, fmt.Sprint("round-", s)), Seed: s, Length: *planting, Planted: bug.fault,
					Faults: bug.faults, QuorumOnly: bug.uses == "quorum", Streams: bug.uses == "streams", MQTT: bug.uses == "mqtt", Groups: bug.uses == "groups"}, true)
				if err != nil {
					t.Fatal(err)
				}
				if slices.ContainsFunc(report.Verdict.Violations, func(v contract.Violation) bool { return slices.Contains(bug.rules, v.Rule) }) {
					t.Logf("seed %d: %d violations, the first is %s", s, len(report.Verdict.Violations), report.Verdict.Violations[0])
					return
				}
			}
			t.Errorf("the planted bug %s was not found with %d seeds from %d on; histories, reports and logs are in %s", bug.fault, plantedRounds, first, dir)
		})
	}
}
