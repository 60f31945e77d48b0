package node

import (
	"log/slog"
	"maps"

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
	if n.totalMemory > 0 { // Adjusted knows nothing of memory.high
		cfg = cfg.Resized(n.totalMemory)
	}
	for _, c := range config.Diff(old, cfg) {
		n.log.Info("configuration changed", "key", c.Key, "old", c.Old, "new", c.New)
	}
	LogLevel.Set(cfg.Log.Level)
	n.apply(cfg)
	return nil
}

// apply puts changed limits in force. adjusting is held.
func (n *Node) apply(cfg *config.Config) {
	old := n.live.Load()
	if cfg.Memory.Limit != old.Memory.Limit {
		n.resizeMemory(old, cfg)
	}
	n.live.Store(cfg)
	if cfg.AMQP.ConsumerTimeout != old.AMQP.ConsumerTimeout {
		n.server.SetConsumerTimeout(cfg.AMQP.ConsumerTimeout)
	}
	if cfg.Memory.Watermark() != old.Memory.Watermark() || cfg.Store.MinFree != old.Store.MinFree {
		n.checkResources() // a script that blocks publishers relies on that in its next step
	}
}
