package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/internal/ports"
	"github.com/brokerd/brokerd/internal/tasks"
)

// maxDevNodes keeps the port ranges from overlapping.
const maxDevNodes = 9

// dev is a cluster of processes on this machine.
type dev struct {
	nodes        int
	dir          string
	ports        int // added to all ports
	temporary    bool
	listeners    map[string][]string // addresses by section and node; "" where the port is taken
	restartAfter time.Duration
	settings     []string   // of the nodes, as environment variables, beside those of this process
	chatty       bool       // BROKERD_LOG_LEVEL says what is shown
	level        slog.Level // the least that is shown then
	stdout       io.Writer
	out          io.Writer // for people: stdout, or standard error if temporary

	mu   sync.Mutex // guards out and pids
	pids []int      // of the nodes, by index
}

func devCommand() *cobra.Command {
	d := &dev{}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local cluster for development, or a temporary broker for tests",
		Long: "dev runs a cluster on this machine, with one process per node, and keeps its data for the next run.\n" +
			"It restarts a node that you kill. SIGINT or SIGTERM stops all nodes gracefully.\n\n" +
			"With --temporary it takes free ports, prints its addresses as one line of JSON when it is ready,\n" +
			"and deletes its data when it stops. On Unix, if its output is a pipe, it stops with its parent process.\n\n" +
			"Configure the nodes with environment variables, such as BROKERD_DEFINITIONS_LOAD=definitions.json.\n" +
			"Only warnings and errors are shown, unless BROKERD_LOG_LEVEL is set.",
		Example: "  brokerd dev\n  brokerd dev --nodes 1 --dir /tmp/try\n  brokerd dev --temporary",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			d.stdout, d.out = cmd.OutOrStdout(), cmd.OutOrStdout()
			if given := cmd.Flags().Changed; d.temporary {
				if given("dir") || given("port-offset") {
					return &usageError{"--temporary cannot be combined with --dir or --port-offset"}
				}
				if !given("nodes") {
					d.nodes = 1
				}
				d.out = cmd.ErrOrStderr()
			}
			return d.run()
		},
	}
	cmd.Flags().IntVar(&d.nodes, "nodes", 3, fmt.Sprintf("number of nodes, 1 to %d", maxDevNodes))
	cmd.Flags().BoolVar(&d.temporary, "temporary", false, "use free ports and temporary data, and one node unless --nodes is given")
	cmd.Flags().StringVar(&d.dir, "dir", "./brokerd-dev", "directory for the data of all nodes")
	cmd.Flags().IntVar(&d.ports, "port-offset", 0, "added to all port numbers")
	cmd.Flags().DurationVar(&d.restartAfter, "restart-after", 5*time.Second, "delay before a node that has exited is restarted, 0 for never")
	usage := cmd.UsageFunc()
	cmd.SetUsageFunc(func(cmd *cobra.Command) error {
		cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) { f.Hidden = true }) // they do not reach the nodes
		return usage(cmd)
	})
	return cmd
}

func (d *dev) run() (err error) {
	if d.nodes < 1 || d.nodes > maxDevNodes {
		return &usageError{fmt.Sprintf("--nodes %d is out of range; allowed: 1 to %d", d.nodes, maxDevNodes)}
	}
	if d.ports < 0 || d.ports+devHTTP+d.nodes > 65536 {
		return &usageError{fmt.Sprintf("--port-offset %d is out of range; allowed: 0 to %d", d.ports, 65536-devHTTP-d.nodes)}
	}
	signals := []os.Signal{syscall.SIGINT, syscall.SIGTERM}
	if d.temporary { // it must also clean up after its terminal or its reader has gone
		signals = append(signals, syscall.SIGHUP)
		signal.Ignore(syscall.SIGPIPE)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	defer stop()
	if d.temporary {
		remove, failure := d.prepareTemporary()
		if failure != nil {
			return failure
		}
		defer func() { err = errors.Join(err, remove()) }()
		ctx = whileParentRuns(ctx)
	} else if err := errors.Join(os.MkdirAll(d.dir, 0o750), d.checkNodes(), d.checkPorts()); err != nil {
		return err
	}
	if err := d.setUp(); err != nil {
		return err
	}
	return d.serve(ctx)
}

// serve runs the nodes until ctx ends or one of them cannot start.
func (d *dev) serve(ctx context.Context) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	up := make(chan int, d.nodes)
	ended := make([]error, d.nodes)
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for i := range d.nodes {
		running.Go(func() {
			if ended[i] = d.keep(ctx, program, i, up); ended[i] != nil {
				cancel() // the others are of no use without it
			}
		})
	}
	for range d.nodes {
		select {
		case <-up:
		case <-ctx.Done():
		}
	}
	if d.temporary {
		if ctx.Err() == nil {
			if err = d.printJSON(); err != nil {
				cancel()
			}
		}
		running.Wait()
		return errors.Join(append(ended, err)...)
	}
	if ctx.Err() == nil {
		d.greet()
	}
	<-ctx.Done()
	d.tell("\nStopping the nodes ...")
	running.Wait()
	err = errors.Join(ended...)
	if err == nil {
		d.tell("All nodes have stopped. The same command starts them again.")
	}
	return err
}

