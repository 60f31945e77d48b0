//go:build e2e

package e2e

import (
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/brokerd/brokerd/store/segment"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var streamMiB = flag.Int("stream-mib", 0, "size of the large stream of TestStreamScale; takes 4 GiB more disk than that")

// TestStreamScale measures three nodes with a stream at a tenth of its size, and at its full size.
func TestStreamScale(t *testing.T) {
	if *streamMiB == 0 {
		t.Skip("needs -stream-mib") // a measurement, which takes minutes
	}
	g := newGroup(t, 3)
	g.onDisk()
	g.start()
	g.nodes[0].declareStored()
	next := 0
	for _, total := range []int{*streamMiB / 10, *streamMiB} {
		from, writing := next, time.Duration(0)
		for next < total*storedPerMiB {
			to, began := min(next+512*storedPerMiB, total*storedPerMiB), time.Now()
			g.nodes[0].appendStored(next, to)
			next, writing = to, writing+time.Since(began)
			g.shareSegments()
		}
		t.Logf("%d MiB: appended at %.0f MiB/s; then %v", total, float64(next-from)/storedPerMiB/writing.Seconds(), g.nodes[0].memory())
		for _, m := range g.nodes { // a start reads the journal, whose length varies under load
			testwait.Until(t, "an idle journal", func() bool { return len(m.replicaFiles("*.journal")) <= 3 })
		}
		var starts, failovers, seeks []time.Duration
		for range 11 {
			var failover time.Duration // the longest pause is the leader's
			for i, m := range g.nodes {
				c := newConfirmer(t, g.nodes[(i+1)%3].dial(), 1)
				began := time.Now()
				m.kill()
				c.publish(storedStream, bodyAt(next))
				c.flush()
				next, failover, began = next+1, max(failover, time.Since(began)), time.Now()
				m.start()
				m.mustReadStored(next-1, next)
				starts = append(starts, time.Since(began))
				g.awaitLinks()
				time.Sleep(time.Second) // the member rejoins its group, which no client can see
			}
			failovers = append(failovers, failover)
		}
		for _, m := range g.nodes {
			conn := m.dial()
			for range 200 {
				g.evictSegments() // or else the small stream's index would soon be cached again
				offset, began := rand.IntN(next), time.Now()
				_, err := readStored(t, conn, offset, offset+1)
				testmust.Succeed(t, err)
				seeks = append(seeks, time.Since(began))
			}
		}
		t.Logf("%d MiB: quartiles: start %v, failover %v, seek %v", total, quartiles(starts), quartiles(failovers), quartiles(seeks))
		for _, m := range g.nodes {
			t.Logf("%d MiB: %s after the restarts and seeks: %v", total, m.name, m.memory())
		}
	}
}

func quartiles(list []time.Duration) []time.Duration {
	slices.Sort(list)
	return []time.Duration{list[len(list)/4], list[len(list)/2], list[len(list)*3/4]}
}

// evictSegments drops the segments from the page cache, into which only the small stream would fit.
func (g *group) evictSegments() {
	for _, m := range g.nodes {
		for _, path := range m.segments() {
			f, err := segment.Dir(filepath.Dir(path)).Open(filepath.Base(path), false)
			testmust.Succeed(g.t, err)
			f.Evict(0, 64*mib)
			testmust.Succeed(g.t, f.Close())
		}
	}
}

// shareSegments replaces the full segments of the other nodes, which are the same on all members,
// with links to those of the first. Three copies then take the disk space of one.
func (g *group) shareSegments() {
	const segmentLen = 32*mib + 16*kib
	full := func(path string) (s syscall.Stat_t, ok bool) {
		err := syscall.Stat(path, &s)
		return s, err == nil && s.Size == segmentLen && s.Blocks*512 >= segmentLen
	}
	for _, path := range g.nodes[0].segments() {
		original, ok := full(path)
		for _, m := range g.nodes[1:] {
			other := m.dir + strings.TrimPrefix(path, g.nodes[0].dir)
			if s, also := full(other); ok && also && s.Ino != original.Ino {
				testmust.Succeed(g.t, os.Link(path, other+".link"))
				testmust.Succeed(g.t, os.Rename(other+".link", other))
			}
		}
	}
}
