package node

import (
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/config"
)

// RuntimeLimit returns the soft limit of the Go runtime for a memory limit. Garbage may fill all of
// it, and the buffer of a large message is allocated before that is collected.
func RuntimeLimit(limit int64) int64 { return limit - min(limit/6, 32<<20) }

// largestMessage bounds the default of amqp.max_message_size. A message needs several times its size.
func largestMessage(cfg *config.Config) int64 { return max(16<<20, cfg.Memory.Limit/8) }

// messageMemory leaves half of the limit to connections, the store and the garbage collector.
func messageMemory(cfg *config.Config) int64 { return cfg.Memory.Limit / 2 }

// referenceMemory returns store.Options.ReferenceBytes.
func referenceMemory(cfg *config.Config) int64 { return cfg.Memory.Limit / 32 }

// ballast stays referenced and untouched, so that it is not resident. It spaces out collections, which
// dominate at high rates on the small heap of a node without backlog.
var ballast atomic.Pointer[[]byte]

// maxBallast cuts the collections for one pair of clients to a fifth. More saves little.
const maxBallast = 32 << 20

// FitBallast gives the process a ballast that suits the limit of the Go runtime. The command calls it
// after it has set that limit.
func FitBallast() {
	size := int(min(maxBallast, debug.SetMemoryLimit(-1)/16))
	if old := ballast.Load(); old == nil || len(*old) != size {
		ballast.Store(new(make([]byte, size)))
	}
}

// LimitProcess sizes what all nodes of a process share. The command calls it before the start.
func LimitProcess(limit int64) {
	meta.LimitHashMemory(limit)
	block.LimitBuffers(limit)
}

// resizeMemory passes a new memory limit to all that has a share of it.
func (n *Node) resizeMemory(old, cfg *config.Config) {
	n.memory.SetBudget(messageMemory(cfg))
	n.input.SetMemory(cfg.Memory.Limit)
	n.store.SetReferenceBytes(referenceMemory(cfg))
	if cfg.Machine.Simulator == nil {
		LimitProcess(cfg.Memory.Limit)
	}
	if debug.SetMemoryLimit(-1) == RuntimeLimit(old.Memory.Limit) { // otherwise GOMEMLIMIT has set it
		debug.SetMemoryLimit(RuntimeLimit(cfg.Memory.Limit))
		FitBallast()
	}
}

// resizeInterval is how often the node reads the memory of its machine or container.
const resizeInterval = 2 * time.Second

// heedThrottling applies memory.high before the node sizes what stays until the next start. Only the
// metadata tells whether the cluster has adopted that limit.
func (n *Node) heedThrottling() {
	if n.cfg.Machine.Simulator != nil || !n.broker.Adopted(upgrade.MemoryHigh) {
		return
	}
	total, err := config.CurrentMemory(true)
	if err != nil {
		return // followMemory tries again
	}
	n.adjusting.Lock()
	defer n.adjusting.Unlock()
	old := n.live.Load()
	if cfg := n.resized(total); cfg != old {
		n.resizeMemory(old, cfg)
		n.live.Store(cfg)
	}
}

// followMemory applies changes of that memory, as by "docker update" or a pod's resize, until the node
// stops.
func (n *Node) followMemory() {
	if n.cfg.Machine.Simulator != nil {
		return
	}
	tick := clock.NewTicker(resizeInterval)
	defer tick.Stop()
	var last int64
	for tasks.Await(tick.C(), n.stopWatch) {
		total, err := config.CurrentMemory(n.broker.Adopted(upgrade.MemoryHigh))
		if err != nil || total == last {
			continue
		}
		limit := n.fitMemory(total)
		if limit > total && last != 0 { // the command has warned at the start
			n.log.Warn("memory.limit is more than the memory of this machine or container", "limit", limit, "total", total)
		}
		last = total
	}
}

// fitMemory resolves memory.limit for a machine with total bytes, and returns it.
func (n *Node) fitMemory(total int64) (limit int64) {
	n.adjusting.Lock()
	defer n.adjusting.Unlock()
	cfg := n.resized(total)
	n.apply(cfg)
	return cfg.Memory.Limit
}

// resized returns the live settings for a machine with total bytes. adjusting is held.
func (n *Node) resized(total int64) *config.Config {
	n.totalMemory = total
	old := n.live.Load()
	cfg := old.Resized(total)
	if cfg.Memory.Limit != old.Memory.Limit {
		n.log.Info("memory.limit follows the memory of this machine or container", "total", total, "old", old.Memory.Limit, "new", cfg.Memory.Limit)
	}
	return cfg
}