// checkNodes refuses to start only part of a cluster, which may not be a majority.
func (d *dev) checkNodes() error {
	there := 0
	for i := range maxDevNodes {
		if _, err := os.Stat(d.dataDir(i)); err == nil {
			there = i + 1
		}
	}
	if there > d.nodes {
		return &usageError{fmt.Sprintf("%s has a cluster of %d nodes: use --nodes %d, or another --dir", d.dir, there, there)}
	}
	return nil
}

// setUp chooses the settings that all nodes share.
func (d *dev) setUp() error {
	d.pids = make([]int, d.nodes)
	level := os.Getenv("BROKERD_LOG_LEVEL")
	d.chatty = level != ""
	if level == "" || d.level.UnmarshalText([]byte(level)) == nil && d.level > slog.LevelInfo {
		d.settings = append(d.settings, "BROKERD_LOG_LEVEL=info") // needed for the "started" line
	}
	if slices.ContainsFunc(os.Environ(), func(s string) bool {
		return strings.HasPrefix(s, "BROKERD_CLUSTER_SECRET=") || strings.HasPrefix(s, "BROKERD_CLUSTER_TLS_")
	}) {
		return nil
	}
	file := filepath.Join(d.dir, "secret")
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		content = []byte(rand.Text())
		err = os.WriteFile(file, content, 0o600)
	}
	d.settings = append(d.settings, "BROKERD_CLUSTER_SECRET="+string(content))
	return err
}

func (d *dev) name(i int) string { return "node" + strconv.Itoa(i+1) }

func (d *dev) dataDir(i int) string { return filepath.Join(d.dir, d.name(i)) }

func (d *dev) pageURL() string { return "http://" + d.listeners["http"][0] }

func (d *dev) arguments(i int) []string {
	flags := []string{"--data-dir", d.dataDir(i), "--node-name", d.name(i), "--cluster-initial", strings.Join(d.listeners["cluster"], ",")}
	for section, addresses := range d.listeners {
		if addresses[i] != "" {
			flags = append(flags, "--"+ports.Kind{Section: section}.Flag(), addresses[i])
		}
	}
	return flags
}

// keep runs and restarts node i until ctx ends. It returns an error if the node cannot run.
func (d *dev) keep(ctx context.Context, program string, i int, up chan<- int) error {
	// The system ends the child when the thread that started it ends, so that thread must stay.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for served := false; ; {
		came := false
		err := d.start(ctx, program, i, func() {
			came = true
			if served {
				d.say(i, "is up again")
				return
			}
			served = true
			up <- i
		})
		var exit *exec.ExitError
		refused := !came && errors.As(err, &exit) && exit.Exited()
		switch {
		case ctx.Err() != nil:
			return nil
		case refused && !served:
			return fmt.Errorf("%s: %w", d.name(i), err)
		case err == nil:
			err = errors.New("gracefully")
		}
		if refused || d.restartAfter <= 0 {
			d.say(i, fmt.Sprintf("ended (%v) and is not started again", err))
			<-ctx.Done()
			return nil
		}
		d.say(i, fmt.Sprintf("ended (%v), starting again in %s", err, d.restartAfter))
		if !tasks.Sleep(ctx, d.restartAfter) {
			return nil
		}
	}
}

// devGrace is what a node may take to stop beyond its own timeout for that.
const devGrace = 20 * time.Second

