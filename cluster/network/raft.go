package network

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	raftPool    = 3               // idle connections per node: heartbeats, entries, votes
	raftTimeout = 5 * time.Second // per request; snapshots get up to maxStall
)

// raftMember is the transport of this node's member of one Raft group.
type raftMember struct {
	transport raftTransport
	stream    *raftStream
}

// Transport returns the Raft transport of the metadata group. Its server addresses are node ids,
// which each dial resolves through the address book. Calls return the same transport until it is
// closed, as Raft does at shutdown. While none is open, other members are refused with ErrNotReady.
func (n *Network) Transport() raft.Transport { return n.GroupTransport(0) }

// GroupTransport is Transport for another Raft group, whose id is not 0.
func (n *Network) GroupTransport(group uint64) raft.Transport {
	n.mu.Lock()
	defer n.mu.Unlock()
	if m := n.members[group]; m != nil {
		return m.transport
	}
	s := &raftStream{network: n, group: group, in: newConnQueue(), conns: map[*conn]struct{}{}, catchUps: map[string]*catchUpConn{}}
	s.life, s.end = context.WithCancel(n.life)
	m := &raftMember{stream: s, transport: raftTransport{raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  s,
		MaxPool: raftPool,
		Timeout: raftTimeout,
		Logger: hclog.New(&hclog.LoggerOptions{
			Name: "raft-net", Level: hclog.Warn, DisableTime: true, Output: debugLog{n.log},
		}),
	}), s}}
	if n.closed {
		s.closed = true
		close(s.in.done)
		return m.transport // every use of it fails
	}
	n.members[group] = m
	return m.transport
}

// debugLog logs the output of Raft's transport at debug level. Its errors are also reported
// elsewhere.
type debugLog struct{ log *slog.Logger }

func (d debugLog) Write(b []byte) (int, error) {
	d.log.Debug("raft transport", "line", string(bytes.TrimSpace(b)))
	return len(b), nil
}

// raftStream is the raft.StreamLayer of one transport.
type raftStream struct {
	network *Network
	group   uint64
	in      *connQueue
	life    context.Context // cancelled by Close, which aborts dials
	end     context.CancelFunc

	onAppend  atomic.Pointer[func(raft.RPC)]    // see SetAppendHandler
	newFinder atomic.Pointer[func() BodyFinder] // see SetBodyFinder

	mu       sync.Mutex
	closed   bool
	conns    map[*conn]struct{}      // dialed and accepted
	catchUps map[string]*catchUpConn // idle ones, by node
}

// nodeAddr is a node id in the place of an address.
type nodeAddr string

// Network implements net.Addr.
func (nodeAddr) Network() string { return "brokerd" }

// String returns the id.
func (a nodeAddr) String() string { return string(a) }

// Addr returns this node's id.
func (s *raftStream) Addr() net.Addr { return nodeAddr(s.network.options.Node) }

// Accept implements net.Listener.
func (s *raftStream) Accept() (net.Conn, error) {
	c, err := s.in.take()
	if err != nil {
		return nil, err
	}
	return s.accepted(c.(*conn)), nil
}

func (s *raftStream) accepted(from *conn) net.Conn {
	return &inbound{Conn: s.keep(from), silent: func() bool { return s.network.Silent(from.peer.Node) }}
}

// Dial implements raft.StreamLayer; the address is a node id.
func (s *raftStream) Dial(node raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.life, timeout)
	defer cancel()
	k := kindGroup
	if s.group == 0 {
		k = kindRaft
	}
	c, err := s.network.dialNode(ctx, string(node), k)
	if err != nil {
		return nil, err
	}
	if k == kindGroup {
		return s.nameGroup(c)
	}
	return s.keep(c), nil
}

// nameGroup sends the preamble of a dialed connection, and registers it.
func (s *raftStream) nameGroup(c *conn) (net.Conn, error) {
	if _, err := c.Write(binary.BigEndian.AppendUint64(nil, s.group)); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return s.keep(c), nil
}

// keep registers a connection, so that it is closed with the transport.
func (s *raftStream) keep(c *conn) net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.kill() // its user sees it at the first use
		return c
	}
	s.conns[c] = struct{}{}
	return &raftConn{progressConn{Conn: direct(c)}, c, s}
}

// raftConn is a connection that unregisters itself on Close.
type raftConn struct {
	progressConn
	conn   *conn
	stream *raftStream
}

// Close implements net.Conn.
func (c *raftConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c.conn)
	c.stream.mu.Unlock()
	return c.conn.Close()
}

// Close ends all connections of the transport. The listener of the node stays.
func (s *raftStream) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	for _, c := range s.catchUps {
		c.packer.close()
	}
	conns := s.conns
	s.conns = map[*conn]struct{}{}
	s.mu.Unlock()

	s.end()
	n := s.network
	n.mu.Lock()
	if m := n.members[s.group]; m != nil && m.stream == s {
		delete(n.members, s.group)
	}
	n.mu.Unlock()
	close(s.in.done)
	for c := range conns {
		_ = c.kill() // its owner sees the error
	}
	return nil
}
