package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/node/config/rabbit"
)

// shutdownGrace is the time that Shutdown has to return after shutdown.timeout.
const shutdownGrace = 2 * time.Second

// process connects a node to signals and the command line. The goroutine of run owns it.
type process struct {
	cfg   *config.Config // in effect: what was started with, and live changes since
	flags *pflag.FlagSet
	log   *slog.Logger
	out   *outputs // of log

	node     *node.Node // nil until started
	started  chan startResult
	stopping bool
	failure  error // why the node is stopping, nil if it was asked to
	stopped  chan error
}

// run starts a node and keeps it until a signal or a fatal error ends it.
func run(flags *pflag.FlagSet) error {
	// Signals are taken before the first step, so that none is lost in a slow start.
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(signals)

	cfg, notes, err := loadConfig(flags)
	if err != nil {
		return err
	}
	reread := func() (*config.Config, error) {
		fresh, _, err := loadConfig(flags)
		return fresh, err
	}
	if rabbitMode {
		cfg.Reread = reread
	}
	if !config.FromPipe(flags) {
		cfg.OnDisk = reread
	}
	p := &process{cfg: cfg, flags: flags, started: make(chan startResult, 1), stopped: make(chan error, 1)}
	node.LogLevel.Set(cfg.Log.Level)
	p.out = openLog(cfg.Log)
	defer p.out.flush()
	p.log = slog.New(slog.NewMultiHandler(p.out.handlers...))
	slog.SetDefault(p.log) // for packages that have no logger of their own
	node.Release, _ = buildName()
	p.log.Info("starting", "version", versionText(), "node", cfg.Node.Name, "pid", os.Getpid())
	for _, n := range notes {
		level := slog.LevelWarn
		if n.Severe {
			level = slog.LevelError
		}
		p.out.announce(level, n.String())
	}
	if rabbitMode && cfg.Source("data_dir").Origin == config.FromDefault {
		if err := rabbit.Local().KeepDataDir(cfg.DataDir); err != nil {
			p.log.Warn("the choice between the two data directories of the volume cannot be recorded", "error", err)
		}
	}
	keepTwoProcessors()
	p.limitMemory()
	node.FitBallast()

	// The node is started beside the loop, so that signals work during a long recovery too.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	p.start(ctx, func(ctx context.Context) (*node.Node, error) { return node.Start(ctx, cfg, p.log) })
	return p.loop(ctx, signals, cancel)
}

type startResult struct {
	node *node.Node
	err  error
}

// start starts a node in the background and reports to p.started.
func (p *process) start(ctx context.Context, bring func(context.Context) (*node.Node, error)) {
	p.node = nil
	go func() {
		n, err := bring(ctx)
		p.started <- startResult{n, err}
	}()
}

// loop handles events until the process must end. ctx bounds starts; cancelStart cancels it.
func (p *process) loop(ctx context.Context, signals <-chan os.Signal, cancelStart func()) error {
	var fatal <-chan error
	var orders <-chan *node.Order
	for {
		select {
		case r := <-p.started:
			switch {
			case r.err != nil && p.stopping && errors.Is(r.err, context.Canceled):
				return nil // stopped by a signal before it was up
			case errors.Is(r.err, node.ErrExit):
				p.log.Info("stopped", "reason", r.err)
				return nil
			case r.err != nil:
				return r.err
			}
			p.node, fatal, orders = r.node, r.node.Fatal(), r.node.Orders()
			p.log.Info("started", "took", r.node.Uptime().Round(time.Millisecond))
			if rabbitMode {
				for _, line := range rabbit.StartupLines(rabbit.Local(), p.node.ProtocolAddrs) {
					p.out.announce(slog.LevelInfo, line)
				}
			}
			p.adjust() // to what was reloaded meanwhile
			if p.stopping {
				p.shutdown()
			}
		case o := <-orders:
			fatal, orders = nil, nil
			n := p.node
			p.start(ctx, func(ctx context.Context) (*node.Node, error) { return n.Obey(ctx, o) })
		case err := <-fatal:
			fatal, orders = nil, nil
			if err == nil {
				p.log.Info("shutting down: the node has left its cluster")
			} else {
				p.log.Error("the node cannot go on", "error", err)
			}
			p.failure = err
			if !p.stopping {
				p.stopping = true
				p.shutdown()
			}
		case err := <-p.stopped:
			if p.failure == nil && err == nil {
				p.log.Info("stopped")
			}
			return errors.Join(p.failure, err)
		case s := <-signals:
			switch {
			case s == syscall.SIGHUP:
				p.reload()
			case p.stopping:
				return fmt.Errorf("stopped at once by a second signal (%s)", s)
			default:
				p.log.Info("shutting down", "signal", s.String(), "timeout", p.cfg.Shutdown.Timeout)
				p.stopping, orders = true, nil
				if p.node == nil {
					cancelStart()
				} else {
					p.shutdown()
				}
			}
		}
	}
}

