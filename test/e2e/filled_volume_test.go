//go:build e2e

package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/store/volume"
	"github.com/brokerd/brokerd/test/kit/testdisk"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testupgrade"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// flood describes how volumes fill. Publishers go on until the disk alarm blocks them.
type flood struct {
	nodes      int
	volume     int64
	kind       string // of the queues that the publishers fill
	publishers int
	window     int // messages that each keeps unconfirmed
	body       int
	fanOut     int
	foreign    bool // another program then takes the rest
}

func (f flood) String() string {
	return fmt.Sprintf("%dx%dMiB/%s/%dx%dx%dKiBx%d/foreign=%t", f.nodes, f.volume/mib, f.kind, f.publishers, f.window, f.body/kib, f.fanOut, f.foreign)
}

// leaveFree has another program take all of a volume but so many bytes.
func leaveFree(t *testing.T, volume string, leave int64) {
	t.Helper()
	testwait.Until(t, "the volume is filled", func() bool {
		free, err := durable.FreeBytes(volume)
		testmust.Succeed(t, err)
		if free <= leave {
			return true
		}
		f, err := os.CreateTemp(volume, "foreign")
		testmust.Succeed(t, err)
		defer f.Close()
		// If another writer has taken a part meanwhile, the call fails, and on tmpfs it takes nothing.
		if err := syscall.Fallocate(int(f.Fd()), 0, 0, free-leave); !errors.Is(err, syscall.ENOSPC) {
			testmust.Succeed(t, err)
		}
		return false
	})
}

// holdsBallast reports whether the broker has set space aside.
func (b *broker) holdsBallast() bool {
	return volume.BallastOf(filepath.Join(b.dir, "messages")).Size() > 0
}

// backlog declares a queue with n small messages.
func backlog(t *testing.T, b *broker, queue, kind string, n int) {
	t.Helper()
	_, err := b.channel().QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": kind})
	testmust.Succeed(t, err)
	c := newConfirmer(t, b.dial(), 200)
	for range n {
		c.publish(queue, make([]byte, 100))
	}
	c.flush()
}

// publish returns when all publishers are blocked, and then ends them. It counts their nacks.
func (f flood) publish(t *testing.T, nodes []*member) (nacks int64) {
	var blocked, nacked atomic.Int64
	var running sync.WaitGroup
	var conns []*amqp.Connection
	for i := range f.publishers {
		conn := nodes[i%len(nodes)].dial()
		conns = append(conns, conn)
		c, slots := newConfirmer(t, conn, f.window), make(chan struct{}, f.window)
		notices, closed := conn.NotifyBlocked(make(chan amqp.Blocking, 1)), make(chan struct{})
		running.Go(func() {
			defer close(closed)
			for confirm := range c.confirms {
				if !confirm.Ack {
					nacked.Add(1)
				}
				<-slots
			}
		})
		running.Go(func() {
			once := sync.OnceFunc(func() { blocked.Add(1) })
			for range notices {
				once()
			}
		})
		running.Go(func() {
			for body := make([]byte, f.body); ; {
				_, _ = rand.Read(body[:16]) // or the store would keep one body for all; it never fails
				select {
				case slots <- struct{}{}:
				case <-closed:
					return
				}
				if c.ch.Publish("amq.fanout", "", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}) != nil {
					return
				}
			}
		})
	}
	defer running.Wait()
	defer func() {
		for _, conn := range conns {
			running.Go(func() { _ = conn.CloseDeadline(time.Now()) })
		}
	}()
	testwait.Within(t, 3*patience, "blocked publishers", func() bool { return blocked.Load() > int64(f.publishers/2) })
	time.Sleep(2 * time.Second) // for what is still in flight
	return nacked.Load()
}

// inTime fails the test unless f succeeds within patience. It is repeated after an error.
func inTime(t *testing.T, b *broker, what string, f func(*amqp.Channel) error) {
	t.Helper()
	testwait.Until(t, what, func() bool {
		conn := b.dial()
		defer closeQuietly(conn)
		defer time.AfterFunc(patience, func() { closeQuietly(conn) }).Stop()
		return f(openChannel(t, conn)) == nil
	})
}

