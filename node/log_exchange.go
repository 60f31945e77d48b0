package node

import (
	"log/slog"

	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/node/config"
)

// newLogExchange returns the publisher that the setting log.exchange asks for, or nil for "none".
func newLogExchange(cfg *config.Config, console *slog.Logger) *events.Log {
	o := events.LogOptions{JSON: cfg.Log.Format == config.LogJSON, Node: cfg.Node.Name, Console: console}
	if o.Level.UnmarshalText([]byte(cfg.Log.Exchange)) != nil {
		return nil
	}
	return events.NewLog(o)
}
