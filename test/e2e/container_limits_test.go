//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/protocolsuite"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testupgrade"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestManyPublishers has a thousand clients of each protocol empty their outboxes at once.
func TestManyPublishers(t *testing.T) {
	const clients, outbox = 1000, 400_000
	for title, script := range protocolsuite.Scripts {
		for _, length := range []int{5000, 50_000} {
			t.Run(fmt.Sprint(title, "/", length), func(t *testing.T) {
				b := newBroker(t)
				b.set("memory.total", "256MiB")
				b.set("auth.password_hash", "sha256")
				address, ch := b.startForScript(title, "quorum")
				defer watchMemory(b, 256*mib)(title)
				bodies := slices.Repeat([][]byte{make([]byte, length)}, outbox/length)
				script.Crowd(t, address, clients, script.Publish("guest", "q", bodies...))
				testwait.Within(t, 3*time.Minute, "all messages are stored", func() bool {
					return depth(t, ch, "q") == clients*len(bodies)
				})
			})
		}
	}
}

// setCgroupMemory writes a limit to plain files below root, in the layouts of both cgroup versions.
func setCgroupMemory(t *testing.T, root string, limit int64) {
	write := func(name, text string) {
		path := filepath.Join(root, name)
		testmust.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o755))
		testmust.Succeed(t, os.WriteFile(path, []byte(text), 0o644))
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	testmust.Succeed(t, err)
	for line := range strings.Lines(string(own)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		switch controller, path := fields[1], fields[2]; controller {
		case "":
			write(path+"/memory.max", fmt.Sprintln(limit))
		case "memory":
			write("memory"+path+"/memory.limit_in_bytes", fmt.Sprintln(limit))
			write("memory"+path+"/memory.stat", fmt.Sprintln("hierarchical_memory_limit", limit))
		}
	}
}

// seeAsCgroups lets the broker read the files below root in place of the kernel's.
func (b *broker) seeAsCgroups(root string) {
	const inOwnView = `mount --bind "$0" /sys/fs/cgroup && exec "$@"`
	b.proc.Args = append([]string{"--mount", "sh", "-c", inOwnView, root, b.proc.Program}, b.proc.Args...)
	b.proc.Program = "unshare"
}

// TestThrottledContainer has only memory.high limit a node. In a new cluster, that sizes the default of
// amqp.max_message_size from the start. After an upgrade it changes nothing until that is finished.
func TestThrottledContainer(t *testing.T) {
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	testmust.Succeed(t, err)
	unified := regexp.MustCompile(` /sys/fs/cgroup(\S*) .* - cgroup2 `).FindSubmatch(mounts)
	if unified == nil {
		t.Skip("this system has no cgroups of version 2")
	}
	const high = 256 * mib
	followed := fmt.Sprint("new=", high/100*60)
	start := func(t *testing.T, b *broker) (tooLarge bool) {
		cgroup := smallDisk(t, "size=1m")
		setCgroupMemory(t, cgroup, 2*gib)
		dir := filepath.Join(cgroup, string(unified[1]))
		testmust.Succeed(t, os.MkdirAll(dir, 0o755))
		testmust.Succeed(t, os.WriteFile(filepath.Join(dir, "memory.high"), fmt.Appendln(nil, high), 0o644))
		b.seeAsCgroups(cgroup)
		b.start()
		ch := b.channel()
		testmust.Succeed(t, ch.Confirm(false))
		confirm, err := ch.PublishWithDeferredConfirm("", "nowhere", false, false, amqp.Publishing{Body: make([]byte, 20*mib)})
		return err != nil || !confirm.Wait()
	}
	t.Run("new", func(t *testing.T) {
		b := newBroker(t)
		if !start(t, b) || !strings.Contains(b.log(0), followed) {
			t.Error("the node takes a message of over an eighth of its memory limit")
		}
	})
	t.Run("upgraded", func(t *testing.T) {
		b := newBroker(t)
		testmust.Succeed(t, testupgrade.Prepare(t.Context(), b.dir, meta.Release07))
		if start(t, b) {
			t.Error("the node refuses a message that the last release took")
		}
		time.Sleep(3 * time.Second) // the node reads its cgroup every two seconds
		if strings.Contains(b.log(0), followed) {
			t.Error("the limit has changed before the upgrade is finished")
		}
		control(t, prepared(brokerctl()), &member{broker: b}, "upgrade", "finish")
		testwait.Until(t, "the new limit", func() bool { return strings.Contains(b.log(0), followed) })
	})
}

