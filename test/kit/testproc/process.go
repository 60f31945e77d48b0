// Package testproc builds this repository's programs for tests, and runs brokers as processes that
// a test can kill, pause and restart. Package testnode runs nodes inside the test process.
package testproc

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Process is a broker that is started again and again, with the same arguments or changed ones.
// Whoever changes its fields does so while nobody starts it; its methods are safe for concurrent
// use. It never outlives the process that started it.
type Process struct {
	Program string
	Args    []string
	Env     []string // beside what [Environment] has
	LogFile string   // what the process writes is added to it
	// Lost is told of each process that ended although nobody had asked it to by a signal. It may
	// be nil.
	Lost func(error)

	mu   sync.Mutex
	last *run // nil before the first start
}

// run is one process.
type run struct {
	cmd   *exec.Cmd
	asked bool          // Process.mu guards it
	ended chan struct{} // closed when the process is gone
	err   error         // of Wait; valid once ended is closed
}

// Start runs the program. It does not wait until that is of use.
func (p *Process) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last.running() {
		return fmt.Errorf("process %d runs already", p.last.cmd.Process.Pid)
	}
	log, err := os.OpenFile(p.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	cmd := exec.Command(p.Program, p.Args...)
	cmd.Env = append(Environment(), p.Env...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = attributes()
	r := &run{cmd: cmd, ended: make(chan struct{})}
	begun := make(chan error)
	go p.keep(r, log, begun)
	if err := <-begun; err != nil {
		return err
	}
	p.last = r
	return nil
}

// keep starts a process and waits for its end. The system ends a child with the thread that started
// it, so that thread stays.
func (p *Process) keep(r *run, log *os.File, begun chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer log.Close()
	err := r.cmd.Start()
	begun <- err
	if err != nil {
		return
	}
	r.err = r.cmd.Wait()
	p.mu.Lock()
	asked := r.asked
	p.mu.Unlock()
	if !asked && p.Lost != nil {
		p.Lost(r.err)
	}
	close(r.ended)
}

func (r *run) running() bool {
	if r == nil {
		return false
	}
	select {
	case <-r.ended:
		return false
	default:
		return true
	}
}

func (p *Process) current() *run {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last
}

// Running reports whether there is a process.
func (p *Process) Running() bool { return p.current().running() }

// PID returns the id of the process, 0 if there is none.
func (p *Process) PID() int {
	if r := p.current(); r.running() {
		return r.cmd.Process.Pid
	}
	return 0
}

// Signal sends a signal to the process, if there is one.
func (p *Process) Signal(s syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.last.running() {
		return
	}
	switch s {
	case syscall.SIGKILL, syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT:
		p.last.asked = true
	}
	_ = p.last.cmd.Process.Signal(s) // an error means that it is gone
}

// Kill ends the process at once and waits until it is gone.
func (p *Process) Kill() {
	if r := p.current(); r.running() {
		p.Signal(syscall.SIGKILL)
		<-r.ended
	}
}

// Wait waits until the process is gone, and returns how it ended. The error says that it still runs
// after limit.
func (p *Process) Wait(limit time.Duration) (*os.ProcessState, error) {
	r := p.current()
	if r == nil {
		return nil, errors.New("never started")
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-r.ended:
		return r.cmd.ProcessState, nil
	case <-timer.C:
		return nil, fmt.Errorf("process %d still runs after %s", r.cmd.Process.Pid, limit)
	}
}

// Listening waits until the process accepts connections at a TCP address.
func (p *Process) Listening(address string) error {
	r := p.current()
	for begin := time.Now(); ; {
		conn, err := net.DialTimeout("tcp", address, time.Second)
		if err == nil {
			return conn.Close()
		}
		select {
		case <-r.ended:
			return fmt.Errorf("%s ended before it accepted connections: %s", p.Program, r.cmd.ProcessState)
		case <-time.After(2 * time.Millisecond):
		}
		if time.Since(begin) > testwait.Patience {
			return fmt.Errorf("no connections to %s after %s: %w", address, testwait.Patience, err)
		}
	}
}

// Log returns what all processes have written since offset bytes, nothing if there was none.
func (p *Process) Log(offset int) string {
	content, err := os.ReadFile(p.LogFile)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err.Error()
	}
	return string(content[min(offset, len(content)):])
}

// Line waits for a line of the log that begins after offset bytes and has all parts. It returns the
// offset of the next one.
func (p *Process) Line(offset int, parts ...string) (next int, err error) {
	r := p.current()
	for begin := time.Now(); ; {
		gone := !r.running() // before the log is read, so that nothing is missing from it
		for line := range strings.Lines(p.Log(offset)) {
			if !strings.HasSuffix(line, "\n") {
				break
			}
			offset += len(line)
			if hasAll(line, parts) {
				return offset, nil
			}
		}
		if gone || time.Since(begin) > testwait.Patience {
			return offset, fmt.Errorf("no line with %q in the log after %s (the process runs: %t)", parts, time.Since(begin), !gone)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

func hasAll(line string, parts []string) bool {
	for _, part := range parts {
		if !strings.Contains(line, part) {
			return false
		}
	}
	return true
}
