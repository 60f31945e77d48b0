// Package raftread keeps a read error of a log from ending the process, or from keeping a processor
// busy. The Raft library repeats most reads that fail, some of them at once, but panics in two places:
// when it starts, and when it applies entries.
package raftread

import (
	"runtime"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/diskread"
)

// New is raft.NewRaft. It returns a read error with its cause. The library reads the log before it
// starts a goroutine, so a failed attempt leaves nothing behind.
func New(config *raft.Config, fsm raft.FSM, log raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore,
	transport raft.Transport) (r *raft.Raft, err error) {
	defer func() {
		p := recover()
		if cause, ok := p.(error); ok && diskread.Failed(cause) {
			err = cause
		} else if p != nil {
			panic(p)
		}
	}()
	reads := new(pace)
	if r, err = raft.NewRaft(config, fsm, pacedLog{log, reads}, stable, pacedSnapshots{snapshots, reads}, transport); err != nil {
		return nil, diskread.Retyped(err)
	}
	reads.running.Store(true)
	return r, nil
}

// Applying reports whether Raft has called GetLog on this goroutine in order to apply the entry.
// GetLog must then return no error. It may wait, or stop the state machine for good and return a
// no-op. No other reader may get that no-op, and only the stack tells the readers apart.
func Applying() bool {
	var callers [16]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if strings.HasSuffix(frame.Function, "/raft.(*Raft).processLogs") {
			return true
		}
	}
	return false
}
