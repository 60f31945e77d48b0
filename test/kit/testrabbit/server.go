package testrabbit

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

// Version is a release of RabbitMQ.
type Version string

// The releases that tests run against.
const (
	V4 Version = "4.2.5"
	V3 Version = "3.10.8"
)

// startLimit bounds a start, which is slow on a busy machine.
const startLimit = 4 * time.Minute

// Options describe a server.
type Options struct {
	Version Version
	Plugins []string // in addition to rabbitmq_management
	Config  []string // further lines of rabbitmq.conf

	cookie string // admits the nodes to each other
}

// Server is one RabbitMQ node with the administrator guest, whose password is guest. Its processes
// never outlive the test program.
type Server struct {
	// The listeners, as host:port. Stream listens only with the plugin rabbitmq_stream.
	AMQP, HTTP, Stream string

	dir        string
	epmd, node testproc.Process
	// The addresses of the node's own port mapper, and of its listener for other nodes.
	mapper, distribution string
	links                map[*Server]*testnet.Proxy // carry the connections that this node opens
}

// New starts a server that ends with the test.
func New(t testing.TB, o Options) *Server {
	t.Helper()
	return NewCluster(t, 1, o)[0]
}

// NewCluster starts the n nodes of a cluster, which end with the test.
func NewCluster(t testing.TB, n int, o Options) []*Server {
	t.Helper()
	nodes, err := install(o.prefix(t), n, o)
	t.Cleanup(func() { closeAll(nodes) })
	testmust.Succeed(t, err)
	link(t, nodes)
	var starts errgroup.Group
	for _, s := range nodes {
		starts.Go(s.start)
	}
	testmust.Succeed(t, starts.Wait())
	return nodes
}

// Shared is a server for all tests of a package. TestMain calls Close after the tests.
type Shared struct {
	Options

	once  sync.Once
	nodes []*Server
	err   error
}

// Get returns the server, and starts it at the first call.
func (s *Shared) Get(t testing.TB) *Server {
	t.Helper()
	prefix := s.prefix(t)
	s.once.Do(func() {
		if s.nodes, s.err = install(prefix, 1, s.Options); s.err == nil {
			s.err = s.nodes[0].start()
		}
	})
	if s.err != nil {
		t.Fatal(s.err)
	}
	return s.nodes[0]
}

// Close ends the server, if a test has started it.
func (s *Shared) Close() { closeAll(s.nodes) }

// prefix returns the directory of the installation.
func (o Options) prefix(t testing.TB) string {
	t.Helper()
	variable := "E2E_RABBITMQ_" + string(o.Version[:1])
	prefix := os.Getenv(variable)
	if prefix == "" {
		// RabbitMQ is optional on a developer's machine. CI always sets the variable.
		t.Skipf("%s does not name an installation of RabbitMQ %s", variable, o.Version)
	}
	return prefix
}

// install configures n nodes and starts their port mappers. The caller closes the nodes, also after
// an error.
func install(prefix string, n int, o Options) (nodes []*Server, err error) {
	programs, _ := filepath.Glob(filepath.Join(prefix, "lib/rabbitmq/*bin/rabbitmq-server"))
	if len(programs) == 0 {
		return nil, fmt.Errorf("no RabbitMQ in %s", prefix)
	}
	const portsPerNode = 5
	free, err := testnet.FreeAddresses(n * portsPerNode)
	if err != nil {
		return nil, err
	}
	o.cookie = rand.Text()
	o.Config = slices.Concat([]string{"cluster_name = rabbit-" + port(free[0])}, discovery(n), o.Config)
	for i := range n {
		own := free[i*portsPerNode:]
		s := &Server{AMQP: own[0], HTTP: own[1], Stream: own[2], distribution: own[3], mapper: own[4]}
		if s.dir, err = os.MkdirTemp("", "rabbitmq-test-"); err != nil {
			return nodes, err
		}
		nodes = append(nodes, s)
		s.node.Program, s.node.LogFile, s.node.Env = programs[0], s.path("node.log"), s.environment(prefix, nodeName(i))
		// Erlang would start its port mapper as a daemon that outlives the test.
		s.epmd.Program, s.epmd.LogFile = filepath.Join(prefix, "bin/epmd"), s.path("epmd.log")
		s.epmd.Args = []string{"-address", "127.0.0.1", "-port", port(s.mapper)}
		if err := errors.Join(s.configure(o), s.epmd.Start()); err != nil {
			return nodes, err
		}
		if err := s.epmd.Listening(s.mapper); err != nil {
			return nodes, err
		}
	}
	return nodes, nil
}

