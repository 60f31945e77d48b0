package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/quota"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Connection and channel limits apply to the whole cluster. Each node reports its complete usage to
// the others, so a lost report does no harm. The report of an unreachable node is dropped, since
// its clients are about to reconnect elsewhere.
//
// A node checks limits against the reports it has. The cluster can therefore exceed a limit by the
// connections accepted within reportInterval plus the network delay, and each side of a partition
// counts separately. Excess connections are not closed afterwards.

// reportInterval is the minimum time between two usage reports.
const reportInterval = 100 * time.Millisecond

// tallies is another node's latest report.
type tallies map[quota.Owner]*peerv1.Tally

// total returns a copy of an account, with the usage on other nodes added. mu is held.
func (u *usage) total(of quota.Owner) account {
	sum := *cmp.Or(u.accounts[of], &account{})
	for _, t := range u.elsewhere {
		sum.connections += int(t[of].GetConnections())
		sum.channels += int(t[of].GetChannels())
	}
	return sum
}

// receiveReport stores a node's report, and replies with this node's if asked.
func (u *usage) receiveReport(node string, m *peerv1.Usage) {
	if !u.cluster.Member(node) {
		return
	}
	report := make(tallies)
	for i, t := range slices.Concat(m.GetVhosts(), m.GetUsers()) {
		report[quota.Owner{User: i >= len(m.GetVhosts()), Name: string(t.GetName())}] = t
	}
	u.mu.Lock()
	u.elsewhere[node] = report
	u.keys.set(node, m.GetShortOfKeys())
	u.mu.Unlock()
	if m.GetAsk() {
		u.sendReport([]string{node}, false)
	}
}

// linked exchanges reports with a node that became reachable, or drops the report of one that no
// longer is.
func (u *usage) linked(node string, up bool) {
	if up {
		u.sendReport([]string{node}, true)
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.elsewhere, node)
	u.keys.set(node, nil)
}

// report returns this node's usage.
func (u *usage) report() *peerv1.Usage {
	u.mu.Lock()
	defer u.mu.Unlock()
	r := &peerv1.Usage{ShortOfKeys: u.keys.byNode[""]}
	for of, a := range u.accounts {
		list := &r.Vhosts
		if of.User {
			list = &r.Users
		}
		if a.connections > 0 {
			*list = append(*list, &peerv1.Tally{Name: []byte(of.Name), Connections: uint32(a.connections), Channels: uint32(a.channels)})
		}
	}
	return r
}

// reportChanges sends a report after every change of usage, until leaving is closed.
func (u *usage) reportChanges(leaving <-chan struct{}) {
	for tasks.Await(u.changed, leaving) {
		if !u.sendReport(u.cluster.Reached(), false) {
			tasks.Signal(u.changed) // a send buffer was full
		}
		if !tasks.SleepUnless(leaving, reportInterval) {
			return
		}
	}
}

// sendReport sends this node's usage to nodes without blocking; ask requests theirs in return. It
// returns false if sending to a reachable node failed.
func (u *usage) sendReport(nodes []string, ask bool) (told bool) {
	if len(nodes) == 0 {
		return true
	}
	u.reporting.Lock()
	defer u.reporting.Unlock()
	r := u.report()
	r.Ask = ask
	return u.notify(nodes, &peerv1.Notice{Usage: r})
}

// notify sends a report of usage or of quotas, and returns false if a reachable node misses it.
func (u *usage) notify(nodes []string, report *peerv1.Notice) (told bool) {
	told = true
	for _, name := range nodes {
		if !u.cluster.Notify(name, report) && u.cluster.Reachable(name) {
			told = false
		}
	}
	return told
}
