package simulation

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

var (
	replay  = flag.String("replay", "", "run the scenario in this directory, and leave the history there")
	keepAll = flag.Bool("keep", false, "keep the files of runs that pass, too")
)

// The files of a run.
const (
	scenarioFile = "scenario.json"
	resultFile   = "result.json"
	historyFile  = "history.txt"
	witnessFile  = "witness.txt"
	logFile      = "nodes.log"
	outputFile   = "output.txt"
)

type result struct {
	Violations []contract.Violation
	Done       []event // those that were carried out, with their real times
	Transfers  transfers
	Confirmed  int
	Tally      contract.Tally
	Digest     [sha256.Size]byte // of the history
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
	if w.replays() && os.Getenv(scheduleVariable) == "" { // the runtime reads it at its start
		dir, err := filepath.Abs(*replay)
		output, failed := command(t, w.scenario, dir).CombinedOutput()
		if err := cmp.Or(err, failed); err != nil {
			t.Errorf("%v\n%s", err, output)
		}
		return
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
		history := []byte(w.History.String())
		r.Digest = sha256.Sum256(history)
		save(historyFile, history)
		if t.Failed() {
			save(witnessFile, []byte(w.witness.String()))
		}
		if w.cluster != nil {
			r.Transfers = transfersIn(w.log())
			save(logFile, []byte(w.log()))
		}
		save(resultFile, toJSON(r))
	}()
	testcluster.HealthyRoom = 3 << 30 // nodes tell each other of their room
	testcluster.Run(t, w.run)
}

// simulate runs a scenario in a process of its own, so that a panic is a result like any other, and
// all memory is that of the run. It moves the files of a failure to keep, unless that is empty.
// With -keep it does so for any run.
func simulate(t *testing.T, s scenario, keep string, environment ...string) (r result) {
	dir := t.TempDir()
	defer os.RemoveAll(dir)
	if err := os.WriteFile(filepath.Join(dir, scenarioFile), toJSON(s), 0o600); err != nil {
		t.Error(err)
	}
	child := command(t, s, dir)
	child.Env = append(child.Env, environment...)
	output, err := child.CombinedOutput()
	if err = cmp.Or(err, fromJSON(filepath.Join(dir, resultFile), &r)); err != nil && len(r.Violations) == 0 {
		r.Violations = []contract.Violation{{Rule: "crash", Detail: fmt.Sprintf("%v\n%.800s", err, output)}}
	}
	if (err != nil || *keepAll) && keep != "" {
		if err := errors.Join(os.WriteFile(filepath.Join(dir, outputFile), output, 0o600), os.RemoveAll(keep), os.CopyFS(keep, os.DirFS(dir))); err != nil {
			t.Error(err)
		}
	}
	return r
}

// command returns the process that runs s, which is saved in dir.
func command(t *testing.T, s scenario, dir string) *exec.Cmd {
	program, err := os.Executable()
	if err != nil {
		t.Error(err)
	}
	child := exec.CommandContext(t.Context(), program, "-test.run=^TestReplay$", "-test.timeout=10m", "-replay", dir)
	child.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=300") // one thread is the fastest
	switch {
	case s.replays():
		// Paths are keys of maps, so each run must have the same ones.
		child.Dir = t.TempDir()
		child.Env = append(child.Env, fmt.Sprintf("%s=%d/%d", scheduleVariable, s.Seed, s.Schedule), "TMPDIR=/proc/self/cwd", "TEST_MEMORY_DIR=")
	case s.Seed%8 == 0: // two threads also interleave goroutines between their waits
		child.Env = append(child.Env, "GOMAXPROCS=2")
	}
	return child
}
