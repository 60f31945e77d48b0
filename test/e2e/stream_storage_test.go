//go:build e2e

package e2e

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var streamCopyMiB = flag.Int("stream-copy-mib", 0, "makes TestStreamCopy a measurement with a stream of this size; takes 3 times as much disk")

// These tests use one stream, whose messages repeat their offset.
const (
	storedStream = "stored"
	storedBody   = 64 * kib
	storedPerMiB = mib / storedBody
)

func bodyAt(offset int) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, uint64(offset)), storedBody/8)
}

func (b *broker) declareStored() {
	b.t.Helper()
	_, err := b.channel().QueueDeclare(storedStream, true, false, false, false, amqp.Table{"x-queue-type": "stream"})
	testmust.Succeed(b.t, err)
}

// appendStored publishes the messages with the offsets from first to before next.
func (b *broker) appendStored(first, next int) {
	b.t.Helper()
	conn := b.dial()
	defer closeQuietly(conn)
	c := newConfirmer(b.t, conn, 100)
	for offset := first; offset < next; offset++ {
		c.publish(storedStream, bodyAt(offset))
	}
	c.flush()
}

// readStored checks the messages from first to before next. It returns the offset that it has
// reached, which is lower if the broker has refused or cancelled the consumer.
func readStored(t *testing.T, conn *amqp.Connection, first, next int) (int, error) {
	t.Helper()
	ch := openChannel(t, conn)
	defer ch.Close()
	testmust.Succeed(t, ch.Qos(min(next-first, 100), 0, false))
	deliveries, err := ch.Consume(storedStream, "", false, false, false, false, amqp.Table{"x-stream-offset": int64(first)})
	for ; err == nil && first < next; first++ {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return first, amqp.ErrClosed
			}
			if !bytes.Equal(d.Body, bodyAt(first)) || d.Headers["x-stream-offset"] != int64(first) {
				t.Fatalf("another message than %d was delivered, with the headers %v", first, d.Headers)
			}
			_ = d.Ack(false) // the next receive notices a closed channel
		case <-time.After(patience):
			t.Fatalf("offset %d was not delivered", first)
		}
	}
	return first, err
}

func (b *broker) mustReadStored(first, next int) {
	b.t.Helper()
	if at, err := readStored(b.t, b.dial(), first, next); err != nil {
		b.t.Fatalf("at offset %d: %v", at, err)
	}
}

func (b *broker) replicaFiles(pattern string) []string {
	paths, _ := fs.Glob(os.DirFS(b.dir), "replicas/"+pattern) // the patterns are valid
	paths = slices.DeleteFunc(paths, func(path string) bool {
		group, _ := strconv.ParseUint(regexp.MustCompile(`\d+`).FindString(path), 10, 64)
		return meta.IsRecordGroup(group)
	})
	for i, path := range paths {
		paths[i] = filepath.Join(b.dir, path)
	}
	return paths
}

func (b *broker) segments() []string { return b.replicaFiles("streams/*/*.segment") }

// awaitSnapshot waits until the node has cut the log of the stream, which it does when that is
// idle.
func (b *broker) awaitSnapshot() {
	b.t.Helper()
	testwait.Until(b.t, "a snapshot", func() bool { return len(b.replicaFiles("snapshots/*[0-9]")) > 0 })
}

// flipStored flips a bit of a message in the first segment.
func (b *broker) flipStored(offset int) {
	b.t.Helper()
	content, err := os.ReadFile(b.segments()[0])
	testmust.Succeed(b.t, err)
	content[bytes.Index(content, bodyAt(offset)[:kib])+2*kib] ^= 1
	testmust.Succeed(b.t, os.WriteFile(b.segments()[0], content, 0))
}