func (f flood) run(t *testing.T) {
	const waiting = 5000 // more than a classic queue delivers without a write
	g := newGroup(t, f.nodes)
	var volumes []string
	for _, m := range g.nodes {
		volume := testdisk.NewOf(t, "ext4", f.volume).Path
		t.Cleanup(m.kill) // before the volume goes
		leaveFree(t, volume, 480*mib)
		volumes = append(volumes, volume)
		m.keepIn(filepath.Join(volume, "data"))
		m.set("memory.limit", "8GiB")
		m.set("log.level", "info")
	}
	g.start()
	b := g.nodes[0].broker
	for _, kind := range []string{"classic", "quorum"} {
		backlog(t, b, kind, kind, waiting)
	}
	ch := b.channel()
	bulk := declareMany(t, b.dial(), "bulk", f.fanOut, amqp.Table{"x-queue-type": f.kind})
	for _, name := range bulk {
		testmust.Succeed(t, ch.QueueBind(name, "", "amq.fanout", false, nil))
	}
	for _, m := range g.nodes {
		testwait.Until(t, "the ballast", func() bool { return !f.foreign || m.holdsBallast() })
	}

	if nacks := f.publish(t, g.nodes); nacks > 0 && f.kind == "quorum" {
		t.Errorf("%d messages were nacked", nacks)
	}
	for _, volume := range volumes {
		free, _ := durable.FreeBytes(volume)
		t.Logf("the publishers leave %d MiB", free/mib)
		if f.foreign {
			leaveFree(t, volume, 0)
		}
	}
	takeAll(t, b.channel(), "quorum", waiting)
	takeAll(t, b.channel(), "classic", waiting)
	inTime(t, b, "a purge", func(ch *amqp.Channel) error {
		_, err := ch.QueuePurge(bulk[0], false)
		return err
	})
	for _, name := range bulk {
		inTime(t, b, "a deletion", func(ch *amqp.Channel) error {
			_, err := ch.QueueDelete(name, false, false, false)
			return err
		})
	}
	if !f.foreign {
		backlog(t, b, "quorum", "quorum", 1)
	}
}

// TestFilledVolumesDrain requires that consumers, purges and deletions work after each fill. With
// THOROUGH it also draws some.
func TestFilledVolumesDrain(t *testing.T) {
	floods := []flood{
		{nodes: 1, volume: 2 * gib, kind: "quorum", publishers: 30, window: 16, body: mib, fanOut: 1},
		{nodes: 1, volume: 4 * gib, kind: "quorum", publishers: 16, window: 1, body: mib, fanOut: 20, foreign: true},
		{nodes: 3, volume: 256 * mib, kind: "quorum", publishers: 16, window: 1, body: mib, fanOut: 20, foreign: true},
		{nodes: 1, volume: 64 * mib, kind: "classic", publishers: 8, window: 100, body: 64 * kib, fanOut: 1, foreign: true},
	}
	if testwait.Thorough() {
		rng := testwait.Rand(t)
		for range 8 {
			f := flood{nodes: 1 + 2*rng.IntN(2), volume: 64 * mib << rng.IntN(7), kind: []string{"classic", "quorum"}[rng.IntN(2)],
				publishers: 1 + rng.IntN(30), window: 1 << rng.IntN(8), body: 16 * kib << rng.IntN(7), fanOut: 1 + rng.IntN(20)}
			f.foreign = rng.IntN(2) == 0
			floods = append(floods, f)
		}
	}
	for _, f := range floods {
		t.Run(f.String(), f.run)
	}
}

// fullDiskNode is a node on a small disk that another program can fill.
type fullDiskNode struct {
	*broker
	disk, http string
}

func newFullDiskNode(t *testing.T, size string) fullDiskNode {
	n := fullDiskNode{disk: smallDisk(t, "size="+size), http: testnet.FreeAddress(t)}
	n.broker = newBroker(t)
	n.keepIn(filepath.Join(n.disk, "data"))
	n.set("http.listen", n.http)
	return n
}

// readiness returns the status and the text of the node's answer.
func (n fullDiskNode) readiness(t *testing.T) (int, string) {
	client := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	r, err := client.Get("http://" + n.http + "/health/ready")
	testmust.Succeed(t, err)
	text, err := io.ReadAll(r.Body)
	testmust.Succeed(t, errors.Join(err, r.Body.Close()))
	return r.StatusCode, string(text)
}

func (n fullDiskNode) awaitUnready(t *testing.T) {
	testwait.Until(t, "the node says why it is not ready", func() bool {
		status, why := n.readiness(t)
		return status == http.StatusServiceUnavailable && strings.Contains(why, "the disk is too full")
	})
}

