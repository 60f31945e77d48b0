package socket

import (
	"errors"
	"io"
	"runtime"
	"sync/atomic"
	"testing"
	"time"
)

// With one processor, which is never without work, who waits for the network has a turn after a
// poll or two. The runtime's watchdog looks for what is there to read every 10 ms only, which is
// thousands of turns.
func TestPollWakesReaders(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for name, open := range map[string]func() (loop, error){"own": openLoop, "datagrams": openDatagrams} {
		t.Run(name, func(t *testing.T) {
			g := &pollBarrier{open: open}
			for round := range 100 {
				if polls := pollsToWake(t, g); polls > 5 {
					t.Fatalf("round %d: somebody who had something to read had a turn after %d polls", round, polls)
				}
			}
		})
	}
}

// pollsToWake has a goroutine wait for something to read, and returns after how many polls it goes
// on. It makes no system call, in which the machine could hold it up.
func pollsToWake(t *testing.T, g *pollBarrier) (polls int) {
	c, err := openLoop()
	if err != nil {
		t.Fatal(err)
	}
	defer c.(io.Closer).Close()
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var waits, woken atomic.Bool
	go func() {
		_ = raw.Read(func(uintptr) bool { return waits.Swap(true) })
		woken.Store(true)
	}()
	for !waits.Load() {
		runtime.Gosched()
	}
	if _, err := c.Write([]byte{1}); err != nil {
		t.Fatal(err)
	}
	for ; !woken.Load(); polls++ {
		g.poll()
	}
	return polls
}

// Without a pipe everybody goes on all the same.
func TestPollWithoutLoop(t *testing.T) {
	g := &pollBarrier{open: func() (loop, error) { return nil, errors.New("no descriptors") }}
	g.poll()
	g.open = openLoop
	if !g.wait() {
		t.Error("the barrier does not recover")
	}
}

func TestTurns(t *testing.T) {
	before := rushing.Load()
	var r Turns
	at := time.Duration(0)
	next := func(took time.Duration) time.Duration { at += took; return r.Next(at) }
	r.Rest()
	if took := next(time.Second); took != 0 {
		t.Errorf("took %v after a wait, want 0", took)
	}
	if took := next(pollEvery / 2); took != pollEvery/2 || rushing.Load() != before {
		t.Errorf("took %v, want %v; %d rush, want %d", took, pollEvery/2, rushing.Load(), before)
	}
	if next(pollEvery); rushing.Load() != before+1 {
		t.Errorf("a reader that never waits is not counted")
	}
	r.Rest()
	if r.Rest(); rushing.Load() != before {
		t.Errorf("%d rush after the wait, want %d", rushing.Load(), before)
	}
}
