//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestClientsRecover takes down the nodes of a cluster one after the other, while workers written
// with several client libraries know all of them: each by SIGKILL, and then one in order, which its
// queues and clients leave before. The workers go on with what living nodes lead, and with the rest
// when its node is back.
func TestClientsRecover(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3)
	var workers []*worker
	for _, l := range libraries {
		if !l.worker {
			continue
		}
		command, env, err := l.program(t, "worker")
		if err != nil {
			t.Run(l.name, func(t *testing.T) { l.missing(t, err) })
			continue
		}
		workers = append(workers, &worker{library: l.name, command: command, env: env})
	}
	for _, w := range workers {
		w.start(t, g)
	}
	shift := &shift{t: t, g: g, workers: workers}
	shift.work("all nodes are up")
	for _, m := range g.nodes {
		var elsewhere []*worker
		for _, w := range workers {
			if !w.isOn(m) {
				elsewhere = append(elsewhere, w)
			}
		}
		m.kill()
		shift.work(m.name + " is dead")
		t.Logf("%d of %d workers were connected to %s", len(workers)-len(elsewhere), len(workers), m.name)
		for _, w := range elsewhere {
			testwait.Until(t, w.library+" gets basic.cancel for the queue of "+m.name, func() bool { return w.has("cancelled " + w.queue(m)) })
		}
		m.start()
		g.awaitLinks()
		shift.work(m.name + " is back")
	}
	drained := g.nodes[0]
	cancelled := map[*worker]int{}
	for _, w := range workers {
		cancelled[w] = w.count("cancelled " + w.queue(drained))
	}
	if out, err := drained.ctl("nodes", "drain", "--yes"); err != nil {
		t.Fatalf("drain: %v\n%s", err, out)
	}
	shift.work(drained.name + " is drained")
	for _, w := range workers {
		testwait.Until(t, w.library+" has left the drained node", func() bool { return !w.isOn(drained) })
		if w.count("cancelled "+w.queue(drained)) != cancelled[w] {
			t.Errorf("%s got basic.cancel for a queue that has moved", w.library)
		}
	}
	drained.stop()
	shift.work(drained.name + " is stopped")
}

// shift gives workers orders to work on.
type shift struct {
	t       *testing.T
	g       *group
	workers []*worker
	orders  int
}

// work publishes an order to each queue that can be reached, and news for all, until each worker
// has them.
func (s *shift) work(when string) {
	s.t.Helper()
	var via *member
	for _, m := range s.g.nodes {
		if m.running() {
			via = m
		}
	}
	client := &again{b: via.broker}
	defer client.close()
	type order struct {
		w     *worker
		queue string
		line  string
	}
	var open []order
	for _, w := range s.workers {
		for _, m := range s.g.nodes {
			queue := w.queue(m)
			if !s.reachable(client, queue) {
				continue
			}
			s.orders++
			body := fmt.Sprintf("%d", s.orders)
			client.must(s.t, func(ch *amqp.Channel) error {
				if err := ch.Confirm(false); err != nil {
					return err
				}
				c, err := ch.PublishWithDeferredConfirm("", queue, true, false, amqp.Publishing{Body: []byte(body), DeliveryMode: amqp.Persistent})
				if err != nil {
					return err
				}
				ctx, cancel := context.WithTimeout(s.t.Context(), patience)
				defer cancel()
				if ok, err := c.WaitContext(ctx); err != nil || !ok {
					return fmt.Errorf("confirm: %t, %w", ok, err)
				}
				return nil
			})
			open = append(open, order{w, queue, "order " + body})
		}
	}
	begin := time.Now()
	slowest, waited := "", time.Duration(0)
	for _, o := range open {
		testwait.Within(s.t, time.Minute, fmt.Sprintf("%s: %s works on %q of %s", when, o.w.library, o.line, o.queue), func() bool { return o.w.has(o.line) })
		if since := time.Since(begin); since > waited+time.Second {
			slowest, waited = " ("+o.w.library+" was the last)", since
		}
	}
	for _, w := range s.workers {
		testwait.Within(s.t, time.Minute, fmt.Sprintf("%s: %s has news", when, w.library), func() bool {
			client.must(s.t, func(ch *amqp.Channel) error {
				return ch.Publish("news", "any", false, false, amqp.Publishing{Body: []byte(when)})
			})
			return w.has("news " + when)
		})
	}
	s.t.Logf("%s: all workers go on after %s%s", when, time.Since(begin).Round(time.Millisecond), slowest)
}

// reachable reports whether the leader of a queue is up.
func (s *shift) reachable(client *again, queue string) bool {
	err := client.try(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		return err
	})
	if err != nil {
		wantRefusal(s.t, queue, err, 404, "is down or inaccessible")
	}
	return err == nil
}

// worker is a process with a client library.
type worker struct {
	library      string
	command, env []string
	cmd          *exec.Cmd
	input        io.Writer

	mu    sync.Mutex
	lines map[string]int // that it has written, and how often
}

// queue is the one of this worker that a node leads at first.
func (w *worker) queue(m *member) string { return w.library + "-" + m.name }

// start declares the worker's queues and runs it until the end of the test.
func (w *worker) start(t *testing.T, g *group) {
	t.Helper()
	var addresses, queues []string
	for _, m := range g.nodes {
		m.led(w.queue(m), nil)
		addresses = append(addresses, m.addr)
		queues = append(queues, w.queue(m))
	}
	w.launch(t, append([]string{strings.Join(addresses, ",")}, queues...)...)
}

// launch runs the worker and its child processes until the end of the test.
func (w *worker) launch(t *testing.T, args ...string) {
	t.Helper()
	w.lines = map[string]int{}
	w.cmd = exec.Command(w.command[0], append(w.command[1:], args...)...)
	w.cmd.Env = append(testproc.Environment(), w.env...)
	w.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	w.cmd.Stderr = log
	if w.input, err = w.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := w.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := w.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			w.mu.Lock()
			w.lines[lines.Text()]++
			w.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		_ = syscall.Kill(-w.cmd.Process.Pid, syscall.SIGKILL)
		reading.Wait()
		_ = w.cmd.Wait()
		_ = log.Close()
		if t.Failed() {
			content, _ := os.ReadFile(log.Name())
			t.Logf("%s wrote:\n%s", w.library, content[max(0, len(content)-4000):])
		}
	})
}

func (w *worker) has(line string) bool { return w.count(line) > 0 }

func (w *worker) count(line string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lines[line]
}

// isOn reports whether the worker has a connection to a node.
func (w *worker) isOn(m *member) bool {
	_, port, _ := net.SplitHostPort(m.addr)
	n, _ := strconv.Atoi(port)
	remote := fmt.Sprintf(":%04X", n)
	for _, file := range []string{"/proc/net/tcp", "/proc/net/tcp6"} { // Java takes the latter for IPv4 as well
		content, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		for line := range strings.Lines(string(content)) {
			f := strings.Fields(line)
			if len(f) < 10 || f[3] != "01" { // ESTABLISHED
				continue
			}
			if strings.HasSuffix(f[2], remote) && testproc.HasSocket(w.cmd.Process.Pid, f[9]) {
				return true
			}
		}
	}
	return false
}
