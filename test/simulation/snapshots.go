package simulation

import (
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/internal/machine"
	"github.com/brokerd/brokerd/node/config"
)

// shortLogs makes a node need snapshots after an absence of seconds. It lasts for the whole run.
const shortLogs part = "short-logs"

func (w *world) configureLogs(c *config.Config) {
	if w.plans(shortLogs) {
		keep := pick[int64](w.random(shortLogs, "keep"), 8<<10, 64<<10)
		c.Machine.ShortLogs = machine.ShortLogs{Commands: 12, Keep: keep, Segment: 256 << 10, Cache: keep / 4}
	}
}

// transfers counts the snapshots that members have received from their leaders.
type transfers struct{ Metadata, Replicas int }

func transfersIn(log string) transfers {
	return transfers{strings.Count(log, "the metadata has caught up by a snapshot"), strings.Count(log, "this member has caught up by a snapshot")}
}

func (t *transfers) add(other transfers) {
	t.Metadata, t.Replicas = t.Metadata+other.Metadata, t.Replicas+other.Replicas
}

func (t transfers) String() string {
	return fmt.Sprintf("snapshot transfers: %d of the metadata, %d of quorum queues and streams", t.Metadata, t.Replicas)
}