// logged returns the numbers that the groups of pattern match in the log after an offset.
func (b *broker) logged(after int, pattern string) (numbers []int) {
	b.t.Helper()
	var match []string
	testwait.Until(b.t, pattern, func() bool {
		match = regexp.MustCompile(pattern).FindStringSubmatch(b.log(after))
		return match != nil
	})
	for _, s := range match[1:] {
		n, _ := strconv.Atoi(s)
		numbers = append(numbers, n)
	}
	return numbers
}

const (
	logDamaged = `offsets (\d+) to (\d+) are damaged`
	logLacks   = `lacks parts of streams.*bytes\D+(\d+)`
	logWhole   = "has all of its streams"
)

func sameSegments(t *testing.T, a, b *member) {
	t.Helper()
	if n := len(a.segments()); n == 0 || n != len(b.segments()) {
		t.Fatalf("the segments are %v and %v", a.segments(), b.segments())
	}
	for _, path := range a.segments() {
		want, err := os.ReadFile(path)
		testmust.Succeed(t, err)
		if got, err := os.ReadFile(b.dir + strings.TrimPrefix(path, a.dir)); !bytes.Equal(got, want) {
			t.Fatalf("%s differs on %s (%v)", path, b.name, err)
		}
	}
}

// TestStreamDamageRepaired damages another message on each member.
func TestStreamDamageRepaired(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3)
	g.nodes[0].declareStored()
	g.nodes[0].appendStored(0, 100)
	for _, m := range g.nodes {
		m.awaitSnapshot()
	}
	for i, m := range g.nodes {
		m.kill()
		m.flipStored(10 + 30*i)
	}
	g.start()
	g.nodes[1].mustReadStored(0, 100)
	for i, m := range g.nodes {
		if named := m.logged(0, logDamaged); named[0] > 10+30*i || named[1] < 10+30*i {
			t.Errorf("%s names the offsets %v", m.name, named)
		}
		m.logged(0, logWhole)
		sameSegments(t, g.nodes[0], m)
	}
}

func TestStreamDamageAlone(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declareStored()
	b.appendStored(0, 100)
	b.awaitSnapshot()
	b.stop()
	b.flipStored(50)
	b.start()
	reached, _ := readStored(t, b.dial(), 0, 100)
	named := b.logged(0, logDamaged)
	if reached > named[0] || named[0] > 50 || named[1] < 50 { // the client drops what it has buffered
		t.Fatalf("the reader has reached offset %d, and the log names %v", reached, named)
	}
	offsets := fmt.Sprintf("offsets %d to %d", named[0], named[1])
	_, err := readStored(t, b.dial(), 50, 51)
	wantRefusal(t, "reading the damage", err, amqp.PreconditionFailed, offsets)
	admin, done := (&member{broker: b}).administrator()
	defer done()
	report, err := adminv1.NewDiagnosticServiceClient(admin).Diagnose(t.Context(), &adminv1.DiagnoseRequest{})
	if !slices.ContainsFunc(report.GetFindings(), func(f *adminv1.Finding) bool {
		return f.GetSeverity() == adminv1.Severity_SEVERITY_CRITICAL && strings.HasPrefix(f.GetEvidence(), "stream 'stored' in vhost '/': "+offsets)
	}) {
		t.Errorf("doctor does not name the damage: %v, %v", report, err)
	}
	b.appendStored(100, 110)
	b.mustReadStored(named[1]+1, 110)

	dir, warnings := filepath.Join(t.TempDir(), "backup"), ""
	info, err := backup.Create(t.Context(), admin, dir, backup.CreateOptions{Warn: func(w string) { warnings += w }})
	if lost := uint64(named[1] + 1); err != nil || info.Lost != lost || info.Messages != 110-lost || !strings.Contains(warnings, "stream 'stored'") {
		t.Fatalf("backup: %+v, %v, warnings %q; want the messages from offset %d on", info, err, warnings, lost)
	}
	saved, err := backup.Open(dir)
	testmust.Succeed(t, err)
	testmust.Succeed(t, saved.Verify(t.Context(), func(int, int) {}))

	b.stop()
	b.flipStored(50)
	b.start()
	b.logged(0, logWhole)
	b.mustReadStored(0, 110)
}

