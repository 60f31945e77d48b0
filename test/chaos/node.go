//go:build linux

package chaos

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/internal/planted"
	"github.com/brokerd/brokerd/test/kit/testdisk"
	"github.com/brokerd/brokerd/test/kit/testlog"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

// stopTime is what a node may take to stop in order.
const stopTime = 30 * time.Second

const clusterSecret = "BROKERD_CLUSTER_SECRET=a secret for tests only"

// node is a brokerd process that is started again and again on the same data. Its methods are safe
// for concurrent use.
type node struct {
	testproc.Process
	index      int
	host       int            // the index of the node whose process serves this one's clients; see Options.Alone
	dir        string         // data, and the log beside it
	disk       *testdisk.Disk // nil without Options.Disks
	amqp       string
	streams    string // stream.listen; empty in a round without streams
	mqtt       string // mqtt.listen; likewise
	listen     string // cluster.listen
	address    string // where the others reach that
	history    *History
	damaged    atomic.Bool // by the nemesis
	rolledBack atomic.Bool
	failing    atomic.Bool  // its disk returns errors
	busErrors  atomic.Int32 // processes that SIGBUS has ended meanwhile
}

// newNode prepares a node. Its addresses are free ones.
func newNode(index int, o Options, h *History, amqp, listen string) *node {
	n := &node{index: index, host: index, dir: o.Dir, amqp: amqp, listen: listen, history: h}
	n.Process = testproc.Process{
		Program: o.Program,
		LogFile: n.logFile(),
		Env: []string{clusterSecret, "BROKERD_CLUSTER_COMMIT_TIMEOUT=3s", "BROKERD_CLUSTER_QUEUE_WAIT=0",
			"BROKERD_CLUSTER_NODE_TIMEOUT=3s", "BROKERD_MEMORY_LIMIT=512MiB", "BROKERD_STORE_MIN_FREE=64MiB", "BROKERD_STORE_SCRUB_INTERVAL=5s",
			"BROKERD_QUEUE_RESIDENT_BYTES=256KiB", // so that the kept queues are on disk, for the most part
			fmt.Sprint(machine.ShortLogsVariable, "=", o.ShortLogs), planted.Variable + "=" + string(o.Planted)},
		Lost: func(err error) {
			if n.endedByDisk(err) {
				return
			}
			now := h.Now()
			h.Add(Op{Client: "nemesis", Node: index, Kind: Exit, Start: now, End: now, Outcome: Fail, Error: fmt.Sprintf("ended by itself: %v", err)})
		},
	}
	if o.Disks && !o.QuorumOnly { // no file is damaged, so a member may trust its log
		n.Env = append(n.Env, "BROKERD_QUORUM_RECOVERY_WAIT=2s")
	}
	return n
}

// join has the node form a cluster with others, once all addresses are known. Without addresses it
// runs alone.
func (n *node) join(initial string) {
	n.Args = []string{
		"--data-dir", n.dataDir(), "--node-name", n.name(),
		"--amqp-listen", n.amqp,
		"--admin-listen", "", "--http-listen", "", // their ports may be those of another broker on this machine
	}
	if initial != "" {
		n.Args = append(n.Args, "--cluster-listen", n.listen, "--cluster-advertise", n.address, "--cluster-initial", initial)
	}
	if n.mqtt != "" {
		n.Args = append(n.Args, "--mqtt-listen", n.mqtt)
	}
	if n.streams != "" {
		n.Args = append(n.Args, "--stream-listen", n.streams)
	}
	if n.disk != nil {
		n.Program, n.Args = testdisk.Booted(n.bootFile(), n.Program, n.Args...)
	}
}

func (n *node) name() string    { return fmt.Sprintf("node%d", n.host) }
func (n *node) dataDir() string { return filepath.Join(n.dir, n.name(), "data") }
func (n *node) logFile() string { return filepath.Join(n.dir, n.name()+".log") }

// stop ends the process in order. The error says why it did not end well.
func (n *node) stop() error {
	pid := n.PID()
	n.Signal(syscall.SIGCONT)
	n.Signal(syscall.SIGTERM)
	state, err := n.Wait(stopTime)
	switch {
	case err == nil && state.Sys().(syscall.WaitStatus).Signal() == syscall.SIGTERM && !strings.Contains(n.Log(0), fmt.Sprintf(" pid=%d\n", pid)):
		return nil // it was told to stop before it had begun
	case err == nil && !state.Success():
		return fmt.Errorf("stopping in order: %s", state)
	case err != nil:
		n.Signal(syscall.SIGQUIT) // its goroutines go to the log
		if _, err := n.Wait(time.Second); err != nil {
			n.Kill()
		}
		return fmt.Errorf("not stopped in %s; its goroutines are in %s", stopTime, n.logFile())
	}
	return nil
}

// readLog returns lines of the log that tell of a bug, and counts those of level error.
func (n *node) readLog() (bad []string, errorLines int, err error) {
	f, err := os.Open(n.logFile())
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		if strings.Contains(line, "level=ERROR") {
			errorLines++
		}
		if strings.Contains(line, "is damaged") && !n.damaged.Load() && len(bad) < maxViolations {
			bad = append(bad, line)
		}
		n.noteReroute(line)
		if line == busError && n.busErrors.Add(-1) >= 0 {
			continue
		}
		if testlog.Bug(line) != "" && len(bad) < maxViolations {
			bad = append(bad, line)
		}
	}
	return bad, errorLines, lines.Err()
}

var rerouted = regexp.MustCompile(`^time=(\S+) .*no longer relayed" node="node(\d)`)

// noteReroute adds a Reroute to the history if a line of the log tells of one.
func (n *node) noteReroute(line string) {
	m := rerouted.FindStringSubmatch(line)
	if m == nil {
		return
	}
	if logged, err := time.Parse(time.RFC3339, m[1]); err == nil {
		end := n.history.Now() - int64(time.Since(logged))
		n.history.Add(Op{Client: "nemesis", Node: n.index, Kind: FaultDone, Outcome: OK, Start: end - int64(time.Second), Struck: end, End: end,
			Fault: &Fault{Kind: Reroute, Node: n.index, Other: int(m[2][0] - '0')}})
	}
}

// Build compiles brokerd into dir, with its invariant checks and more build tags, and returns the
// file.
func Build(ctx context.Context, dir string, tags string, race bool) (string, error) {
	tags = strings.Trim(testproc.Checked+","+tags, ",")
	file, flags := filepath.Join(dir, "brokerd-"+tags), []string{"-tags", tags}
	if race {
		flags = append(flags, "-race")
	}
	return file, testproc.Build(ctx, "brokerd", file, flags...)
}