// start runs node i once; up is called when it serves clients.
func (d *dev) start(ctx context.Context, program string, i int, up func()) error {
	cmd := exec.CommandContext(ctx, program, d.arguments(i)...)
	// With their own process groups, the nodes receive Ctrl-C only through this process.
	cmd.SysProcAttr = childAttributes()
	cmd.Env = slices.Concat([]string{"BROKERD_UNDO_DEFAULT=1h"}, os.Environ(), d.settings) // the last value wins
	cmd.Cancel = func() error { return stopChild(cmd.Process) }
	cmd.WaitDelay = devGrace
	log, err := cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	d.mu.Lock()
	d.pids[i] = cmd.Process.Pid
	d.mu.Unlock()
	lines := bufio.NewReaderSize(log, 64<<10)
	for told := false; ; {
		line, err := lines.ReadString('\n')
		if line != "" && d.shows(levelOf(line), ctx.Err() != nil) {
			d.say(i, strings.TrimSuffix(line, "\n"))
		}
		if !told && (strings.Contains(line, "msg=started") || strings.Contains(line, `"msg":"started"`)) {
			told = true
			up()
		}
		if err != nil {
			break
		}
	}
	return cmd.Wait()
}

// shows filters log lines. By default it also hides warnings about lost peers while all nodes stop.
func (d *dev) shows(level slog.Level, stopping bool) bool {
	switch {
	case d.chatty:
		return level >= d.level
	case stopping:
		return level >= slog.LevelError
	}
	return level > slog.LevelInfo
}

// levelOf returns the level of a log line. Any other output counts as an error.
func levelOf(line string) slog.Level {
	for _, level := range []slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelWarn} {
		if strings.Contains(line, "level="+level.String()) || strings.Contains(line, `"level":"`+level.String()+`"`) {
			return level
		}
	}
	return slog.LevelError
}

// say prints a line of node i.
func (d *dev) say(i int, line string) { d.tell(d.name(i) + " | " + line) }

func (d *dev) tell(line string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	fmt.Fprintln(d.out, line)
}

// greet prints what to do with the cluster.
func (d *dev) greet() {
	d.mu.Lock()
	defer d.mu.Unlock()
	fmt.Fprintf(d.out, "\nManagement page: %s (user guest, password guest)\n", d.pageURL())
	fmt.Fprintf(d.out, "\nThe cluster is up. Clients connect to any of\n\n")
	for i := range d.nodes {
		fmt.Fprintf(d.out, "    amqp://guest:guest@%s/    %s, process %d\n", d.listeners["amqp"][i], d.name(i), d.pids[i])
	}
	fmt.Fprintf(d.out, "\nand stream clients to rabbitmq-stream://guest:guest@%s/, or the next ports for the other nodes.\n\n", d.listeners["stream"][0])
	d.printOptional()
	fmt.Fprintf(d.out, "\nTry\n\n")
	ctl := brokerctl() + " --data-dir " + shellWord(d.dataDir(0))
	for _, line := range []string{
		ctl + " cluster status",
		ctl + " queues declare hello",
		brokerctl() + " perf --duration 10 --uri amqp://guest:guest@" + d.listeners["amqp"][d.nodes-1],
		ctl + " top",
		"curl " + d.pageURL() + "/metrics",
	} {
		fmt.Fprintf(d.out, "    %s\n", line)
	}
	if d.nodes > 1 && d.restartAfter > 0 {
		fmt.Fprintf(d.out, "    %s %d    # %s dies, and comes back %s later\n", killCommand, d.pids[d.nodes-1], d.name(d.nodes-1), d.restartAfter)
	}
	fmt.Fprintf(d.out, "\nCtrl-C stops everything; the data stays in %s for the next time.\n\n", d.dir)
}

// brokerctl returns the command that runs the client which belongs to this program.
func brokerctl() string {
	program, err := os.Executable()
	if err != nil {
		return "brokerctl"
	}
	if strings.Contains(program, "go-build") { // go run
		return "go run ./cmd/brokerctl"
	}
	beside := filepath.Join(filepath.Dir(program), "brokerctl")
	if runtime.GOOS == "windows" {
		beside += ".exe"
	}
	if _, err := os.Stat(beside); err != nil {
		return "brokerctl"
	}
	if found, err := exec.LookPath("brokerctl"); err == nil && found == beside {
		return "brokerctl"
	}
	return shellWord(beside)
}

var plainPath = regexp.MustCompile(`^[\w./:-]+$`)

// shellWord quotes a path if a shell could split or expand it.
func shellWord(path string) string {
	if plainPath.MatchString(filepath.ToSlash(path)) {
		return path
	}
	return quoted(path)
}
