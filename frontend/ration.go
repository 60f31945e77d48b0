package frontend

import (
	"bytes"
	"math"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/cluster/diskroom"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/budget"
)

// A bound for each connection does not bound a node with thousands of them. So once the bytes in flight
// have taken their share of the memory, the connections that compete for it get equal rations. A
// connection reads one ration at a time, into a buffer of about that size, and stops while it has more
// than one in flight. The rest waits in its socket.
//
// A connection waits only for its own messages. Were there a common line, a queue without a leader
// could stop the publishers of all others, and their acknowledgements too.

// The bounds of a ration, in bytes.
const (
	minRation = transport.TinyInput
	maxRation = transport.LargeInput
	// unrationed is the ration while there is room for all.
	unrationed = math.MaxInt
)

// flightCopies is how often a message in flight can be in memory: with its publisher, the queue's
// handle, the queue and the Raft log. The budget counts it once.
const flightCopies = 4

// rationedMessage is the least that a message reserves if it is too large for a small ration. That
// covers its copies. It exceeds budget.Allowance, so such messages take turns.
const rationedMessage = flightCopies * transport.SmallInput

// rations divides a node's memory for bytes in flight. It is safe for concurrent use.
type rations struct {
	budget *budget.Budget
	disk   *diskroom.Room
	// affordable is how many bytes in flight fit into the spare memory, or 0 if that is not known.
	affordable atomic.Int64
	// rivals counts the connections that have bytes in flight or wait for memory. One that does
	// both counts twice.
	rivals atomic.Int64
	// buffers is the size of the read buffers in use.
	buffers atomic.Int64
}

// SetSpare tells the server how many bytes the node can spare for input and output. If that is little,
// fewer bytes may be in flight. Their copies would otherwise leave no room for garbage, and the node
// would spend its time collecting it.
func (s *Server) SetSpare(bytes int64) {
	b := s.rations.budget
	b.SetSpare(bytes)
	s.rations.affordable.Store(max(bytes, b.Share(budget.InFlight)) / flightCopies)
}

// share returns how many bytes all connections may have in flight before they get rations.
func (r *rations) share() int64 {
	share := r.budget.Share(budget.InFlight)
	if affordable := r.affordable.Load(); affordable > 0 {
		return min(share, affordable)
	}
	return share
}

func (r *rations) full() bool { return r.budget.Used(budget.InFlight) >= r.share() }

// each returns the ration of a full node. A connection may hold two, and a third in its read buffer.
func (r *rations) each() int {
	equal := r.share() / 2 / max(r.rivals.Load(), 1)
	return int(min(max(equal, minRation), maxRation))
}

// forFlight returns how many bytes a connection may have in flight.
func (r *rations) forFlight() int {
	if !r.full() {
		return unrationed
	}
	return r.each()
}

// ForRead implements transport.Rations. It also goes by the read buffers, because any number of
// connections may have read before the first has anything in flight. Connections that wait for the
// memory of a large message keep their buffers too.
func (r *rations) ForRead() int {
	switch buffers, most := r.buffers.Load(), r.budget.Share(budget.InFlight); {
	case buffers >= most:
		return minRation
	case buffers >= most/2:
		return min(transport.MediumInput, r.forFlight())
	}
	return r.forFlight()
}

// CountBuffer implements transport.Rations.
func (r *rations) CountBuffer(n int) { r.buffers.Add(int64(n)) }

// scarce reports whether a connection gets less than the usual read buffer.
func (r *rations) scarce() bool { return r.ForRead() < transport.SmallInput }

// count notes that one of a connection's counts of bytes in flight has changed.
func (r *rations) count(was, is int64) {
	r.budget.Count(budget.InFlight, is-was)
	switch {
	case was == 0 && is != 0:
		r.rivals.Add(1)
	case was != 0 && is == 0:
		r.rivals.Add(-1)
	}
}

// trim moves the records of b out of an arena that is mostly empty, because only the records count as
// in flight. It does so only if the node would exceed its share with all blocks as empty as this one.
func (r *rations) trim(b *block.Block) {
	arena := b.Records
	if cap(arena) <= 2*b.Size() {
		return
	}
	if r.budget.Used(budget.InFlight)*int64(cap(arena)) > r.share()*int64(b.Size()) {
		b.Records = bytes.Clone(arena)
		block.PutArena(arena)
	}
}

// Ration returns how many bytes of messages the connection may keep at present. It is for a protocol
// that keeps messages apart from a Publisher; see CountBacklog.
func (c *Conn) Ration() int { return c.srv.rations.forFlight() }

// MayReadAhead reports whether Client.Parse may ask for transport.LargeInput, to make larger batches.
// It may if more input is probably waiting, and the node has the memory.
func (c *Conn) MayReadAhead() bool {
	return c.In.Size() >= transport.SmallInput && c.In.Full() && c.srv.rations.ForRead() >= maxRation
}
