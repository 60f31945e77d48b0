package perf

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Cost is what the processes of Options.BrokerPIDs have used after the warm-up. A message is a
// delivery, or a publish if there was none.
type Cost struct {
	Cores     float64 `json:"cpu_cores"` // busy on average
	CPU       float64 `json:"cpu_per_message_us"`
	DiskBytes float64 `json:"disk_bytes_per_message"`
	// Syncs counts the cache flushes of all disks of the machine. A disk without a volatile cache
	// has none.
	Syncs float64 `json:"syncs_per_message"`
}

// brokerUsage holds counters of Linux.
type brokerUsage struct {
	seconds, written, flushes float64
	err                       error
}

// ticksPerSecond is the unit of times in /proc.
const ticksPerSecond = 100

func readBrokerUsage(pids []int) (u brokerUsage) {
	if len(pids) == 0 {
		return u
	}
	for _, pid := range pids {
		ticks, statErr := sumFields(fmt.Sprintf("/proc/%d/stat", pid), ")", 11, 12)
		written, ioErr := sumFields(fmt.Sprintf("/proc/%d/io", pid), "\nwrite_bytes:", 0)
		if err := cmp.Or(statErr, ioErr); err != nil {
			return brokerUsage{err: fmt.Errorf("measuring the broker's process %d: %w", pid, err)}
		}
		u.seconds, u.written = u.seconds+ticks/ticksPerSecond, u.written+written
	}
	devices, _ := filepath.Glob("/sys/block/*/device") // the pattern is valid
	for _, d := range devices {
		n, _ := sumFields(filepath.Join(filepath.Dir(d), "stat"), "", 15) // old kernels do not count them
		u.flushes += n
	}
	return u
}

// sumFields adds up numbers of a file. Fields count from 0, behind the last mark unless that is empty.
func sumFields(file, mark string, indexes ...int) (sum float64, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	text := string(b)
	if at := strings.LastIndex(text, mark); mark != "" && at >= 0 {
		text = text[at+len(mark):]
	}
	fields := strings.Fields(text)
	for _, i := range indexes {
		if i >= len(fields) {
			return 0, fmt.Errorf("%s has too few fields", file)
		}
		n, err := strconv.ParseFloat(fields[i], 64)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", file, err)
		}
		sum += n
	}
	return sum, nil
}

// costSince returns the cost of the messages of r, or nil if there were none or a process has ended.
func (u brokerUsage) costSince(base brokerUsage, r *Report) *Cost {
	n := float64(cmp.Or(r.Received.Total, r.Published.Total))
	if u.err != nil || base.err != nil || n == 0 || r.Elapsed == 0 {
		return nil
	}
	seconds := u.seconds - base.seconds
	return &Cost{Cores: seconds / r.Elapsed, CPU: seconds * 1e6 / n, DiskBytes: (u.written - base.written) / n, Syncs: (u.flushes - base.flushes) / n}
}
