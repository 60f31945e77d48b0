//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/test/mutants/toggle"
)

// program is the test program of one package, with all mutants in it.
type program struct {
	dir, path string
	names     []string // of all its tests
	tests     []*test  // those that pass without a mutant, the fastest first
}

type test struct {
	name    string
	took    time.Duration
	reaches map[uint16]bool // the mutants that would change a result in it
}

// build compiles the tests in dir, and runs each once to see which mutants it reaches.
func build(dir, overlay string) (*program, error) {
	p := &program{dir: dir, path: filepath.Join(*work, strings.ReplaceAll(relative(dir), "/", "-")+".test")}
	if _, err := goCommand(dir, "test", "-c", "-vet=off", "-overlay", overlay, "-o", p.path); err != nil {
		return nil, err
	}
	out, err := p.execute(surveyLimit, "-test.list=^(Test|Example|Fuzz)")
	if err != nil {
		return nil, fmt.Errorf("listing the tests of %s: %w\n%s", dir, err, out)
	}
	p.names = strings.Fields(string(out))
	for _, name := range p.names {
		p.tests = append(p.tests, &test{name: name})
	}
	each(p.tests, func(t *test) {
		if err := p.survey(t); err != nil {
			log.Printf("%s of %s is left out, because it fails without a mutant: %.1000v", t.name, relative(dir), err)
		}
	})
	p.tests = slices.DeleteFunc(p.tests, func(t *test) bool { return t.reaches == nil })
	slices.SortFunc(p.tests, func(a, b *test) int { return cmp.Compare(a.took, b.took) })
	return p, nil
}

const surveyLimit = 10 * time.Minute

func (p *program) survey(t *test) error {
	trace := p.path + "." + t.name
	if err := writeFile(trace, nil); err != nil {
		return err
	}
	defer os.Remove(trace)
	began := time.Now()
	if out, err := p.execute(surveyLimit, p.only(t), toggle.Trace+"="+trace); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	t.took = time.Since(began)
	ids, err := os.ReadFile(trace)
	if err != nil {
		return err
	}
	t.reaches = map[uint16]bool{}
	for id := range slices.Chunk(ids, 2) {
		t.reaches[binary.BigEndian.Uint16(id)] = true
	}
	return nil
}

// only returns the flag that skips all other tests. With -run, testwait.Lengthy would let tests run
// that are no part of a plain go test.
func (p *program) only(t *test) string {
	others := slices.DeleteFunc(slices.Clone(p.names), func(name string) bool { return name == t.name })
	return "-test.skip=^(" + strings.Join(others, "|") + ")$"
}

// try runs the tests that reach m until one catches it. That test must fail with m, pass without it
// in the same time limit, and fail with it again. So neither luck nor a busy machine counts.
func (p *program) try(m *mutant) {
	chosen := fmt.Sprint(toggle.Chosen, "=", m.id)
	for _, t := range p.tests {
		if !t.reaches[m.id] {
			continue
		}
		m.tried++
		limit := 10*time.Second + 10*t.took
		if _, err := p.execute(limit, p.only(t), chosen); err == nil {
			continue
		}
		if _, err := p.execute(limit, p.only(t)); err != nil {
			continue
		}
		out, err := p.execute(limit+time.Minute, p.only(t), chosen) // a test that only waits out a timeout passes
		if err == nil {
			continue
		}
		m.caughtBy = fmt.Sprintf("%s of %s (%v)", t.name, relative(p.dir), err)
		fmt.Printf("caught   %d %v: %s\n", m.id, m, m.caughtBy)
		if err := writeFile(filepath.Join(*work, fmt.Sprint(m.id, ".log")), out); err != nil {
			log.Print(err)
		}
		return
	}
}

var errHangs = errors.New("hangs")

// confine limits a program to 4 GiB of memory.
const confine = `ulimit -d 4194304; exec "$@"`

// ownMounts returns the flag that ends a program's mounts with it, or 0 if it could mount nothing.
var ownMounts = sync.OnceValue(func() uintptr {
	probe := exec.Command("true")
	probe.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if probe.Run() != nil {
		return 0
	}
	return syscall.CLONE_NEWNS
})

// execute runs the program, and returns the start of its output. It removes the files and the
// processes that a crash leaves.
func (p *program) execute(limit time.Duration, flag string, env ...string) ([]byte, error) {
	temp, err := os.MkdirTemp("", "m")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(temp)
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var out head
	// The program's own timeout ends it if this process is interrupted.
	cmd := exec.CommandContext(ctx, "sh", "-c", confine, "sh", p.path, "-test.failfast", fmt.Sprint("-test.timeout=", 2*limit), flag)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = p.dir, &out, &out, time.Second
	cmd.Env = slices.Concat(cmd.Environ(), env, []string{"TMPDIR=" + temp, "RAPID_NOFAILFILE=true", "RAPID_SHRINKTIME=1ms"})
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Unshareflags: ownMounts()}
	err = cmd.Run()
	if err != nil && cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // usually the group is empty
	}
	if err != nil && ctx.Err() != nil {
		err = errHangs
	}
	return out, err
}

// head keeps the first MiB that is written to it.
type head []byte

func (h *head) Write(b []byte) (int, error) {
	*h = append(*h, b[:min(len(b), 1<<20-len(*h))]...)
	return len(b), nil
}
