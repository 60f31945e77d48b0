package testcluster

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const startTimeout = 2 * testwait.Patience

// process is one run of a node. It stands for cmd/brokerd, and for the operating system.
//
// Goroutines cannot be killed. So a killed process loses its sockets and its log, the node goes on
// with a copy of the data directory, and the process shuts down unseen in the original.
type process struct {
	n         *Node
	cfg       config.Config
	sockets   *memnet.Process // nil on real time
	admin     *grpc.ClientConn
	serving   atomic.Pointer[node.Node]
	terminate context.CancelFunc // nil for Node.Offline

	exiting, detached atomic.Bool
	exited            chan struct{} // closed when the fields below are set
	killed            bool
	stopErr           error
}

func (n *Node) newProcess() *process {
	p := &process{n: n, cfg: *n.Config, exited: make(chan struct{})}
	if w := n.c.network; w != nil {
		p.sockets, p.cfg.Machine.Simulator = w.Process(n.host), p
	}
	return p
}

func (p *process) logger() *slog.Logger {
	return slog.New(witness{Handler: slog.NewTextHandler(p, &slog.HandlerOptions{Level: p.cfg.Log.Level}), p: p})
}

// spawn starts a process and waits until it serves or has exited.
func (n *Node) spawn() (err error) {
	p := n.newProcess()
	if p.admin, err = n.c.dialAdmin(p.cfg.DataDir); err != nil {
		return err
	}
	var ctx context.Context
	ctx, p.terminate = context.WithCancel(context.Background())
	n.process.Store(p)
	started := make(chan struct{})
	n.c.processes.Go(func() {
		err := p.run(ctx, started)
		// A shutdown that was cut off leaves goroutines behind.
		if p.exit(err != nil && p.sockets != nil, err); p.killed && err == nil {
			_ = os.RemoveAll(p.cfg.DataDir) // or else at the end of the test
		}
		if p.sockets != nil {
			time.Sleep(time.Second) // for the last answers, and for those goroutines
		}
		_ = p.admin.Close()
	})
	select {
	case <-started:
		if p.admin.GetState() == connectivity.TransientFailure {
			time.Sleep(2 * adminRetry)
		}
		return nil
	case <-p.exited:
		if err := n.Failure(); err != nil {
			return err
		}
		return errors.New("the node was killed while it started")
	}
}

// run runs the node until it ends or ctx does. It returns the error of the shutdown.
func (p *process) run(ctx context.Context, started chan<- struct{}) error {
	defer diskread.Inject(p.cfg.DataDir, p.failsRead)()
	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	n, err := node.Start(starting, &p.cfg, p.logger())
	if err == nil {
		p.serving.Store(n)
		close(started)
	}
	for err == nil {
		select {
		case order := <-n.Orders():
			p.serving.Store(nil)
			n, err = n.Obey(ctx, order)
			p.serving.Store(n)
		case err := <-n.Fatal():
			p.fail(err)
			return p.shutdown(n)
		case <-ctx.Done():
			return p.shutdown(n)
		}
	}
	if !errors.Is(err, node.ErrExit) {
		p.fail(err)
	}
	return nil
}

func (p *process) shutdown(n *node.Node) error {
	p.serving.Store(nil)
	if p.sockets == nil {
		return testnode.Close(n) // which allows for a busy machine
	}
	ctx, cancel := context.WithTimeout(context.Background(), p.cfg.Shutdown.Timeout)
	defer cancel()
	return n.Shutdown(ctx)
}

func (p *process) fail(err error) {
	if p.alive() {
		p.n.failure.Store(&err)
	}
}

func (p *process) alive() bool { return !p.detached.Load() }

// exit detaches the process from its node. Later calls only wait for the first.
func (p *process) exit(kill bool, stopErr error) {
	if p.exiting.Swap(true) {
		<-p.exited
		return
	}
	n := p.n
	if kill {
		// Fake time advances only when all goroutines are blocked. At a nanosecond that no other
		// timer has, they stay blocked, so the copy is of one instant. Unlike synctest.Wait, this
		// works for several goroutines at once.
		time.Sleep(1 + rand.N(50*time.Microsecond))
		dir, err := os.MkdirTemp(n.c.dir, "killed")
		if err == nil {
			err = copyDir(dir, p.cfg.DataDir)
		}
		if err != nil {
			n.c.t.Errorf("killing %s: %v", n.Name, err)
		}
		n.Config.DataDir = dir
		p.logger().Info("killed")
	}
	p.killed, p.stopErr = kill, stopErr
	p.detached.Store(true)
	n.process.Store(nil)
	if p.sockets != nil {
		p.sockets.Kill()
	}
	p.terminate()
	close(p.exited)
}

// Write takes a line of the node's log.
func (p *process) Write(line []byte) (int, error) {
	if p.alive() || bytes.Contains(line, []byte(bugMark)) {
		p.n.c.log.add(p.n.Name, line)
	}
	return len(line), nil
}

// Listen implements machine.Simulator.
func (p *process) Listen(_, address string) (net.Listener, error) { return p.sockets.Listen(address) }

// Dial implements machine.Simulator.
func (p *process) Dial(ctx context.Context, address string) (net.Conn, error) {
	return p.sockets.Dial(ctx, address)
}

// AwaitDisk implements machine.Simulator.
func (p *process) AwaitDisk() { p.n.disk.await(p.exited) }

// Memory implements machine.Simulator.
func (p *process) Memory() int64 { return p.n.ballast.Load() }
