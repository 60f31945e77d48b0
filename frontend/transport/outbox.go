package transport

import (
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/socket"
)

const (
	// chunkSize is the size in bytes of the buffers in which frames are gathered for one write.
	chunkSize = 64 << 10
	// shareBody is the length in bytes of a frame's part of a body from which it is not copied to a chunk but written from the
	// block itself.
	shareBody = 16 << 10
	// maxOwed is how many bytes of confirms and returned messages may wait for a client that publishes and does not read, before
	// it is not read from either. Direct replies may take as much.
	maxOwed = 16 << 20
	// keptSegments bounds the memory that the writer keeps from one write to the next.
	keptSegments = 256
)

var chunks = sync.Pool{New: func() any { return new([chunkSize]byte) }}

// outbox is the sending side of a connection. The sender encodes its frames under mu, so the order of the calls is the order
// on the wire; a writer, which exists only while there is something to write, writes all that has gathered with one system call.
// Senders never wait. Consumers are held back by Reserve while limit bytes wait.
type outbox struct {
	nc       net.Conn
	direct   *socket.Socket  // nil when nc cannot be written to without waiting
	raw      syscall.RawConn // of the socket; nil: none
	tls      *tlsBuffer      // below nc when that is TLS, nil otherwise
	frameMax func() uint32
	limit    int

	mu      sync.Mutex
	chunk   []byte    // frames are appended here; nil when there are none
	from    int       // chunk[:from] is in sealed already
	sealed  []segment // before the rest of chunk, in order: parts of chunks and shared bodies
	pending int       // bytes in sealed and chunk and in the write under way
	owed    int       // of them, bytes of confirms and returns
	fresh   int       // of owed, those that are not in the write under way
	writing bool      // there is a writer
	written uint64    // bytes that were handed to the socket
	writes  uint64    // in so many pieces
	stopped bool      // nothing more is taken
	idle    chan struct{}
	held    []*consumer // to be woken when there is room
	counted []byte      // scratch space of count

	failed    chan struct{}
	failOnce  sync.Once
	broken    atomic.Bool
	lastNanos atomic.Int64 // end of the last write, as clock.Steady has it

	stats  *stats // nil: nothing is counted
	sample sampler

	// The writer's:
	taken []segment
	parts net.Buffers
	rest  net.Buffers // what is left of parts during a write
}

// segment is a part of what is to be written: some of a chunk, or of a body that belongs to a queue, too.
type segment struct {
	b     []byte
	chunk []byte // the chunk that is not needed any more once b is written; nil if there is none
	// buffer is the body's, which is not needed any more then; nil if there is none.
	buffer *block.Buffer
}

func newOutbox(nc net.Conn, frameMax func() uint32, limit int) *outbox {
	o := &outbox{nc: nc, raw: socket.Raw(nc), direct: socket.New(nc), frameMax: frameMax, limit: limit, failed: make(chan struct{})}
	o.lastNanos.Store(clock.Steady(time.Now()))
	return o
}

// sendMethod sends a method frame.
func (o *outbox) sendMethod(channel uint16, m wire.Method) {
	o.mu.Lock()
	o.appendFrames(func(b []byte) []byte { return wire.AppendMethod(b, channel, m) })
	o.unlockAndWrite()
}

// answer is sendMethod for a method that the client waits for. The caller holds no lock, and writes
// to the socket itself if that does not block.
func (o *outbox) answer(channel uint16, m wire.Method) {
	o.mu.Lock()
	o.appendFrames(func(b []byte) []byte { return wire.AppendMethod(b, channel, m) })
	o.mu.Unlock()
	o.flush(true)
}

// sendHeartbeat sends a heartbeat frame.
func (o *outbox) sendHeartbeat() { o.sendRaw(heartbeatFrame) }

var heartbeatFrame = wire.AppendHeartbeat(nil)

// sendRaw sends bytes, which are copied.
func (o *outbox) sendRaw(b []byte) {
	if len(b) == 0 {
		return
	}
	o.mu.Lock()
	o.appendFrames(func(c []byte) []byte { return append(c, b...) })
	o.unlockAndWrite()
}

// appendFrames lets fn append to the chunk. What outgrows a chunk becomes a buffer of its own. It returns the number of bytes
// that were appended. mu is held.
func (o *outbox) appendFrames(fn func([]byte) []byte) int {
	if o.stopped {
		return 0
	}
	b := o.room(512)
	n := len(b)
	o.chunk = fn(b)
	n = len(o.chunk) - n
	o.pending += n
	return n
}

// appendOwed is appendFrames for what a client causes by publishing: confirms and returns. mu is held.
func (o *outbox) appendOwed(fn func([]byte) []byte) {
	n := o.appendFrames(fn)
	o.owed += n
	o.fresh += n
}

// sendOwed sends what appendOwed appends.
func (o *outbox) sendOwed(fn func([]byte) []byte) {
	o.mu.Lock()
	o.appendOwed(fn)
	o.unlockAndWrite()
}

// crowded reports whether a client has to read before it may publish more.
func (o *outbox) crowded() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.owed > maxOwed
}