// shutdown stops the node in the background and reports to p.stopped within a bounded time.
func (p *process) shutdown() {
	timeout := p.cfg.Shutdown.Timeout
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	done := make(chan error, 1)
	go func() {
		defer cancel()
		done <- p.node.Shutdown(ctx)
	}()
	go func() {
		select {
		case err := <-done:
			if err != nil {
				err = fmt.Errorf("shutdown: %w", err)
			}
			p.stopped <- err
		case <-time.After(timeout + shutdownGrace):
			_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 1) // says what it waits for
			p.stopped <- fmt.Errorf("shutdown not finished after %s, giving up", timeout+shutdownGrace)
		}
	}()
}

// reload rereads the configuration, applies live changes, and logs those that need a restart.
func (p *process) reload() {
	fresh, _, err := loadConfig(p.flags)
	if err != nil {
		p.log.Error("configuration not reloaded, nothing has changed", "error", err)
		return
	}
	changes := config.Diff(p.cfg, fresh)
	for _, c := range changes {
		if !c.Live {
			p.log.Warn("configuration change needs a restart", "key", c.Key, "old", c.Old, "new", c.New)
		}
	}
	cfg, err := p.cfg.Adjusted(fresh.Live())
	if err != nil {
		p.log.Error("configuration not reloaded, nothing has changed", "error", err)
		return
	}
	p.cfg = cfg
	p.adjust()
	p.log.Info("configuration reloaded", "changes", len(changes))
}

// adjust applies p.cfg. While the node is starting, only the log level changes.
func (p *process) adjust() {
	if p.node == nil {
		node.LogLevel.Set(p.cfg.Log.Level)
		return
	}
	if err := p.node.Adjust(p.cfg.Live()); err != nil {
		p.log.Error("configuration change not applied", "error", err)
	}
}

// keepTwoProcessors lets Go run two goroutines at a time even on a machine with one CPU. A goroutine
// that waits for the disk in a page fault keeps its processor, and with only one the node would fall
// silent. An operator's own GOMAXPROCS stays.
func keepTwoProcessors() {
	if os.Getenv("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) < 2 {
		runtime.GOMAXPROCS(2)
	}
}

// limitMemory derives the soft limit of the Go runtime from memory.limit.
func (p *process) limitMemory() {
	limit := p.cfg.Memory.Limit
	node.LimitProcess(limit)
	if total, err := config.TotalMemory(); err == nil && limit > total {
		p.log.Warn("memory.limit is more than the memory of this machine or container", "limit", limit, "total", total)
	}
	if own := os.Getenv("GOMEMLIMIT"); own != "" {
		p.log.Info("GOMEMLIMIT is set and kept as the runtime's limit", "GOMEMLIMIT", own, "memory.limit", limit)
		return
	}
	debug.SetMemoryLimit(node.RuntimeLimit(limit))
}
