// This file uses only the public API: test/e2e also runs it from a module outside the checkout.

package brokertest_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"go.uber.org/goleak"

	"github.com/brokerd/brokerd/node/brokertest"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// publish adds a confirmed message to the queue "orders", and returns how many it held before.
func publish(t testing.TB, url string) int {
	t.Helper()
	conn, err := amqp.Dial(url)
	check(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(t, err)
	check(t, ch.Confirm(false))
	q, err := ch.QueueDeclare("orders", true, false, false, false, nil)
	check(t, err)
	confirm, err := ch.PublishWithDeferredConfirm("", "orders", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent})
	check(t, err)
	if !confirm.Wait() {
		t.Fatal("the message was not confirmed")
	}
	return q.Messages
}

// leavesNothing checks for goroutines and temporary files after the test's brokers have stopped.
func leavesNothing(t *testing.T) {
	dir, before := t.TempDir(), goleak.IgnoreCurrent()
	t.Setenv("TMPDIR", dir)
	t.Cleanup(func() {
		goleak.VerifyNone(t, before)
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("files are left: %v, %v", left, err)
		}
		open, _ := filepath.Glob("/proc/self/fd/*") // none outside Linux
		for _, fd := range open {
			if file, _ := os.Readlink(fd); strings.HasPrefix(file, dir) {
				t.Errorf("%s is still open", file)
			}
		}
	})
}

func TestTwentyAtOnce(t *testing.T) {
	leavesNothing(t)
	const brokers = 20
	var tests, serving sync.WaitGroup
	serving.Add(brokers)
	for i := range brokers {
		tests.Go(func() { // t.Parallel would run only as many as there are processors
			served := sync.OnceFunc(serving.Done)
			defer served()
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				// The logins take turns to hash their passwords, which is slow on a busy machine.
				b := brokertest.Start(t, brokertest.WithSetting("amqp.handshake_timeout", "1m"))
				if n := publish(t, b.URL()); n != 0 {
					t.Errorf("a new broker has %d messages", n)
				}
				served()
				serving.Wait()
			})
		})
	}
	tests.Wait()
}

func TestRestart(t *testing.T) {
	leavesNothing(t)
	b := brokertest.Start(t, brokertest.WithSetting("default_vhost", "a/b"), brokertest.WithSetting("default_pass", "p@ss:/"))
	url := b.URL()
	publish(t, url)
	b.Restart(0, 0)
	if n := publish(t, url); n != 1 {
		t.Errorf("%d messages after a restart, want 1", n)
	}
	for listener := range strings.FieldsSeq("stream mqtt stomp web_amqp web_mqtt web_stomp http admin") {
		conn, err := net.Dial("tcp", b.Addr(0, listener))
		check(t, err)
		check(t, conn.Close())
	}
}

func TestCluster(t *testing.T) {
	testwait.Lengthy(t)
	leavesNothing(t)
	file := filepath.Join(t.TempDir(), "definitions.json")
	check(t, os.WriteFile(file, []byte(`{"queues": [{"vhost": "/", "name": "orders", "arguments": {"x-queue-type": "quorum"}}]}`), 0o600))
	b := brokertest.Start(t, brokertest.WithNodes(3), brokertest.WithDefinitions(file))
	stops := 1 // each takes seconds
	if os.Getenv("THOROUGH") != "" {
		stops = 3
	}
	for i := range stops {
		b.Stop(i)
		if _, err := amqp.Dial(b.NodeURL(i)); err == nil {
			t.Fatalf("node %d serves clients after Stop", i)
		}
		publish(t, b.NodeURL((i+1)%3))
		b.Restart(i)
	}
	b.Restart()
	publish(t, b.URL()) // waits for a leader, without which a declare counts no messages
	if n := publish(t, b.URL()); n != stops+1 {
		t.Errorf("%d messages after the restarts, want %d", n, stops+1)
	}
}

// failing records the text of a fatal error instead of failing the test.
type failing struct {
	testing.TB
	text string
}

func (f *failing) Fatalf(format string, args ...any) {
	f.text = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestMistakes(t *testing.T) {
	testwait.Long(t)
	leavesNothing(t)
	start := func(opts ...brokertest.Option) func(testing.TB) {
		return func(t testing.TB) { brokertest.Start(t, opts...) }
	}
	for want, mistake := range map[string]func(testing.TB){
		"at least one node":      start(brokertest.WithNodes(0)),
		`no setting "log.levle"`: start(brokertest.WithSetting("log.levle", "info")),
		"loud":                   start(brokertest.WithSetting("log.level", "loud")),
		"cannot be changed":      start(brokertest.WithSetting("amqp.listen", "127.0.0.1:0")),
		"missing.json":           start(brokertest.WithDefinitions("missing.json")),
		"definitions.load":       start(brokertest.WithNodes(2), brokertest.WithSetting("definitions.load", "missing.json")),
		"no node 1":              func(t testing.TB) { brokertest.Start(t).Stop(1) },
		"not a majority": func(t testing.TB) {
			b := brokertest.Start(t, brokertest.WithNodes(2))
			b.Stop(0)
			b.Restart(1)
		},
	} {
		f := &failing{TB: t}
		var call sync.WaitGroup
		call.Go(func() { mistake(f) })
		call.Wait()
		if !strings.Contains(f.text, want) {
			t.Errorf("got %q, want an error with %q", f.text, want)
		}
	}
}

// BenchmarkFirstConfirm measures from Start to the confirm of a persistent message.
func BenchmarkFirstConfirm(b *testing.B) {
	for b.Loop() {
		broker := brokertest.Start(b)
		publish(b, broker.URL())
		b.StopTimer()
		broker.Stop()
		b.StartTimer()
	}
}
