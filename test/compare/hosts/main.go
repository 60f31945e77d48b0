//go:build linux

// Command hosts gives the hosts of hosts.sh the disks and the network of rented machines. It needs
// root, and runs until it is killed. It is a module of its own, so that brokerd does not depend on FUSE.
//
//	hosts disk IMAGE MOUNTPOINT CONTROL   serves IMAGE as MOUNTPOINT/disk, for a loop device
//	hosts net CONTROL TUN...              routes between the tun devices; host n has an address that ends in .n
//
// CONTROL is a file that is read ten times a second. For a disk it holds "MS IOPS MIB_PER_S". For
// the network it holds "MS LOSS_PERCENT" for each host; a packet gets the larger figures of its two ends.
package main

import (
	"log"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

var figures atomic.Pointer[[]float64]

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T { check(err); return v }

// watch keeps figures equal to the n numbers of a file.
func watch(path string, n int) {
	var numbers []float64
	text, _ := os.ReadFile(path)
	for _, word := range strings.Fields(string(text)) {
		numbers = append(numbers, must(strconv.ParseFloat(word, 64)))
	}
	if len(numbers) == n {
		figures.Store(&numbers)
	}
	time.AfterFunc(100*time.Millisecond, func() { watch(path, n) })
}

func milliseconds(ms float64) time.Duration { return time.Duration(ms * 1e6) }

// sleepUntil is finer than time.Sleep, which rounds up to a millisecond.
func sleepUntil(t time.Time) {
	for d := time.Until(t); d > 0; d = time.Until(t) {
		span := unix.NsecToTimespec(int64(d))
		_ = unix.Nanosleep(&span, nil)
	}
}

func main() {
	switch a := os.Args; {
	case len(a) == 5 && a[1] == "disk":
		watch(a[4], 3)
		serveDisk(a[2], a[3])
	case len(a) > 4 && a[1] == "net":
		watch(a[2], 2*len(a[3:]))
		route(a[3:])
	default:
		log.Fatal("usage: hosts disk IMAGE MOUNTPOINT CONTROL | hosts net CONTROL TUN...")
	}
}