// TestStreamRetentionOnFullDisk lets messages expire on a disk that is full to the last byte.
func TestStreamRetentionOnFullDisk(t *testing.T) {
	t.Parallel()
	const n = 60 * storedPerMiB
	disk := smallDisk(t, "size=512m")
	b := newBroker(t)
	b.keepIn(filepath.Join(disk, "data"))
	b.set("store.min_free", "32MiB")
	b.start()
	_, err := b.channel().QueueDeclare(storedStream, true, false, false, false, amqp.Table{"x-queue-type": "stream", "x-max-age": "4s"})
	testmust.Succeed(t, err)
	b.appendStored(0, n)
	m := member{broker: b}
	m.pause() // so that the last messages cannot expire before the disk is full
	fill(t, disk)
	t.Logf("the disk is full, with %d MiB of segments", b.diskUsage("replicas", "streams")/mib)
	m.resume()
	testwait.Until(t, "the segments to be deleted", func() bool { return len(b.segments()) == 0 })
	ch := b.channel()
	testmust.Succeed(t, ch.Qos(1, 0, false))
	next := collect(t, ch, storedStream, "", false, amqp.Table{"x-stream-offset": int64(n)})
	testmust.Succeed(t, os.Remove(filepath.Join(disk, "ballast")))
	b.appendStored(n, n+1)
	testwait.Until(t, "a message at the next offset", func() bool { return next.count() == 1 })
}

// TestStreamCopy kills a member in the middle of copying a stream, beside a quorum queue in use.
func TestStreamCopy(t *testing.T) {
	t.Parallel()
	total, options := *streamCopyMiB, []groupOption{}
	if total == 0 {
		total, options = 80, append(options, withWires)
	}
	g := newGroup(t, 3, options...)
	g.onDisk()
	g.start()
	first, late := g.nodes[0], g.nodes[2]
	first.declareStored()
	first.led("q", quorumQueue)
	late.stop()
	first.appendStored(0, total*storedPerMiB)
	for _, m := range g.nodes[:2] {
		if m.awaitSnapshot(); g.wires != nil {
			g.wires.slow(m, late, 10*time.Millisecond) // so that the copy outlasts the poll below
		}
	}
	first.publishAll("q", 1) // it has a leader
	beside := publishSteadily(t, first.broker, "q")
	pause := func(phase string) {
		t.Logf("%s: the quorum queue paused for at most %v", phase, time.Duration(beside.pause.Swap(0)))
	}
	late.start()
	before, began := late.logged(0, logLacks)[0], time.Now()
	pause("start")
	limit := patience + time.Duration(total)*time.Second/5
	testwait.Within(t, limit, "half of the copy", func() bool { return late.diskUsage("replicas", "streams") > int64(total)*mib/2 })
	pause("first half")
	late.kill()
	restart := late.logSize()
	late.start()
	after := late.logged(restart, logLacks)[0]
	pause("kill and restart")
	testwait.Within(t, limit, "the whole copy", func() bool { return strings.Contains(late.log(restart), logWhole) })
	beside.end()
	pause("second half")
	t.Logf("copied %d MiB in %v, %d MiB of them after the kill; the quorum queue confirmed %d messages",
		before/mib, time.Since(began), after/mib, beside.confirmed.Load())
	if after >= before || beside.nacked.Load() > 0 {
		t.Errorf("the copy began again, or the quorum queue refused messages (%d)", beside.nacked.Load())
	}
	sameSegments(t, first, late)
}

// onDisk keeps the nodes' data out of a memory file system.
func (g *group) onDisk() {
	for _, m := range g.nodes {
		m.keepIn(filepath.Join(g.t.TempDir(), "data"))
		g.t.Cleanup(m.kill) // before the directory is removed
	}
}
