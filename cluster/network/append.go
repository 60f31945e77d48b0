package network

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// dialAppends opens a pipeline. A release without that kind of connection answers ErrNotReady.
func (s *raftStream) dialAppends(node string) (raft.AppendPipeline, error) {
	s.swapCatchUp(node, nil).discard() // the node has caught up
	k, window := kindAppend, maxInFlight
	if s.group == 0 {
		k, window = kindAppendAhead, maxAhead
	}
	c, packer, err := s.dialPacked(node)
	if errors.Is(err, ErrNotReady) {
		packer = nil
		c, err = s.dialGroup(node, k)
	}
	if err != nil {
		return nil, err
	}
	p := newAppendPipeline(c, window)
	p.packer = packer
	return p, nil
}

// appendPipeline is the leader's end of a connection of kindAppend. One goroutine at a time sends.
// The pipeline ends at the first error or rejection, after which Raft reads no more responses.
type appendPipeline struct {
	conn    net.Conn
	window  int // bounds inFlight
	out     appendEncoder
	packer  *appendPacker // nil unless conn is of kindAppendPacked
	answers chan raft.AppendFuture
	life    context.Context // cancelled by Close
	end     context.CancelFunc
	reader  sync.WaitGroup

	mu        sync.Mutex
	inFlight  []*appendCall // oldest first
	bytes     int           // of their entries
	told      position      // by the last request
	toldAt    time.Time
	askedAt   time.Time     // when Raft last passed a request, sent or not
	roundTrip time.Duration // moving average
	err       error         // why the pipeline has ended
}

const (
	// maxInFlight bounds the unanswered requests to a follower that has stalled. It is above what a
	// leader proposes within one commit.
	maxInFlight = 128
	// maxInFlightBytes bounds their entries. The last request may exceed it.
	maxInFlightBytes = 8 << 20
)

func newAppendPipeline(c net.Conn, window int) *appendPipeline {
	p := &appendPipeline{conn: c, window: window, out: appendEncoder{bufio.NewWriterSize(c, appendBuffer)}, answers: make(chan raft.AppendFuture, maxInFlight)}
	p.life, p.end = context.WithCancel(context.Background())
	p.reader.Go(p.read)
	return p
}

// AppendEntries implements raft.AppendPipeline. It returns when there is room for another request. It
// drops a request without news, and then returns no future: Raft uses only those of Consumer.
func (p *appendPipeline) AppendEntries(m *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.repeats(m) {
		return nil, nil
	}
	call := &appendCall{request: m, response: response, start: time.Now(), done: make(chan struct{})}
	p.mu.Lock()
	err := p.err
	if err == nil {
		p.inFlight = append(p.inFlight, call)
		p.bytes += entryBytes(m)
	}
	p.mu.Unlock()
	if err != nil {
		return nil, err
	}
	err = p.conn.SetWriteDeadline(call.start.Add(raftTimeout))
	if err == nil {
		err = p.packer.request(p.out, m)
	}
	if err != nil {
		_ = p.conn.Close() // ends read
		return nil, err
	}
	p.written(call)
	for oldest := p.blocking(); oldest != nil; oldest = p.blocking() {
		<-oldest.done
	}
	return call, nil
}

// position is what a request tells a follower about the leader's log.
type position struct{ term, last, committed uint64 }

// repeatEvery is how often an idle leader repeats its position. Heartbeats have another connection.
const repeatEvery = 3 * time.Second

// minRepeatGap tells a repetition by Raft's timer from the loop of a leadership transfer, which only
// round trips keep from spinning.
const minRepeatGap = 10 * time.Millisecond

// repeats reports whether the follower has lately accepted all that m says. Otherwise it notes m as sent.
func (p *appendPipeline) repeats(m *raft.AppendEntriesRequest) bool {
	at := position{m.Term, m.PrevLogEntry + uint64(len(m.Entries)), m.LeaderCommitIndex}
	p.mu.Lock()
	defer p.mu.Unlock()
	accepted := p.err == nil && len(p.inFlight) == 0
	idle := len(m.Entries) == 0 && time.Since(p.askedAt) >= minRepeatGap
	p.askedAt = time.Now()
	if idle && accepted && at == p.told && time.Since(p.toldAt) < repeatEvery {
		return true
	}
	p.told, p.toldAt = at, time.Now()
	return false
}

// written starts the timeout of call if it is next.
func (p *appendPipeline) written(call *appendCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	call.written = true
	if len(p.inFlight) <= 1 {
		p.expect()
	}
}

// blocking returns the call to wait for, or nil if there is room for another. There is always room for
// a second, so that a follower reads one request while it writes the other.
func (p *appendPipeline) blocking() *appendCall {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.inFlight) >= p.window || (len(p.inFlight) > 1 && p.bytes >= maxInFlightBytes) {
		return p.inFlight[0]
	}
	return nil
}

// expect sets the deadline of the next response. The caller holds mu.
func (p *appendPipeline) expect() {
	var deadline time.Time
	if len(p.inFlight) > 0 && p.inFlight[0].written {
		deadline = time.Now().Add(raftTimeout)
	}
	_ = p.conn.SetReadDeadline(deadline) // read notices a closed connection
}

func (p *appendPipeline) read() {
	in := appendDecoder{in: bufio.NewReader(p.conn)}
	for more := true; more; {
		var call *appendCall
		if call, more = p.answered(in.response()); !more {
			_ = p.conn.Close() // ends a blocked write
		}
		if call != nil {
			select {
			case p.answers <- call:
			case <-p.life.Done():
			}
		}
	}
}

// answered completes the oldest call, and returns it if there is one. If the pipeline ends with
// this response, it fails the other calls.
func (p *appendPipeline) answered(m raft.AppendEntriesResponse, err error) (call *appendCall, more bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.inFlight) == 0 {
		p.err = cmp.Or(err, errMalformed)
		return nil, false
	}
	call = p.inFlight[0]
	p.inFlight = slices.Delete(p.inFlight, 0, 1)
	p.bytes -= entryBytes(call.request)
	*call.response = m
	call.finish(err)
	if m.Success && m.Term <= call.request.Term {
		p.roundTrip += (time.Since(call.start) - p.roundTrip) / 16
		p.expect()
		return call, true
	}
	p.err = cmp.Or(err, raft.ErrPipelineShutdown)
	for _, later := range p.inFlight {
		later.finish(p.err)
	}
	p.inFlight = nil
	return call, false
}

// RoundTrip estimates how long the follower takes to store a request and answer it.
func (p *appendPipeline) RoundTrip() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.inFlight) > 0 {
		return max(p.roundTrip, time.Since(p.inFlight[0].start))
	}
	return p.roundTrip
}

// Consumer implements raft.AppendPipeline.
func (p *appendPipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements raft.AppendPipeline. It also ends a concurrent AppendEntries.
func (p *appendPipeline) Close() error {
	p.end()
	p.packer.close()
	defer p.reader.Wait()
	return closeQuietly(p.conn)
}

// appendCall implements raft.AppendFuture.
type appendCall struct {
	request  *raft.AppendEntriesRequest
	response *raft.AppendEntriesResponse
	start    time.Time
	written  bool          // guarded by appendPipeline.mu
	done     chan struct{} // closed after response and err are set
	err      error
}

func (c *appendCall) finish(err error) {
	c.err = err
	close(c.done)
}

func (c *appendCall) Error() error {
	<-c.done
	return c.err
}

func (c *appendCall) Start() time.Time                      { return c.start }
func (c *appendCall) Request() *raft.AppendEntriesRequest   { return c.request }
func (c *appendCall) Response() *raft.AppendEntriesResponse { return c.response }
