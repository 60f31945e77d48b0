package network

import (
	"bufio"
	"context"
	"net"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/internal/budget"
)

// Raft syncs the entries of one request before it looks at the next. So a follower merges the
// requests that arrive meanwhile into one, which the leader might as well have sent. They share the
// next sync, and each gets the response to the merged request.

// maxMerged is the size at which a follower stops reading until Raft has taken what waits.
const maxMerged = 2 << 20

// SetAppendHandler lets the transport use connections of kindAppend for its pipelines. They cost
// less than Raft's own, which encode by reflection and pass each message through more goroutines.
// Their requests go to handle instead of Consumer, possibly concurrently.
func (t raftTransport) SetAppendHandler(handle func(raft.RPC)) { t.stream.onAppend.Store(&handle) }

// serveAppends answers the requests of one pipeline until its connection or the transport ends.
func (s *raftStream) serveAppends(from *conn, k kind) {
	handle := s.onAppend.Load()
	if handle == nil {
		return
	}
	var bodies *bodypack.Window
	if k == kindAppendPacked {
		bodies = &bodypack.Window{Tally: s.network.options.Budget.OpenTally(budget.ReceivedBodies)}
		defer bodies.Tally.Close()
	}
	serveMerged(s.life, s.accepted(from), bodies, *handle)
}

// serveMerged handles the requests of c, and closes it. bodies is nil unless c is of kindAppendPacked.
func serveMerged(ctx context.Context, c net.Conn, bodies *bodypack.Window, handle func(raft.RPC)) {
	ctx, cancel := context.WithCancel(ctx)
	m := &merger{handle: handle, responses: make(chan raft.RPCResponse, 1)}
	m.taken.L = &m.mu
	var answering sync.WaitGroup
	answering.Go(func() {
		defer m.end()
		defer c.Close() // ends a read
		m.answer(ctx, appendEncoder{bufio.NewWriter(c)})
	})
	defer answering.Wait()
	defer c.Close() // ends a write
	defer cancel()
	in := appendDecoder{in: bufio.NewReaderSize(c, appendBuffer)}
	for {
		request, err := in.unpack(bodies)
		if err != nil || !m.add(request) {
			return // the leader reports it
		}
	}
}

// merger passes the requests of one connection to Raft, one at a time. One goroutine calls add, and
// another runs answer.
type merger struct {
	handle    func(raft.RPC)
	responses chan raft.RPCResponse // capacity 1

	mu      sync.Mutex
	taken   sync.Cond // of waiting or ended
	handled int       // number of the leader's requests in the one that Raft has; 0 if it has none
	waiting merged
	ended   bool
}

// merged is consecutive requests in the form of one.
type merged struct {
	request *raft.AppendEntriesRequest // nil if count is 0
	count   int
	bytes   int
}

// takes reports whether next may be added.
func (g *merged) takes(next *raft.AppendEntriesRequest) bool {
	return g.count == 0 || (g.bytes < maxMerged && g.count < maxEntries && continues(g.request, next))
}

func (g *merged) add(next *raft.AppendEntriesRequest) {
	g.count++
	g.bytes += entryBytes(next)
	if g.request == nil {
		g.request = next
		return
	}
	g.request.Entries = append(g.request.Entries, next.Entries...)
	g.request.LeaderCommitIndex = next.LeaderCommitIndex
}

// continues reports whether the entries of next directly follow those of m, from the same leader.
func continues(m, next *raft.AppendEntriesRequest) bool {
	index, term := m.PrevLogEntry, m.PrevLogTerm
	if n := len(m.Entries); n > 0 {
		index, term = m.Entries[n-1].Index, m.Entries[n-1].Term
	}
	return next.Term == m.Term && next.PrevLogEntry == index && next.PrevLogTerm == term
}

func entryBytes(m *raft.AppendEntriesRequest) (bytes int) {
	for _, e := range m.Entries {
		bytes += len(e.Data)
	}
	return bytes
}

// add passes a request to Raft, or lets it wait for its turn. It returns false once answer has ended.
func (m *merger) add(request *raft.AppendEntriesRequest) bool {
	m.mu.Lock()
	for !m.ended && !m.waiting.takes(request) {
		m.taken.Wait()
	}
	ended, idle := m.ended, m.handled == 0
	if idle {
		m.handled = 1
	} else {
		m.waiting.add(request)
	}
	m.mu.Unlock()
	if idle && !ended {
		m.handle(raft.RPC{Command: request, RespChan: m.responses})
	}
	return !ended
}

// answer sends Raft's responses, and passes it the requests that wait, until a write fails or ctx ends.
func (m *merger) answer(ctx context.Context, out appendEncoder) {
	for {
		var response raft.RPCResponse
		select {
		case response = <-m.responses:
		case <-ctx.Done():
			return
		}
		m.mu.Lock()
		answered, next := m.handled, m.waiting
		m.handled, m.waiting = next.count, merged{}
		m.taken.Signal()
		m.mu.Unlock()
		for range answered {
			out.putResponse(response)
		}
		if out.Flush() != nil {
			return
		}
		if next.count > 0 {
			m.handle(raft.RPC{Command: next.request, RespChan: m.responses})
		}
	}
}

func (m *merger) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ended = true
	m.taken.Signal()
}
