package cluster

import (
	"time"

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

// tally is the usage of one vhost or user on another node.
type tally struct{ connections, channels int }

// tallies is another node's latest report.
type tallies [2]map[string]tally // by ofVHosts or ofUsers

const (
	ofVHosts = iota
	ofUsers
)

// others sums the usage of a vhost or user on other nodes. mu is held.
func (u *usage) others(of int, name string) (sum tally) {
	for _, t := range u.elsewhere {
		sum.connections += t[of][name].connections
		sum.channels += t[of][name].channels
	}
	return sum
}

// scheduleReport wakes reportChanges.
func (u *usage) scheduleReport() { tasks.Signal(u.changed) }

// receiveReport stores a node's report, and replies with this node's if asked.
func (u *usage) receiveReport(node string, m *peerv1.Usage) {
	if !u.cluster.Member(node) {
		return
	}
	u.mu.Lock()
	u.elsewhere[node] = tallies{talliesOf(m.GetVhosts()), talliesOf(m.GetUsers())}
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
}

func talliesOf(list []*peerv1.Tally) map[string]tally {
	m := make(map[string]tally, len(list))
	for _, t := range list {
		m[string(t.GetName())] = tally{int(t.GetConnections()), int(t.GetChannels())}
	}
	return m
}

// report returns this node's usage.
func (u *usage) report() *peerv1.Usage {
	u.mu.Lock()
	defer u.mu.Unlock()
	return &peerv1.Usage{Vhosts: open(u.vhosts), Users: open(u.users)}
}

// open lists the accounts with connections.
func open(accounts map[string]*account) (list []*peerv1.Tally) {
	for name, a := range accounts {
		if a.connections > 0 {
			list = append(list, &peerv1.Tally{Name: []byte(name), Connections: uint32(a.connections), Channels: uint32(a.channels)})
		}
	}
	return list
}

// reportChanges sends a report after every change of usage, until leaving is closed.
func (u *usage) reportChanges(leaving <-chan struct{}) {
	for {
		select {
		case <-leaving:
			return
		case <-u.changed:
		}
		if !u.sendReport(u.cluster.Reached(), false) {
			u.scheduleReport() // a send buffer was full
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
	told = true
	for _, name := range nodes {
		if !u.cluster.Notify(name, &peerv1.Notice{Usage: r}) && u.cluster.Reachable(name) {
			told = false
		}
	}
	return told
}
