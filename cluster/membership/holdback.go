package membership

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/raftpulse"
)

// holdbackTransport blocks AppendEntries to an unreachable member until it is reachable again.
// A returning node needs the entries that it missed before it can serve. Without this it would get
// them only after the leader's next heartbeat (see package raftpulse), or after a dial has timed
// out. Heartbeats pass: their backoff is short, and Raft needs their results.
type holdbackTransport struct {
	raft.Transport
	nodes *nodes
	done  chan struct{}
}

// holdBack returns a holdbackTransport over t. Raft asks by a type assertion whether a transport
// can do pre-votes.
func holdBack(t raft.Transport, n *nodes) raft.Transport {
	p := &holdbackTransport{Transport: t, nodes: n, done: make(chan struct{})}
	if v, ok := t.(raft.WithPreVote); ok {
		return struct {
			*holdbackTransport
			raft.WithPreVote
		}{p, v}
	}
	return p
}

// AppendEntries implements raft.Transport.
func (p *holdbackTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, r *raft.AppendEntriesRequest,
	response *raft.AppendEntriesResponse) error {
	if heartbeat := r.PrevLogEntry == 0 && len(r.Entries) == 0; !heartbeat {
		p.nodes.awaitUp(string(id), p.done)
	}
	return p.Transport.AppendEntries(id, target, r, response)
}

// SetAppendHandler passes the handler of pipelined requests on, if the transport takes one.
func (p *holdbackTransport) SetAppendHandler(handle func(raft.RPC)) {
	if direct, ok := p.Transport.(interface{ SetAppendHandler(func(raft.RPC)) }); ok {
		direct.SetAppendHandler(handle)
	}
}

// Close implements raft.WithClose.
func (p *holdbackTransport) Close() error {
	close(p.done)
	return raftpulse.CloseTransport(p.Transport)
}

// awaitUp blocks while node is an unreachable member. It returns early if done is closed, or if
// this node is stopping or no longer leads: Raft waits for the calling goroutine, and for the
// heartbeats that it owns, before it closes the transport.
func (n *nodes) awaitUp(node string, done <-chan struct{}) {
	look := time.NewTicker(leaderPoll)
	defer look.Stop()
	for {
		n.mu.Lock()
		o, moved := n.others[node], n.moved
		away := o != nil && !o.up
		n.mu.Unlock()
		if !away {
			return
		}
		select {
		case <-moved:
		case <-done:
			return
		case <-n.cluster.tasks.Leaving():
			return
		case <-look.C:
			if n.cluster.isOpen() && !n.cluster.meta.IsLeader() {
				return
			}
		}
	}
}

const leaderPoll = 500 * time.Millisecond
