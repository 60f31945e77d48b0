package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// meter reads what the broker and the load use between begin and end.
type meter struct {
	pids, disks []string
	compilers   []string // a JVM's threads that compile, whose time is shown apart
	peakKB      atomic.Int64
	first       reading
	counts      map[*atomic.Int64]int64
}

type reading struct {
	at                            time.Duration
	broker, compilers, load, idle float64 // seconds
	machine                       float64 // seconds of all cores
	written, flushes, sent        float64
}

const tick = 0.01 // seconds, the unit of /proc

func newMeter(pids, directories []string) *meter {
	m := &meter{pids: pids}
	for _, directory := range directories {
		m.disks = append(m.disks, diskStats(directory))
	}
	for _, pid := range pids {
		for _, path := range must(filepath.Glob("/proc/" + pid + "/task/*/stat")) {
			if strings.Contains(read(path), " CompilerThre") {
				m.compilers = append(m.compilers, path)
			}
		}
	}
	go func() {
		for range time.Tick(100 * time.Millisecond) {
			m.weigh()
		}
	}()
	return m
}

// diskStats returns the file with the counters of a directory's disk. Without a disk a sync would
// cost nothing, and the comparison would mislead.
func diskStats(directory string) string {
	var s syscall.Stat_t
	check(syscall.Stat(directory, &s))
	major, minor := (s.Dev>>8)&0xfff, (s.Dev&0xff)|((s.Dev>>12)&0xfff00)
	path := fmt.Sprintf("/sys/dev/block/%d:%d/stat", major, minor)
	if read(path) == "" {
		fail("the data directory is on no block device; set TMPDIR")
	}
	return path
}

// weigh notes the peak of memory. It leaves out mapped files, as they belong to the page cache that
// all brokers use.
func (m *meter) weigh() {
	var sum int64
	for _, pid := range m.pids {
		_, rest, alive := strings.Cut(read("/proc/"+pid+"/status"), "RssAnon:")
		if !alive {
			fail("the broker has ended")
		}
		sum += int64(field(rest, 0))
	}
	m.peakKB.Store(max(sum, m.peakKB.Load()))
}

func (m *meter) read() (r reading) {
	for _, pid := range m.pids {
		r.broker += processSeconds(must(strconv.Atoi(pid)))
		// The device "zone" links a host to the other hosts.
		_, link, ok := strings.Cut(read("/proc/"+pid+"/net/dev"), " zone")
		if ok && len(m.pids) > 1 {
			r.sent += field(link, 9)
		}
	}
	for _, path := range m.compilers {
		r.compilers += threadSeconds(path)
	}
	r.load = processSeconds(os.Getpid())
	machine, _, _ := strings.Cut(read("/proc/stat"), "\n")
	for i := 1; i <= 8; i++ {
		r.machine += field(machine, i) * tick
	}
	r.idle = (field(machine, 4) + field(machine, 5)) * tick
	for _, path := range m.disks {
		disk := read(path)
		r.written += field(disk, 6) * 512
		r.flushes += field(disk, 15)
	}
	r.at = now()
	return r
}

func (m *meter) begin() {
	m.first = m.read()
	m.counts = map[*atomic.Int64]int64{
		&all.received:  all.received.Load(),
		&all.confirmed: all.confirmed.Load(),
	}
	all.confirms.reset()
	all.deliveries.reset()
}

// end returns these figures for the messages that counter has counted, with tabs between:
//
//   - messages a second, and the broker's CPU time for each, without that of a JVM's compilers
//   - p50 and p99 of the wait for a confirm, and p99 of the time until the delivery
//   - the broker's peak of memory
//   - the percent of a core that this program took, and that the compilers took
//   - the percent of the machine that was idle
//   - for each message: bytes and flushes of the disks, and bytes between the hosts
func (m *meter) end(counter *atomic.Int64) string {
	a, b := m.first, m.read()
	count, seconds := float64(counter.Load()-m.counts[counter]), (b.at - a.at).Seconds()
	each, cpu := 1/max(count, 1), b.broker-a.broker
	// The compilers' time is counted in ticks, so in a short run it may exceed the whole.
	compiling := min(cpu, max(0, b.compilers-a.compilers))
	m.weigh()
	delivery := all.deliveries.quantile(0.99)
	if job.backlog {
		delivery = 0
	}
	return fmt.Sprintf("%.0f\t%.2f\t%.2f\t%.2f\t%.2f\t%.0f\t%.0f\t%.0f\t%.0f\t%.3f\t%.4f\t%.3f",
		count/seconds, (cpu-compiling)*1e6*each,
		all.confirms.quantile(0.5), all.confirms.quantile(0.99), delivery,
		float64(m.peakKB.Load())*1024/1e6,
		100*(b.load-a.load)/seconds, 100*compiling/seconds,
		100*(b.idle-a.idle)/max(b.machine-a.machine, tick),
		(b.written-a.written)/1000*each, (b.flushes-a.flushes)*each, (b.sent-a.sent)/1000*each)
}

// processSeconds reads the CPU clock of a process, which is finer than /proc.
func processSeconds(pid int) float64 {
	var t syscall.Timespec
	clock := uintptr(^pid<<3 | 2) // as clock_getcpuclockid makes it
	_, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&t)), 0)
	if errno != 0 {
		fail("process %d: %v", pid, errno)
	}
	return float64(t.Nano()) / 1e9
}

func threadSeconds(path string) float64 {
	text := read(path)
	text = text[strings.LastIndex(text, ")")+1:]
	return (field(text, 11) + field(text, 12)) * tick
}

// read returns nothing for a process or thread that has ended.
func read(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}

// field returns word n of a text as a number, or 0.
func field(text string, n int) (number float64) {
	if words := strings.Fields(text); n < len(words) {
		number, _ = strconv.ParseFloat(words[n], 64)
	}
	return number
}
