package testcluster

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// The ports of a simulated node are not the usual ones, so that a client that misses Cluster.Dial
// does not reach a real broker.
const (
	clusterPort = 901 + iota
	amqpPort
	mqttPort
	stompPort
	streamPort
	httpPort
	adminPort
)

// Node is a machine with a data directory, on which a broker may run.
type Node struct {
	Name string
	// Config is used by the next Start. Kill and PowerCut change its DataDir.
	Config *config.Config

	c        *Cluster
	host     netip.Addr
	disk     disk
	promises promises
	clock    clock.System
	ballast  atomic.Int64
	process  atomic.Pointer[process] // nil while the node is down
	failure  atomic.Pointer[error]
}

// New is Add without the start.
func (c *Cluster) New(edit ...func(*config.Config)) *Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := &Node{c: c, disk: disk{seed: testwait.Seed() + uint64(len(c.Nodes)), durable: map[string]map[int64][]byte{}, logs: map[string]syncedLog{}}}
	address := func(uint16) string { return testnet.FreeAddress(c.t) }
	name := fmt.Sprint("n", len(c.Nodes)+1)
	cfg := testnode.Config(filepath.Join(c.dir, name))
	cfg.Machine.SystemClock = &n.clock
	n.JumpClock(c.jumped)
	if c.network != nil {
		n.host = c.network.NewHost()
		address = func(port uint16) string { return netip.AddrPortFrom(n.host, port).String() }
	}
	cfg.Node.Name, cfg.Cluster.Secret = name, "the secret of the test cluster"
	cfg.Cluster.Listen, cfg.HTTP.Listen = address(clusterPort), address(httpPort)
	cfg.AMQP.Listen, cfg.MQTT.Listen = []string{address(amqpPort)}, []string{address(mqttPort)}
	cfg.STOMP.Listen, cfg.Stream.Listen = []string{address(stompPort)}, []string{address(streamPort)}
	for _, other := range c.Nodes {
		cfg.Cluster.Join = append(cfg.Cluster.Join, other.Config.Cluster.Listen)
	}
	for _, e := range slices.Concat(c.edit, edit) {
		e(cfg)
	}
	n.Name, n.Config = cfg.Node.Name, cfg
	c.Nodes = append(c.Nodes, n)
	return n
}

// ListenForAdmins is an edit that gives a node inside Run an admin listener on TCP.
func ListenForAdmins(c *config.Config) {
	c.Admin.Listen = netip.AddrPortFrom(netip.MustParseAddrPort(c.Cluster.Listen).Addr(), adminPort).String()
}

// AMQP returns the address for both versions of AMQP. All addresses outlast restarts.
func (n *Node) AMQP() string { return n.Config.AMQP.Listen[0] }

// MQTT returns the address for MQTT.
func (n *Node) MQTT() string { return n.Config.MQTT.Listen[0] }

// STOMP returns the address for STOMP.
func (n *Node) STOMP() string { return n.Config.STOMP.Listen[0] }

// Stream returns the address for the stream protocol.
func (n *Node) Stream() string { return n.Config.Stream.Listen[0] }

// HTTP returns the address of the HTTP API, the health checks and the metrics.
func (n *Node) HTTP() string { return n.Config.HTTP.Listen }

// DialAMQP is amqp.Dial over Dial; see memnet.DialAMQP.
func (c *Cluster) DialAMQP(url string) (*amqp.Connection, error) {
	return memnet.DialAMQP(url, amqp.Config{Locale: "en_US"})
}

// URL returns the AMQP URL of the user guest at this node.
func (n *Node) URL() string { return "amqp://guest:guest@" + n.AMQP() + "/" }

// Node returns the running node, or nil.
func (n *Node) Node() *node.Node {
	if p := n.process.Load(); p != nil {
		return p.serving.Load()
	}
	return nil
}

// Broker returns the broker of a running node.
func (n *Node) Broker() *cluster.Broker { return n.Node().Broker() }

