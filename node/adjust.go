package node

import (
	"log/slog"
	"maps"
	"runtime/debug"

	"github.com/brokerd/brokerd/node/config"
)

// LogLevel is the least level of the logger that Start gets; the command makes its logger with it.
var LogLevel = new(slog.LevelVar)

// Adjust gives keys of the configuration that are live other values until the node is started again. After an error, a config.Errors,
// nothing has changed. The value "configured" stands for the one at the start.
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
		if debug.SetMemoryLimit(-1) == old.Memory.Limit { // otherwise GOMEMLIMIT has set it
			debug.SetMemoryLimit(limit)
		}
	}
	n.live.Store(cfg)
	return nil
}

// largeMessages is how many bytes of large messages may be received at a time. Each needs several times its size until it is stored.
func largeMessages(cfg *config.Config) int64 { return max(16<<20, cfg.Memory.Limit/8) }

// messageMemory is what messages get of the memory: half, as the rest is for connections, the store and the garbage collector's headroom.
func messageMemory(cfg *config.Config) int64 { return cfg.Memory.Limit / 2 }
