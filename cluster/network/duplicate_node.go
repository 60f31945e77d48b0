package network

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// A copy of a data directory has the id of the original, so two processes can claim to be one node.
// A node talks to one of them: the one at the end of its gRPC connection. If a handshake shows
// another, it pings the first. The ping follows the newcomer's hello, so an answer proves that both
// run at once, which no restart can look like. The newcomer is then a second process.

const (
	// challengeTimeout bounds that ping. It leaves time for the rest of the handshake.
	challengeTimeout = time.Second
	// sightingTime is how long a second process is listed after its last handshake.
	sightingTime = time.Minute
	// accusationTime is how long a refusal counts against a member. The detector dials more often.
	accusationTime = 5 * time.Second
	maxSightings   = 64
)

// standing is what a process says of itself in its hello.
type standing byte

const (
	standingNew    standing = iota // and every process of a release that sends none
	standingMember                 // see Network.TakePlace
	standingSecond                 // see Network.StayOut
)

// Sighting describes a second process that this node has refused.
type Sighting struct {
	Identity
	Host string // its IP address, or that of a relay
	Last time.Time
}

// processes is what a Network knows of second processes, and of its own standing.
type processes struct {
	mu        sync.Mutex // never held during I/O
	standing  standing
	witness   Identity                   // the node that has found this process to be a second one
	out       chan struct{}              // closed when standing becomes standingSecond
	accusers  map[string]time.Time       // when each node has last called this member a second process
	sightings map[[runSize]byte]Sighting // at most maxSightings
}

func (p *processes) ownStanding() standing {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.standing
}

func (p *processes) sighted(run [runSize]byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, seen := p.sightings[run]
	return seen
}

// note records a sighting, if need be in place of the oldest. It reports whether the process is new.
func (p *processes) note(run [runSize]byte, s Sighting) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, seen := p.sightings[run]
	if !seen && len(p.sightings) >= maxSightings {
		byAge := func(a, b [runSize]byte) int { return p.sightings[a].Last.Compare(p.sightings[b].Last) }
		delete(p.sightings, slices.MinFunc(slices.Collect(maps.Keys(p.sightings)), byAge))
	}
	p.sightings[run] = s
	return !seen
}

// accuse records a refusal by node, and reports whether this process must give way. One refusal is
// enough for a starting process. A member needs more than there are nodes that still talk to it,
// because a node that has just restarted may have met the copy first.
func (p *processes) accuse(node string, heard report) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.accusers[node] = time.Now()
	maps.DeleteFunc(p.accusers, func(_ string, at time.Time) bool { return time.Since(at) > accusationTime })
	supporters := 0
	for other, talks := range heard {
		if talks && p.accusers[other].IsZero() {
			supporters++
		}
	}
	return p.standing != standingMember || len(p.accusers) > supporters
}

// TakePlace records that this process has begun to work as its node. It returns false after StayOut.
func (n *Network) TakePlace() bool {
	p := &n.processes
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.standing == standingSecond {
		return false
	}
	p.standing = standingMember
	return true
}

// StayOut makes this process a second one for good, on the word of witness. It ends all connections.
// It also closes the listener, so that a host name with the addresses of both processes leads to the
// member. Each later dial fails, and shows in SecondProcesses of the node that it has reached.
func (n *Network) StayOut(witness Identity) {
	p := &n.processes
	p.mu.Lock()
	if p.standing != standingSecond {
		p.standing, p.witness = standingSecond, witness
		close(p.out)
	}
	p.mu.Unlock()
	_ = n.listener.Close() // it may be closed already
	n.killIf(func(*conn) bool { return true })
}

// KeptOut returns a channel that StayOut closes. A handshake may call StayOut at any time.
func (n *Network) KeptOut() <-chan struct{} { return n.processes.out }

// Witness returns the argument of the first call of StayOut.
func (n *Network) Witness() Identity {
	n.processes.mu.Lock()
	defer n.processes.mu.Unlock()
	return n.processes.witness
}

// SecondProcesses returns those of the last minute, one for each name and host.
func (n *Network) SecondProcesses() []Sighting {
	n.processes.mu.Lock()
	list := slices.Collect(maps.Values(n.processes.sightings))
	n.processes.mu.Unlock()
	list = slices.DeleteFunc(list, func(s Sighting) bool { return time.Since(s.Last) > sightingTime })
	slices.SortFunc(list, func(a, b Sighting) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host, b.Host), b.Last.Compare(a.Last))
	})
	return slices.CompactFunc(list, func(a, b Sighting) bool { return a.Name == b.Name && a.Host == b.Host })
}

