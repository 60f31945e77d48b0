package perf

import (
	"syscall"
	"time"
)

// shortSleep is the longest sleep that is worth a thread. Runtime timers wait in epoll_wait and may
// be over a millisecond late in an idle process, which would show in every latency.
const shortSleep = 2 * time.Millisecond

func sleepShort(d time.Duration) {
	ts := syscall.NsecToTimespec(int64(d))
	_ = syscall.Nanosleep(&ts, nil) // a signal makes it end early, which the caller's loop allows
}
