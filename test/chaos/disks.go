//go:build linux

package chaos

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/test/kit/testdisk"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Before most power cuts, every sync takes slowSync for up to slowFor. That widens the moments in
// which one write is on the disk and another is not.
const (
	slowSync = 150 * time.Millisecond
	slowFor  = 600 * time.Millisecond
)

// mount gives the node a file system and a boot id of its own.
func (n *node) mount(size int64) (err error) {
	if n.disk, err = testdisk.Make(filepath.Join(n.dir, n.name()), size); err != nil {
		return err
	}
	return testdisk.Reboot(n.bootFile())
}

func (n *node) bootFile() string { return filepath.Join(n.dir, n.name()+".boot") }

// cutPower is cutNow, mostly after some slow syncs.
func cutPower(f Fault, nodes ...*node) error {
	rng := newSource(uint64(f.At), 'c')
	errs, releases := make([]error, len(nodes)), make([]func(), len(nodes))
	if rng.IntN(4) > 0 {
		var attaching sync.WaitGroup
		for i, n := range nodes {
			attaching.Go(func() { releases[i], errs[i] = n.slowSyncs(slowSync) })
		}
		attaching.Wait()
		time.Sleep(rng.between(0, slowFor))
	}
	return errors.Join(errors.Join(errs...), cutNow(rng, nodes, releases...))
}

// cutNow ends the nodes at the same moment. Their disks keep what was synced and a random part of the
// rest. releases are those of slowSyncs, or nil.
func cutNow(rng source, nodes []*node, releases ...func()) error {
	for _, n := range nodes {
		n.Signal(syscall.SIGKILL)
	}
	for _, release := range releases {
		if release != nil {
			release()
		}
	}
	var errs []error
	for _, n := range nodes {
		n.Kill()
		errs = append(errs, n.disk.WriteBack(rng.Rand), n.disk.Cut(), n.disk.Remount(), testdisk.Reboot(n.bootFile()))
	}
	return errors.Join(errs...)
}

// slowSyncs delays each of the node's syncs until release is called.
func (n *node) slowSyncs(delay time.Duration) (release func(), err error) {
	const calls = "fsync,fdatasync,msync"
	strace := exec.Command("strace", "-f", "-o", os.DevNull, "-e", "trace="+calls,
		"-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds()), "-p", fmt.Sprint(n.PID()))
	stderr, err := strace.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := strace.Start(); err != nil {
		return nil, err
	}
	release = func() {
		_ = strace.Process.Kill() // it may have ended with the node
		_ = strace.Wait()         // reports the signal
	}
	said := bufio.NewReader(stderr)
	if line, _ := said.ReadString('\n'); !strings.Contains(line, "attached") {
		release()
		return nil, fmt.Errorf("strace: %q", line)
	}
	go func() { _, _ = io.Copy(io.Discard, said) }()
	return release, nil
}

func (n *node) failDisk() error {
	n.failing.Store(true)
	return n.disk.Fail()
}

// mendDisk ends failDisk. It starts the node if the errors have ended it, as a service manager would.
func (n *node) mendDisk() error {
	defer n.failing.Store(false)
	if err := n.disk.Mend(); err != nil {
		return err
	}
	if hadBusError(n.logOfLastRun()) { // the process keeps its ports while it lists its goroutines
		if _, err := n.Wait(testwait.Patience); err != nil {
			return err
		}
	}
	if n.Listening(n.amqp) == nil || n.Running() {
		return nil
	}
	return n.Start()
}

// busError is what the Go runtime says of SIGBUS.
const busError = "fatal error: fault"

func hadBusError(log string) bool { return strings.Contains(log, busError+"\n[signal SIGBUS") }

func (n *node) logOfLastRun() string {
	log := n.Log(0)
	return log[max(strings.LastIndex(log, "msg=starting "), 0):]
}

// endedByDisk reports whether a failing disk explains the end of a process. A node refuses to start
// on such a disk, and gets SIGBUS if the errors begin while the store copies to a memory map.
func (n *node) endedByDisk(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || !n.failing.Load() {
		return false
	}
	log := n.logOfLastRun()
	if hadBusError(log) {
		n.busErrors.Add(1)
		return true
	}
	const cannotCreate, ioError = 73, 74
	return (exit.ExitCode() == cannotCreate || exit.ExitCode() == ioError) && !strings.Contains(log, "msg=started ")
}

// snapshot copies the data directory as it is at one moment.
func (n *node) snapshot() error {
	n.Signal(syscall.SIGSTOP)
	defer n.Signal(syscall.SIGCONT)
	for begin := time.Now(); !n.stopped(); time.Sleep(time.Millisecond) {
		if time.Since(begin) > testwait.Patience {
			return errors.New("the process does not stop")
		}
	}
	if out, err := exec.Command("cp", "-a", n.dataDir(), n.dataDir()+".snapshot").CombinedOutput(); err != nil {
		return fmt.Errorf("cp: %w: %s", err, out)
	}
	return nil
}

// stopped reports whether no thread of the process runs.
func (n *node) stopped() bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", n.PID())) // the pattern is valid
	for _, name := range threads {
		if stat, err := os.ReadFile(name); err == nil && !strings.Contains(string(stat), ") T ") {
			return false
		}
	}
	return true
}

// rollBack ends the node and replaces its data with the snapshot.
func (n *node) rollBack() error {
	n.Kill()
	n.damaged.Store(true)
	n.rolledBack.Store(true)
	return errors.Join(os.RemoveAll(n.dataDir()), os.Rename(n.dataDir()+".snapshot", n.dataDir()))
}

// backlogs is the number of classic queues that get single messages and have no consumer. One of
// them is nearly always rewriting its small blocks.
const backlogs = 24

func backlogQueue(i int) string { return fmt.Sprint("backlog-", i) }

// startBacklogs starts the publishers of those queues.
func (w *workers) startBacklogs() {
	for _, n := range w.nodes {
		p := &publisher{w: w, s: w.session("backlog", n), rng: w.rng(uint64(3000 + n.index)), next: func(rng *rand.Rand) Op {
			return Op{Name: backlogQueue(rng.IntN(backlogs))}
		}}
		w.done.Go(p.run)
	}
}