// TestResizedContainer lowers the memory of a node whose cache is full, and raises it again.
func TestResizedContainer(t *testing.T) {
	cgroup := smallDisk(t, "size=1m")
	setCgroupMemory(t, cgroup, 2*gib)
	b := newBroker(t)
	b.seeAsCgroups(cgroup)
	b.start()
	ch, script := b.channel(), protocolsuite.Scripts["AMQP 0-9-1"]
	bodies := slices.Repeat([][]byte{make([]byte, 20_000)}, 1000)
	for _, name := range declareMany(t, b.dial(), "q", 15, nil) {
		script.Crowd(t, b.addr, 1, script.Publish("guest", name, bodies...))
		testwait.Until(t, "the backlog of "+name, func() bool { return depth(t, ch, name) == len(bodies) })
	}
	for _, total := range []int64{256 * mib, gib} {
		t.Logf("before the resize to %d MiB: %v", total/mib, b.memory())
		setCgroupMemory(t, cgroup, total)
		limit := total / 100 * 60
		testwait.Until(t, "the node keeps to the new limit", func() bool {
			return strings.Contains(b.log(0), fmt.Sprint("new=", limit)) && (*race || b.memory().anon < limit)
		})
		script.Crowd(t, b.addr, 1, script.Publish("guest", "q0", []byte("x"))).Confirmed()
	}
}

// TestSmallVolume offers a node with default settings twice what its volume holds. The alarm must
// stop the publishers in time, and a consumer must then get all messages through.
func TestSmallVolume(t *testing.T) {
	for _, test := range []struct {
		kind   string
		volume int
	}{{"classic", 64 * mib}, {"quorum", 128 * mib}, {"quorum", 256 * mib}} {
		t.Run(fmt.Sprint(test.kind, "/", test.volume/mib), func(t *testing.T) {
			const title, clients, length = "AMQP 0-9-1", 8, 16 * kib
			disk := smallDisk(t, fmt.Sprint("size=", test.volume))
			b := newBroker(t)
			b.keepIn(filepath.Join(disk, "data"))
			address, ch := b.startForScript(title, test.kind)
			script := protocolsuite.Scripts[title]
			script.Crowd(t, address, 1, script.Publish("guest", "q", []byte("x"))).Confirmed()
			if used := b.diskUsage(); used > 16*mib {
				t.Errorf("one message takes %d MiB", used/mib)
			}

			bodies := slices.Repeat([][]byte{make([]byte, length)}, 2*test.volume/clients/length)
			script.Crowd(t, address, clients, script.Publish("guest", "q", bodies...))
			testwait.Until(t, "the disk alarm", func() bool { return strings.Contains(b.log(0), "short_of=disk") })
			if stored := depth(t, ch, "q") * length; stored < test.volume/4 {
				t.Errorf("the alarm comes after %d MiB", stored/mib)
			}
			takeAll(t, ch, "q", 1+clients*len(bodies))
			script.Crowd(t, address, 1, script.Publish("guest", "q", []byte("x"))).Confirmed()
		})
	}
}

// takeAll consumes and acknowledges n messages.
func takeAll(t *testing.T, ch *amqp.Channel, queue string, n int) {
	testmust.Succeed(t, ch.Qos(100, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	testmust.Succeed(t, err)
	for i := range n {
		select {
		case d := <-deliveries:
			testmust.Succeed(t, d.Ack(false))
		case <-time.After(time.Minute):
			t.Fatalf("%d of %d messages have arrived", i, n)
		}
	}
}