// Runs reports whether a node answers a ping over a connection that exists already. Unlike Probe, it
// does not depend on where the node's address leads now.
func (n *Network) Runs(node string) bool {
	l, c := n.incumbent(node)
	return c != nil && n.challenge(l, c) == codeSecond
}

// incumbent returns the open gRPC connection to a node, or nil.
func (n *Network) incumbent(node string) (*grpcLink, *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[node]
	if l == nil {
		return nil, nil
	}
	c := l.conn.Load()
	if _, open := n.conns[c]; !open {
		return nil, nil
	}
	return l, c
}

// calledByAnother reports whether the node of a hello has gRPC connections here, and all are of other
// processes, of which one holds the place. Unlike an idle connection of Raft, they end within seconds
// of their process.
func (n *Network) calledByAnother(theirs *hello) (another bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if !c.grpc || c.peer.Node != theirs.id.Node {
			continue
		}
		if c.run == theirs.run {
			return false
		}
		another = another || n.holdsPlace(c)
	}
	return another
}

// challenge pings the process at the end of c, and returns the code for another that wants its place.
func (n *Network) challenge(l *grpcLink, c *conn) code {
	err := l.beat(n.life, challengeTimeout)
	_, current := n.incumbent(l.node)
	switch {
	case current != c:
		return codeOK
	case err == nil:
		return codeSecond
	}
	return codeContested // it may only be slow; if it is gone, grpcLink.watch ends c within seconds
}

// duplicateCheck judges the other process in one handshake. A nil one accepts all.
type duplicateCheck struct {
	network *Network
	remote  net.Addr
}

// judge returns this side's code for an authenticated hello, given that of checkIdentities.
func (s *duplicateCheck) judge(theirs *hello, identities code) code {
	if s == nil || theirs.kind == kindTool {
		return identities
	}
	if identities == codeSelf {
		s.meetTwin(theirs)
	}
	if identities != codeOK {
		return identities
	}
	verdict := s.verdict(theirs)
	if verdict == codeSecond {
		s.note(theirs)
	}
	return verdict
}

func (s *duplicateCheck) verdict(theirs *hello) code {
	n := s.network
	if n.processes.ownStanding() == standingSecond {
		return codeContested
	}
	// A process of an earlier release does not stay out by itself.
	refusedBefore := theirs.standing == standingNew && n.processes.sighted(theirs.run)
	if theirs.standing == standingSecond || refusedBefore {
		return codeSecond
	}
	l, c := n.incumbent(theirs.id.Node)
	switch {
	case c == nil && n.calledByAnother(theirs):
		return codeContested // until this node has called that one back, or has lost it
	case c == nil, c.run == theirs.run:
		return codeOK
	}
	return n.challenge(l, c)
}

// meetTwin handles a process with this node's own id. If only one of the two is a member, that
// decides without a third node.
func (s *duplicateCheck) meetTwin(theirs *hello) {
	n := s.network
	if theirs.run == n.run || theirs.id.Cluster != n.options.ClusterID() {
		return
	}
	switch own := n.processes.ownStanding(); {
	case own == standingNew && theirs.standing == standingMember:
		n.StayOut(theirs.id)
	case own == standingMember && theirs.standing != standingMember:
		s.note(theirs)
	}
}

func (s *duplicateCheck) note(theirs *hello) {
	n, host := s.network, hostOf(s.remote)
	if n.processes.note(theirs.run, Sighting{theirs.id, host, time.Now()}) {
		n.log.Warn("another process runs as a member of this cluster, and is kept out", "node", theirs.id.label(), "host", host)
	}
}

// heed acts on the code of the other side, unless this side has refused that: in a copy of a whole
// cluster, the copies take the originals for second processes.
func (s *duplicateCheck) heed(theirs *hello, own, received code) {
	if s == nil || own != codeOK || received != codeSecond {
		return
	}
	n := s.network
	if n.processes.accuse(theirs.id.Node, n.detector.report()) {
		n.StayOut(theirs.id)
	}
}