// Running reports whether the node has started and not begun to stop. Like brokerd, a node obeys
// an administrator, and stops when it leaves its cluster.
func (n *Node) Running() bool { return n.Node() != nil }

// Failure returns the error with which the node has ended by itself since its last Start, or nil.
func (n *Node) Failure() error {
	if err := n.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Start starts a node that is down, and returns when it serves. It waits for a majority for up to
// a minute. Stop and Kill end that wait.
func (n *Node) Start() error {
	if n.process.Load() != nil {
		return errors.New("the node is not down")
	}
	n.failure.Store(nil)
	return n.spawn()
}

// Offline returns the settings and the log for a program that the test itself runs on the node's
// machine, such as node.Recover. Stop and Kill do not reach that program.
func (n *Node) Offline() (*config.Config, *slog.Logger) {
	p := n.newProcess()
	return &p.cfg, p.logger()
}

// Log returns what the node has logged in all its runs.
func (n *Node) Log() string { return n.c.log.of(n.Name) }

// Stop shuts the node down like SIGTERM. It does nothing if the node is down.
func (n *Node) Stop() error {
	p := n.process.Load()
	if p == nil {
		return nil
	}
	p.terminate()
	<-p.exited
	return p.stopErr
}

// Kill ends the node like SIGKILL: its connections are reset, and its files stay as they are. It
// does nothing if the node is down.
func (n *Node) Kill() {
	n.c.simulated()
	if p := n.process.Load(); p != nil {
		p.exit(true, nil)
	}
}

// PowerCut is Kill with a reboot, which loses some or all unsynced writes to the journal, to
// segments and to the store's logs; see SyncStore. The metadata log loses nothing.
func (n *Node) PowerCut() {
	n.Kill()
	if err := n.disk.reboot(n.Config.DataDir); err != nil {
		n.c.t.Errorf("cutting the power of %s: %v", n.Name, err)
	}
}

// SyncDisk makes all writes durable, and so frees the memory that PowerCut would need to undo them.
func (n *Node) SyncDisk() {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	clear(n.disk.durable)
	clear(n.disk.logs)
}

// SlowDisk adds d to each commit of the store and of the metadata log, each sync of the journal
// and of a segment, and each probe of the disk. It lasts until MendDisk, even over restarts.
func (n *Node) SlowDisk(d time.Duration) {
	n.c.simulated()
	n.disk.setDelay(d)
}

// HangDisk blocks what SlowDisk delays.
func (n *Node) HangDisk() { n.SlowDisk(365 * 24 * time.Hour) }

// FillDisk leaves so many bytes free until the next call or MendDisk, whatever the node writes or
// deletes. The store, the segments and new files of the journal obey that; the metadata log does not.
func (n *Node) FillDisk(free int64) {
	n.c.simulated()
	n.disk.setFree(&free)
}

// FailReads makes reads of the files that match return EIO until MendDisk, even over restarts. match
// gets paths within the data directory; nil matches all. A Start waits for the files that it needs.
func (n *Node) FailReads(match func(name string) bool) { n.disk.unreadable.Store(&match) }

// MendDisk ends FailReads, FillDisk, SlowDisk and HangDisk, also for the writes that are waiting.
func (n *Node) MendDisk() {
	n.disk.unreadable.Store(nil)
	n.disk.setFree(nil)
	n.disk.setDelay(0)
}

// SeedDisk fixes which of the unsynced writes each PowerCut loses. The default comes from testwait.Seed.
func (n *Node) SeedDisk(seed uint64) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	n.disk.seed = seed
}

// JumpClock shifts the node's system clock, also over restarts. Only package clock sees that: the
// results of time.Now stay as they are.
func (n *Node) JumpClock(d time.Duration) { n.clock.Turn(d) }

// UseMemory sets how many bytes the node seems to use besides its messages, which is 0 at first.
// Enough of them raise the memory alarm.
func (n *Node) UseMemory(bytes int64) {
	n.c.simulated()
	n.ballast.Store(bytes)
}
