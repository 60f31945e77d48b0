package cluster

import (
	"time"

	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Limits of connections and channels count what all nodes have. Each node tells the others what it has, all of it each time, so that a
// word that is lost does no harm; what a node said is forgotten when it cannot be reached, for its clients are about to come to
// others. A node checks a limit against what it has heard. So two nodes that take connections at the same moment may exceed the
// limit together, by as many as come to the others until the word is there: reportInterval and the time of a notice. A cut network makes each
// part count for itself. Nobody is closed for that afterwards.

// reportInterval is the least time between two reports of what clients have here.
const reportInterval = 100 * time.Millisecond

// tally is what clients of one vhost or user have on another node.
type tally struct{ connections, channels int }

// tallies is what another node said.
type tallies [2]map[string]tally // by ofVHosts or ofUsers

const (
	ofVHosts = iota
	ofUsers
)

// others returns what clients of a vhost or user have on other nodes. mu is held.
func (u *usage) others(of int, name string) (sum tally) {
	for _, t := range u.elsewhere {
		sum.connections += t[of][name].connections
		sum.channels += t[of][name].channels
	}
	return sum
}

// scheduleReport has the other nodes told soon.
func (u *usage) scheduleReport() {
	select {
	case u.changed <- struct{}{}:
	default:
	}
}

// receiveReport takes what clients have on a node, and answers it if it wants to know that of this one.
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

// linked asks a node that can be reached what clients have there, and forgets what one has said that cannot be reached any more.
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

// report returns what clients have here.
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

// reportChanges tells the other nodes what clients have here whenever that has changed, until the node closes.
func (u *usage) reportChanges(leaving <-chan struct{}) {
	for {
		select {
		case <-leaving:
			return
		case <-u.changed:
		}
		if !u.sendReport(u.cluster.Reached(), false) {
			u.scheduleReport() // a link had too much to carry
		}
		select {
		case <-leaving:
			return
		case <-time.After(reportInterval):
		}
	}
}

// sendReport tells nodes what clients have here; ask is as in peerv1.Usage. It does not wait. It returns false if a node to which there
// is a link was not told.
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