// room returns the chunk with room for n more bytes, n at most chunkSize. mu is held.
func (o *outbox) room(n int) []byte {
	if o.chunk != nil && cap(o.chunk)-len(o.chunk) >= n {
		return o.chunk
	}
	if o.chunk != nil {
		o.seal(true)
	}
	o.chunk = chunks.Get().(*[chunkSize]byte)[:0]
	return o.chunk
}

// seal puts in line what was appended to the chunk since it was sealed last. done says that nothing more will be appended to it.
func (o *outbox) seal(done bool) {
	s := segment{b: o.chunk[o.from:]}
	o.from = len(o.chunk)
	if done {
		s.chunk = o.chunk
		o.chunk, o.from = nil, 0
	}
	o.sealed = append(o.sealed, s)
}

// appendContent appends the content header and body of a message. The outbox has the buffer of the body, if there is one, until that is written.
// mu is held.
func (o *outbox) appendContent(channel uint16, properties, body []byte, buffer *block.Buffer) {
	start := o.room(min(chunkSize, len(properties)+32+min(len(body)+wire.FrameOverhead, shareBody)))
	b := wire.AppendContentHeader(start, channel, basicClass, uint64(len(body)), properties)
	limit := int(o.frameMax()) - wire.FrameOverhead
	if n := len(body); 0 < n && n < shareBody && n <= limit {
		b = wire.AppendFrameHeader(b, wire.FrameBody, channel, uint32(n))
		b = append(append(b, body...), wire.FrameEnd)
		body = nil
	}
	o.pending += len(b) - len(start)
	o.chunk = b
	shared := -1 // the last segment with a part of the body
	for len(body) > 0 {
		n := min(limit, len(body))
		if n < shareBody {
			b = wire.AppendFrameHeader(o.room(n+wire.FrameOverhead), wire.FrameBody, channel, uint32(n))
			o.chunk = append(append(b, body[:n]...), wire.FrameEnd)
		} else {
			o.chunk = wire.AppendFrameHeader(o.room(wire.FrameOverhead), wire.FrameBody, channel, uint32(n))
			o.seal(false)
			shared = len(o.sealed)
			o.sealed = append(o.sealed, segment{b: body[:n:n]})
			o.chunk = append(o.chunk, wire.FrameEnd)
		}
		o.pending += n + wire.FrameOverhead
		body = body[n:]
	}
	if shared < 0 {
		buffer.Done()
	} else {
		o.sealed[shared].buffer = buffer
	}
}

// appendDeliver appends a whole delivery; buffer is as in appendContent. mu is held.
func (o *outbox) appendDeliver(channel uint16, tag string, deliveryTag uint64, redelivered bool, r *block.Record, buffer *block.Buffer) {
	start := o.room(len(tag) + len(r.Exchange) + len(r.RoutingKey) + 32)
	b := wire.AppendDeliver(start, channel, tag, deliveryTag, redelivered, r.Exchange, r.RoutingKey)
	o.pending += len(b) - len(start)
	o.chunk = b
	o.appendContent(channel, r.Properties, r.Body, buffer)
}

const basicClass = 60

// hasRoom reports whether a consumer may be given more; if not, it is woken later.
func (o *outbox) hasRoom(c *consumer) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.pending < o.limit && !o.stopped {
		return true
	}
	o.held = append(o.held, c)
	return false
}

// fault notes that the socket is broken: what is queued from now on is dropped.
func (o *outbox) fault() {
	o.failOnce.Do(func() {
		o.broken.Store(true)
		close(o.failed)
	})
}

// fail is closed when a write has failed.
func (o *outbox) fail() <-chan struct{} { return o.failed }

// sinceWrite returns how long before now the last write ended.
func (o *outbox) sinceWrite(now time.Time) time.Duration {
	return time.Duration(clock.Steady(now) - o.lastNanos.Load())
}

// close takes nothing more, waits at most timeout for what is queued to be written, and for the writer to end. It does not
// close the socket, but breaks a write that takes longer than timeout.
func (o *outbox) close(timeout time.Duration) {
	o.mu.Lock()
	start := o.begin() // the caller is about to flush
	o.stopped = true
	o.held = nil
	if !o.writing {
		o.mu.Unlock()
		return
	}
	idle := make(chan struct{})
	o.idle = idle
	o.mu.Unlock()
	if start {
		go o.write()
	}
	timer := time.AfterFunc(timeout, func() { _ = o.nc.SetWriteDeadline(past) })
	<-idle
	timer.Stop()
}

// queuePiece appends the deliveries of one piece. mu is held.
func (o *outbox) queuePiece(channel uint16, tag string, first uint64, p *queue.Piece) {
	if o.stopped {
		return
	}
	var r block.Record
	records := p.Records
	for i := range p.Count {
		n, err := block.Parse(records, p.Tail, &r)
		if err != nil {
			invariant.Broken("deliveries are not sent", err) // the queue has checked them
			return
		}
		if p.Failures > 0 {
			o.count(&r, p.Failures)
		}
		o.appendDeliver(channel, tag, first+uint64(i), p.Redelivered, &r, p.Buffer)
		if i+1 < p.Count {
			records = records[n:]
		}
	}
}