func nodeName(i int) string {
	if i == 0 {
		return "rabbit@localhost"
	}
	return fmt.Sprintf("rabbit%d@localhost", i+1)
}

// discovery returns the settings with which n nodes form a cluster as they start.
func discovery(n int) (config []string) {
	if n == 1 {
		return nil
	}
	for i := range n {
		config = append(config, fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s", i+1, nodeName(i)))
	}
	return append(config, "cluster_formation.peer_discovery_backend = classic_config")
}

func (s *Server) environment(prefix, name string) []string {
	return []string{
		"PATH=" + filepath.Join(prefix, "bin") + ":" + os.Getenv("PATH"), "HOME=" + s.dir, "LANG=C.UTF-8",
		"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT=" + port(s.mapper), "ERL_CRASH_DUMP_SECONDS=0",
		"ERL_FLAGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
		"RUNNING_UNDER_SYSTEMD=true", // the script then execs the VM, so signals reach it
		"RABBITMQ_SERVER_ERL_ARGS=+P 262144 +Q 16384 +sbwt none +sbwtdcpu none +sbwtdio none",
		"RABBITMQ_NODENAME=" + name, "RABBITMQ_DIST_PORT=" + port(s.distribution),
		"RABBITMQ_MNESIA_BASE=" + s.path("data"), "RABBITMQ_LOG_BASE=" + s.path("log"), "RABBITMQ_LOGS=-",
		"RABBITMQ_CONFIG_FILE=" + s.path("rabbitmq.conf"), "RABBITMQ_CONF_ENV_FILE=" + s.path("env"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + s.path("plugins"), "RABBITMQ_PID_FILE=" + s.path("pid"),
	}
}

func (s *Server) configure(o Options) error {
	config := append([]string{
		"listeners.tcp.default = " + s.AMQP,
		"management.tcp.ip = 127.0.0.1",
		"management.tcp.port = " + port(s.HTTP),
	}, o.Config...)
	if slices.ContainsFunc(o.Plugins, func(p string) bool { return strings.HasPrefix(p, "rabbitmq_stream") }) {
		config = append(config, "stream.listeners.tcp.1 = "+s.Stream, "stream.advertised_host = 127.0.0.1")
	}
	plugins := strings.Join(append([]string{"rabbitmq_management"}, o.Plugins...), ",")
	return errors.Join(
		os.WriteFile(s.path("rabbitmq.conf"), []byte(strings.Join(config, "\n")+"\n"), 0o600),
		os.WriteFile(s.path("plugins"), []byte("["+plugins+"].\n"), 0o600),
		os.WriteFile(s.path(".erlang.cookie"), []byte(o.cookie), 0o400),
		os.WriteFile(s.path("env"), nil, 0o600))
}

func (s *Server) start() error {
	offset := len(s.Log())
	if err := s.node.Start(); err != nil {
		return err
	}
	for begin := time.Now(); !strings.Contains(s.node.Log(offset), "Server startup complete"); {
		if _, err := s.node.Wait(100 * time.Millisecond); err == nil || time.Since(begin) > startLimit {
			return fmt.Errorf("RabbitMQ has not started:\n%s", s.node.Log(offset))
		}
	}
	return s.node.Listening(s.AMQP)
}

// Kill ends the server with SIGKILL, and waits until it is gone.
func (s *Server) Kill() { s.node.Kill() }

// Start starts the server again after Kill, with the same ports and data.
func (s *Server) Start(t testing.TB) {
	t.Helper()
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
}

// Process returns the node's Erlang VM, for tests that send it signals.
func (s *Server) Process() *testproc.Process { return &s.node }

// Ctl runs rabbitmqctl for the node.
func (s *Server) Ctl(args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), startLimit)
	defer cancel()
	ctl := exec.CommandContext(ctx, s.ctl(), args...)
	ctl.Env = append(os.Environ(), s.node.Env...)
	if out, err := ctl.CombinedOutput(); err != nil {
		return fmt.Errorf("rabbitmqctl %q: %w\n%s", args, err, out)
	}
	return nil
}

func (s *Server) ctl() string { return filepath.Join(filepath.Dir(s.node.Program), "rabbitmqctl") }

// Log returns all that the server has logged.
func (s *Server) Log() string { return s.node.Log(0) }

func closeAll(nodes []*Server) {
	for _, s := range nodes {
		s.node.Kill()
		s.epmd.Kill()
		_ = os.RemoveAll(s.dir) // a temporary directory
	}
}

func (s *Server) path(name string) string { return filepath.Join(s.dir, name) }

func port(address string) string {
	_, port, _ := net.SplitHostPort(address) // testnet has made the address
	return port
}
