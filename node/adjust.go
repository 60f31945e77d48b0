package node

import (
	"log/slog"
	"maps"
	"runtime/debug"

	"github.com/brokerd/brokerd/node/config"
)

// LogLevel is the least level of the logger that Start gets; the command makes its logger with it.
var LogLevel = new(slog.LevelVar)

// Adjust changes live settings until the next start. The value "configured" restores the initial
// one. After an error, which is a config.Errors, nothing has changed.
func (n *Node) Adjust(values map[string]string) error {
	n.adjusting.Lock()
	defer n.adjusting.Unlock()
	values = maps.Clone(values)
	for key, value := range n.cfg.Live() {
		if values[key] == "configured" {
			values[key] = value
		}
	}
	old := n.live.Load()
	cfg, err := old.Adjusted(values)
	if err != nil {
		return err
	}
	for _, c := range config.Diff(old, cfg) {
		n.log.Info("configuration changed", "key", c.Key, "old", c.Old, "new", c.New)
	}
	LogLevel.Set(cfg.Log.Level)
	if limit := cfg.Memory.Limit; limit != old.Memory.Limit {
		n.memory.SetBudget(messageMemory(cfg))
		n.server.Budget().SetMemory(limit)
		if debug.SetMemoryLimit(-1) == RuntimeLimit(old.Memory.Limit) { // otherwise GOMEMLIMIT has set it
			debug.SetMemoryLimit(RuntimeLimit(limit))
		}
	}
	n.live.Store(cfg)
	if cfg.Memory.Watermark() != old.Memory.Watermark() || cfg.Store.MinFree != old.Store.MinFree {
		n.checkResources() // a script that blocks publishers relies on that in its next step
	}
	return nil
}

// RuntimeLimit returns the soft limit of the Go runtime for a memory limit. Garbage may fill all of
// it, and the buffer of a large message is allocated before that is collected.
func RuntimeLimit(limit int64) int64 { return limit - min(limit/6, 32<<20) }

// largestMessage bounds the default of amqp.max_message_size. A message needs several times its size.
func largestMessage(cfg *config.Config) int64 { return max(16<<20, cfg.Memory.Limit/8) }

// messageMemory leaves half of the limit to connections, the store and the garbage collector.
func messageMemory(cfg *config.Config) int64 { return cfg.Memory.Limit / 2 }
