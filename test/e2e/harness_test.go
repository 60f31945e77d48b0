//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// patience is how long a test waits for what must happen soon, on a machine that may be busy with
// other things.
const patience = testwait.Patience

// broker is a brokerd with its data directory and port; both stay the same over restarts. It
// belongs to the test's goroutine, but url, dir, proc and the process figures may be used by others
// while it runs.
type broker struct {
	t    *testing.T
	proc *testproc.Process
	dir  string
	addr string
	// launched is the offset of the last launch in the log.
	launched int
}

// newBroker prepares a broker with an empty data directory on a free port. The process is killed at
// the end of the test.
func newBroker(t *testing.T, args ...string) *broker {
	t.Helper()
	dir := testdir.New(t)
	b := &broker{t: t, dir: filepath.Join(dir, "data"), addr: testnet.FreeAddress(t)}
	b.proc = &testproc.Process{
		Program: executable, Args: append([]string{"--amqp-listen", b.addr, "--data-dir", b.dir}, args...), LogFile: filepath.Join(dir, "log"),
	}
	t.Cleanup(func() {
		b.kill()
		testlog.Check(t, b.log(0))
		if t.Failed() {
			t.Logf("end of the broker's log:\n%s", b.logTail())
		}
	})
	return b
}

// startBroker is newBroker and start.
func startBroker(t *testing.T, args ...string) *broker {
	t.Helper()
	b := newBroker(t, args...)
	b.start()
	return b
}

// keepIn gives the broker another data directory, for later starts.
func (b *broker) keepIn(dir string) {
	b.dir = dir
	b.proc.Args = append(b.proc.Args, "--data-dir", dir)
}

// set adds an environment variable for later starts: key is a configuration key such as
// store.min_free.
func (b *broker) set(key, value string) {
	b.proc.Env = append(b.proc.Env, "BROKERD_"+strings.ToUpper(strings.ReplaceAll(key, ".", "_"))+"="+value)
}

// launch starts the process without waiting for its port.
func (b *broker) launch() {
	b.t.Helper()
	b.launched = b.logSize()
	if err := b.proc.Start(); err != nil {
		b.t.Fatal(err)
	}
}

// start runs the broker until it accepts connections, and returns how long that took.
func (b *broker) start() time.Duration {
	b.t.Helper()
	b.launch()
	return b.awaitUp()
}

// awaitUp waits until the launched broker has started, and returns how long that took. The AMQP port
// opens before the other listeners and the admin socket, so only the log shows the end of the start.
func (b *broker) awaitUp() time.Duration {
	b.t.Helper()
	begin := time.Now()
	if err := b.proc.Listening(b.addr); err != nil {
		b.t.Fatal(err)
	}
	if !slices.Contains(b.proc.Env, "BROKERD_LOG_LEVEL=error") { // that level omits the line
		if _, err := b.proc.Line(b.launched, "msg=started took="); err != nil {
			b.t.Fatal(err)
		}
	}
	return time.Since(begin)
}

// running reports whether the process is there.
func (b *broker) running() bool { return b.proc.Running() }

// kill ends the process as a crash would.
func (b *broker) kill() { b.proc.Kill() }

// terminate asks for an orderly end.
func (b *broker) terminate() { b.proc.Signal(syscall.SIGTERM) }

// end waits until the process is gone, and fails the test when that does not happen in time.
func (b *broker) end(limit time.Duration) *os.ProcessState {
	b.t.Helper()
	state, err := b.proc.Wait(limit)
	if err != nil {
		b.t.Fatal(err)
	}
	return state
}

// wait is end for the exit code, -1 after a signal.
func (b *broker) wait(limit time.Duration) int {
	b.t.Helper()
	return b.end(limit).ExitCode()
}

// stop ends the broker in order, which must work.
func (b *broker) stop() {
	b.t.Helper()
	b.terminate()
	if code := b.wait(patience); code != 0 {
		b.t.Errorf("brokerd ended with %d after SIGTERM, want 0", code)
	}
}

// log returns what the broker has logged since offset bytes.
func (b *broker) log(offset int) string { return b.proc.Log(offset) }

// logSize is the offset for log at which the next line begins.
func (b *broker) logSize() int { return len(b.log(0)) }

func (b *broker) logTail() string {
	content := b.log(0)
	return content[max(0, len(content)-8000):]
}

func (b *broker) url() string { return "amqp://guest:guest@" + b.addr + "/" }

// dial opens a connection that is closed at the end of the test.
func (b *broker) dial() *amqp.Connection {
	b.t.Helper()
	conn, err := b.tryDial()
	if err != nil {
		b.t.Fatalf("dial: %v", err)
	}
	b.t.Cleanup(func() { closeQuietly(conn) })
	return conn
}

// tryDial opens a connection for the caller to close.
func (b *broker) tryDial() (*amqp.Connection, error) {
	return amqp.DialConfig(b.url(), amqp.Config{
		Heartbeat: 20 * time.Second,
		Dial:      amqp.DefaultDial(10 * time.Second),
	})
}

// closeQuietly closes a connection whose peer may be gone already.
func closeQuietly(conn *amqp.Connection) {
	_ = conn.CloseDeadline(time.Now().Add(5 * time.Second))
}

// channel opens a channel on a connection of its own.
func (b *broker) channel() *amqp.Channel {
	b.t.Helper()
	return openChannel(b.t, b.dial())
}

func openChannel(t *testing.T, conn *amqp.Connection) *amqp.Channel {
	t.Helper()
	ch, err := conn.Channel()
	if err != nil {
		t.Fatalf("channel: %v", err)
	}
	return ch
}

// declare declares a durable queue.
func declare(t *testing.T, ch *amqp.Channel, name string) amqp.Queue {
	t.Helper()
	q, err := ch.QueueDeclare(name, true, false, false, false, nil)
	if err != nil {
		t.Fatalf("declare %s: %v", name, err)
	}
	return q
}

// depth returns the number of ready messages of a queue.
func depth(t *testing.T, ch *amqp.Channel, queue string) int {
	t.Helper()
	q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	if err != nil {
		t.Fatalf("passive declare of %s: %v", queue, err)
	}
	return q.Messages
}
