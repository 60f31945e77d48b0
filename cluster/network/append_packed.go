package network

import (
	"bufio"
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/internal/budget"
)

// A connection of kindAppendPacked leaves out of entries the bodies that it has carried shortly before
// (package bodypack). Raft sees whole entries at both ends. It is like kindAppend, but this precedes
// each request:
//
//	whether to clear the window, Leader, count, the marks of so many of the first entries

// BodyFinder returns the shared bodies in the data of an entry. It gets the entries in their order.
type BodyFinder = func(entry []byte) []bodypack.Span

// SetBodyFinder lets the transport use connections of kindAppendPacked, each with a finder of its own.
// It must precede the first request.
func (t raftTransport) SetBodyFinder(newFinder func() BodyFinder) {
	t.stream.newFinder.Store(&newFinder)
}

// leaderField returns the field in which package raftfork tags a request.
func leaderField(m *raft.AppendEntriesRequest) *[]byte {
	return &m.Leader //lint:ignore SA1019 a transport must pass it on
}

// appendPacker is the leader's state of such a connection.
type appendPacker struct {
	find   BodyFinder
	packer bodypack.Packer
}

// close gives the memory of the window back to the budget. p may be nil, and in use.
func (p *appendPacker) close() {
	if p != nil {
		p.packer.Window.Tally.Close()
	}
}

// request sends m, which it does not change. A nil p is for the other kinds of connection.
func (p *appendPacker) request(out appendEncoder, m *raft.AppendEntriesRequest) error {
	if p == nil {
		return out.request(m)
	}
	out.numbers(bit(p.packer.Expire()))
	out.field(*leaderField(m))
	packed := *m
	var marks [][]byte
	for i, entry := range m.Entries {
		spans := p.find(entry.Data)
		if len(spans) == 0 {
			continue
		}
		if marks == nil {
			marks, packed.Entries = make([][]byte, len(m.Entries)), slices.Clone(m.Entries)
		}
		packed.Entries[i] = new(*entry)
		packed.Entries[i].Data, marks[i] = p.packer.Pack(entry.Data, spans)
	}
	out.numbers(uint64(len(marks)))
	for _, b := range marks {
		out.field(b)
	}
	return out.request(&packed)
}

// unpack reads a request. A nil window is for the other kinds of connection.
func (d *appendDecoder) unpack(window *bodypack.Window) (*raft.AppendEntriesRequest, error) {
	if window == nil {
		return d.request()
	}
	if d.number() == 1 {
		window.Clear()
	}
	leader := d.field(nil)
	marks := make([][]byte, d.length(maxEntries))
	for i := range marks {
		marks[i] = d.field(nil)
	}
	m, err := d.request()
	if err != nil {
		return nil, err
	}
	if len(marks) > len(m.Entries) {
		return nil, errMalformed
	}
	*leaderField(m) = leader
	for i, entry := range m.Entries[:len(marks)] {
		if entry.Data, err = window.Unpack(entry.Data, marks[i]); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// dialPacked returns ErrNotReady if the group has no finder, or the node runs an older release.
func (s *raftStream) dialPacked(node string) (net.Conn, *appendPacker, error) {
	newFinder := s.newFinder.Load()
	if newFinder == nil {
		return nil, nil, ErrNotReady
	}
	if s.network.barred(kindAppendPacked) {
		return nil, nil, ErrWithdrawn
	}
	c, err := s.dialGroup(node, kindAppendPacked)
	if err != nil {
		return nil, nil, err
	}
	p := &appendPacker{find: (*newFinder)()}
	p.packer.Window.Tally = s.network.options.Budget.OpenTally(budget.SentBodies)
	return c, p, nil
}

// dialGroup opens a connection for entries. It logs nothing, because an older release may refuse k.
func (s *raftStream) dialGroup(node string, k kind) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.life, raftTimeout)
	defer cancel()
	c, err := s.network.dialRoute(ctx, node, k, s.network.detector.route(node))
	if err != nil {
		return nil, err
	}
	return s.nameGroup(c)
}

// AppendEntries implements raft.Transport. Raft uses no pipeline until a follower has caught up with
// the log, so a backlog of shared bodies gets a packed connection for that time.
func (t raftTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, m *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	if t.stream.worthPacking(m) {
		err := retryStale(func() error { return t.stream.catchUp(string(to), m, answer) })
		if !errors.Is(err, ErrNotReady) {
			return err
		}
	}
	return t.NetworkTransport.AppendEntries(id, to, m, answer)
}

// worthDialing is how many bytes of shared bodies in a request make up for a handshake.
const worthDialing = 512 << 10

func (s *raftStream) worthPacking(m *raft.AppendEntriesRequest) bool {
	newFinder := s.newFinder.Load()
	if newFinder == nil || len(m.Entries) == 0 {
		return false
	}
	find, shared := (*newFinder)(), 0
	for _, entry := range m.Entries {
		for _, span := range find(entry.Data) {
			shared += span.Len
		}
	}
	return shared >= worthDialing
}

// catchUpConn is a packed connection that carries one request at a time.
type catchUpConn struct {
	net.Conn
	packer *appendPacker
	out    appendEncoder
	in     appendDecoder
}

// catchUp sends a request to a node, and keeps the connection for the next.
func (s *raftStream) catchUp(node string, m *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) error {
	c := s.swapCatchUp(node, nil)
	if c == nil {
		dialed, packer, err := s.dialPacked(node)
		if err != nil {
			return err
		}
		c = &catchUpConn{dialed, packer, appendEncoder{bufio.NewWriterSize(dialed, appendBuffer)}, appendDecoder{in: bufio.NewReader(dialed)}}
	}
	err := c.SetDeadline(time.Now().Add(raftTimeout))
	if err == nil {
		err = c.packer.request(c.out, m)
	}
	if err == nil {
		*answer, err = c.in.response()
	}
	if err != nil {
		c.discard()
		return err
	}
	s.swapCatchUp(node, c).discard()
	return nil
}

// swapCatchUp replaces the idle connection to a node, and returns the former one. Both may be nil.
// A closed transport keeps none, and returns c.
func (s *raftStream) swapCatchUp(node string, c *catchUpConn) *catchUpConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return c
	}
	former := s.catchUps[node]
	delete(s.catchUps, node)
	if c != nil {
		s.catchUps[node] = c
	}
	return former
}

// discard closes c, which may be nil.
func (c *catchUpConn) discard() {
	if c != nil {
		c.packer.close()
		_ = c.Close() // nobody waits for an answer on it
	}
}