// keepFilling has another program take every free byte until stop is called.
func (n fullDiskNode) keepFilling(t *testing.T) (stop func()) {
	f, err := os.CreateTemp(n.disk, "foreign")
	testmust.Succeed(t, err)
	leaveFree(t, n.disk, 0)
	ctx, cancel := context.WithCancel(t.Context())
	var filling sync.WaitGroup
	filling.Go(func() {
		defer f.Close()
		for part := make([]byte, mib); ctx.Err() == nil; {
			if _, err := f.Write(part); err != nil {
				time.Sleep(time.Millisecond) // until its next attempt
			}
		}
	})
	stop = func() {
		cancel()
		filling.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// commitEach works off a queue, and commits each acknowledgement by itself.
func (n fullDiskNode) commitEach(t *testing.T, queue string, count int) {
	ch := n.channel()
	testmust.Succeed(t, errors.Join(ch.Qos(1, 0, false), ch.Tx()))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	testmust.Succeed(t, err)
	stuck := time.AfterFunc(patience, n.kill)
	defer stuck.Stop()
	for i := range count {
		d, ok := <-deliveries
		if !ok || errors.Join(d.Ack(false), ch.TxCommit()) != nil {
			t.Fatalf("the worker stops after %d of %d messages", i, count)
		}
		stuck.Reset(patience)
	}
}

// TestWorkersOnFullDisk has another program take every free byte again and again. Consumers go on, and
// the node keeps its ballast for the time when that program has stopped.
func TestWorkersOnFullDisk(t *testing.T) {
	const count = 25_000
	n := newFullDiskNode(t, "256m")
	n.start()
	backlog(t, n.broker, "quorum", "quorum", count)
	backlog(t, n.broker, "classic", "classic", count)
	backlog(t, n.broker, "purged", "classic", 100)
	testwait.Until(t, "the reserves", func() bool { return n.holdsBallast() && n.diskUsage("replicas") > 10*mib })
	stop := n.keepFilling(t)
	testwait.Until(t, "the node looks whether to release its ballast", func() bool { return strings.Contains(n.log(0), "ballast") })
	takeAll(t, n.channel(), "classic", count)
	n.commitEach(t, "quorum", count)
	n.awaitUnready(t)

	stop()
	testwait.Until(t, "readiness after the release", func() bool {
		status, _ := n.readiness(t)
		return !n.holdsBallast() && status == http.StatusOK
	})
	inTime(t, n.broker, "a purge", func(ch *amqp.Channel) error {
		_, err := ch.QueuePurge("purged", false)
		return err
	})
}

// TestStartOnFullDisk ends a node while another program takes every free byte. The next start waits for
// that program, and then has the room to drain a queue.
func TestStartOnFullDisk(t *testing.T) {
	for name, end := range map[string]func(*broker){"crash": (*broker).kill, "stop": func(b *broker) {
		b.terminate()
		b.end(patience) // on a full disk it may fail
	}} {
		t.Run(name, func(t *testing.T) {
			const count = 5000
			n := newFullDiskNode(t, "200m")
			n.start()
			backlog(t, n.broker, "classic", "classic", count)
			backlog(t, n.broker, "quorum", "quorum", count)
			testwait.Until(t, "the ballast", n.holdsBallast)
			stop := n.keepFilling(t)
			end(n.broker)
			leaveFree(t, n.disk, 0)

			n.launch()
			testwait.Until(t, "the start waits", func() bool { return strings.Contains(n.log(n.launched), "start_waits=true") })
			if status, why := n.readiness(t); status != http.StatusServiceUnavailable || !strings.Contains(why, "the disk is full") {
				t.Errorf("the waiting node answers %d %s", status, why)
			}
			end(n.broker)
			if !n.holdsBallast() {
				t.Fatal("the end of a waiting node has cost its ballast")
			}

			n.launch()
			stop()
			n.awaitUp()
			takeAll(t, n.channel(), "classic", count)
			takeAll(t, n.channel(), "quorum", count)
		})
	}
}

// TestWorkersOnFullDiskDuringAnUpgrade has no ballast. The journal of 0.6.0 needs a larger disk.
func TestWorkersOnFullDiskDuringAnUpgrade(t *testing.T) {
	for from, size := range map[meta.Release]string{meta.Release06: "640m", meta.Release07: "256m"} {
		t.Run(from.String(), func(t *testing.T) { newFullDiskNode(t, size).workDuringUpgrade(t, from) })
	}
}

func (n fullDiskNode) workDuringUpgrade(t *testing.T, from meta.Release) {
	const count = 15_000 // more than a reserve of 1 MiB takes
	testmust.Succeed(t, testupgrade.Prepare(t.Context(), filepath.Join(n.disk, "data"), from))
	n.start()
	backlog(t, n.broker, "quorum", "quorum", count)
	backlog(t, n.broker, "classic", "classic", count)
	testwait.Until(t, "the journal's reserve", func() bool { return n.diskUsage("replicas") > 6*mib })
	n.keepFilling(t)
	takeAll(t, n.channel(), "classic", count)
	n.commitEach(t, "quorum", count)
	n.awaitUnready(t)
	if n.holdsBallast() {
		t.Error("the upgrade is finished")
	}
}
