package transport

import (
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/share"
	"github.com/brokerd/brokerd/internal/socket"
)

const (
	// ChunkSize is the size in bytes of the buffers in which frames are gathered for one write.
	ChunkSize = 64 << 10
	// ShareBody is the length in bytes from which Share is cheaper than a copy.
	ShareBody = 16 << 10
	// MaxOwed bounds the bytes of confirms and returns that a client may leave unread before the
	// server stops reading from it. Direct replies get the same allowance.
	MaxOwed = 16 << 20
	// keptSegments bounds the memory that the writer keeps from one write to the next.
	keptSegments = 256
)

var chunks = sync.Pool{New: func() any { return new([ChunkSize]byte) }}

// Outbox is the sending side of a connection. Senders encode frames into it under its lock, so lock
// order is wire order. A writer exists only while there is output, and writes all of it with one
// system call. Senders never wait for the socket; Admit holds consumers back instead.
type Outbox struct {
	nc     net.Conn
	direct *socket.Socket  // nil when nc cannot be written to without waiting
	raw    syscall.RawConn // of the socket; nil: none
	tls    *tlsBuffer      // below nc when that is TLS, nil otherwise
	limit  int

	mu       sync.Mutex
	chunk    []byte    // frames are appended here; nil when there are none
	from     int       // chunk[:from] is in sealed already
	sealed   []segment // before the rest of chunk, in order: parts of chunks and shared bodies
	pending  int       // bytes in sealed, in chunk and in the current write
	owed     int       // the part of pending from AppendOwed
	fresh    int       // the part of owed that is not in the current write
	writing  bool      // there is a writer
	written  uint64    // bytes that were handed to the socket
	writes   uint64    // number of writes
	stopped  bool      // Close was called
	idle     chan struct{}
	web      *WebSocket // nil without one
	held     []Waker    // to be woken when there is room
	holding  share.Holding
	referred int   // the part of pending that holding counts by reference
	freed    Waker // see CountIn

	broken    atomic.Bool
	lastNanos atomic.Int64 // end of the last write, by clock.Steady

	stats  *Stats // nil: nothing is counted
	sample Sampler

	// Only the writer uses these.
	taken []segment
	parts net.Buffers
	rest  net.Buffers // what is left of parts during a write
}

// segment is a part of a chunk, or of a body that is shared with a queue.
type segment struct {
	b     []byte
	chunk []byte // recycled once b is written; may be nil
	// buffer is released once b is written. It may be nil.
	buffer   *block.Buffer
	referred bool // see Outbox.referred
}

func newOutbox(nc net.Conn, limit int) *Outbox {
	o := &Outbox{nc: nc, raw: socket.Raw(nc), direct: socket.New(nc), limit: limit}
	o.lastNanos.Store(clock.Steady(time.Now()))
	return o
}

// CountIn charges the whole chunks of pending output to a tenant. It wakes freed whenever they have
// become fewer. A large body counts once for all outboxes. Call it before the first Share.
func (o *Outbox) CountIn(p *share.Pool, tenant string, freed Waker) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.holding.Set(0)
	o.holding, o.freed = share.Holding{Pool: p, Tenant: tenant}, freed
}

// recount returns the change of what CountIn charges. mu is held.
func (o *Outbox) recount() int64 {
	return o.holding.Set(int64((o.pending - o.referred) &^ (ChunkSize - 1)))
}

// Send queues a copy of b. The outbox must not be locked.
func (o *Outbox) Send(b []byte) {
	if len(b) == 0 {
		return
	}
	o.mu.Lock()
	o.Append(func(c []byte) []byte { return append(c, b...) })
	o.UnlockAndWrite()
}

// Append queues what fn appends to its argument, of any length, and returns the number of bytes.
// After Close it does nothing. The outbox must be locked.
func (o *Outbox) Append(fn func([]byte) []byte) int {
	if o.stopped {
		return 0
	}
	b := o.Room(512)
	n := len(b)
	o.chunk = fn(b)
	n = len(o.chunk) - n
	o.pending += n
	return n
}

// AppendOwed is Append for confirms and returns, which count against MaxOwed.
func (o *Outbox) AppendOwed(fn func([]byte) []byte) {
	n := o.Append(fn)
	o.owed += n
	o.fresh += n
}

// Crowded reports whether more than MaxOwed bytes of confirms and returns are waiting.
func (o *Outbox) Crowded() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.owed > MaxOwed
}

// Room returns a buffer to append to and pass to Commit, with capacity for n more bytes, at most
// ChunkSize. The outbox must be locked and not Stopped.
func (o *Outbox) Room(n int) []byte {
	if o.chunk != nil && cap(o.chunk)-len(o.chunk) >= n {
		return o.chunk
	}
	if o.chunk != nil {
		o.seal(true)
	}
	o.chunk = chunks.Get().(*[ChunkSize]byte)[:0]
	return o.chunk
}

// seal moves the new part of the chunk to sealed. done means that the chunk is finished.
func (o *Outbox) seal(done bool) {
	s := segment{b: o.chunk[o.from:]}
	o.from = len(o.chunk)
	if done {
		s.chunk = o.chunk
		o.chunk, o.from = nil, 0
	}
	o.sealed = append(o.sealed, s)
}

// Commit queues what the caller appended to the result of Room. The outbox must be locked.
func (o *Outbox) Commit(b []byte) {
	o.pending += len(b) - len(o.chunk)
	o.chunk = b
}

// Share queues b without copying it, behind a header that was just committed. The outbox releases
// buffer, which may be nil, once b is written. The outbox must be locked.
func (o *Outbox) Share(b []byte, buffer *block.Buffer) {
	o.seal(false)
	referred := len(b) >= ChunkSize/2 && o.holding.Pool != nil
	if referred {
		o.holding.Refer(b, 1)
		o.referred += len(b)
	}
	o.sealed = append(o.sealed, segment{b: b, buffer: buffer, referred: referred})
	o.pending += len(b)
}

// Waker waits for room in an outbox.
type Waker interface {
	// Wake is called once for each refusal by Admit, with no lock held. It must not block.
	Wake()
}

// Admit reports whether more deliveries may be queued. If not, w is woken when there is room.
func (o *Outbox) Admit(w Waker) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.AdmitUpTo(o.limit, w)
}

// AdmitUpTo is Admit with a lower limit. The outbox must be locked.
func (o *Outbox) AdmitUpTo(limit int, w Waker) bool {
	if o.pending < min(limit, o.limit) && !o.stopped {
		return true
	}
	o.Await(w)
	return false
}

// Full is the opposite of HasRoom. The outbox must be locked.
func (o *Outbox) Full() bool { return o.pending >= o.limit }

// Await has w woken when a full outbox has room again. The outbox must be locked.
func (o *Outbox) Await(w Waker) { o.held = append(o.held, w) }

// HasRoom reports whether less than the limit waits to be written.
func (o *Outbox) HasRoom() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.Full()
}

// WaitForRoom blocks until HasRoom, or returns false when interrupt is closed. Protocols call it
// before they answer a request, so that a client that asks and never reads cannot fill the memory.
func (o *Outbox) WaitForRoom(interrupt <-chan struct{}) bool {
	for !o.HasRoom() {
		woken := make(signal)
		if o.Admit(woken) {
			return true
		}
		select {
		case <-woken:
		case <-interrupt:
			return false
		}
	}
	return true
}

// signal is a Waker that closes itself.
type signal chan struct{}

func (s signal) Wake() { close(s) }

// Broken reports whether a write has failed. All later output is dropped.
func (o *Outbox) Broken() bool { return o.broken.Load() }

// Stopped reports whether Close was called. The outbox must be locked.
func (o *Outbox) Stopped() bool { return o.stopped }

// Overflows reports whether output that cannot be held back, such as direct replies, must be
// dropped. The outbox must be locked.
func (o *Outbox) Overflows() bool { return o.pending >= o.limit+MaxOwed }

// Charge counts n bytes that wait elsewhere for a client without a socket, until Release. The
// outbox must be locked.
func (o *Outbox) Charge(n int) { o.pending += n }

// SinceWrite returns how long before now the last write ended.
func (o *Outbox) SinceWrite(now time.Time) time.Duration {
	return time.Duration(clock.Steady(now) - o.lastNanos.Load())
}

// Close refuses further output and waits until the queued output is written. It aborts the write
// after timeout. It does not close the socket.
func (o *Outbox) Close(timeout time.Duration) {
	o.mu.Lock()
	if o.web != nil && !o.stopped {
		o.web.queueClose()
	}
	start := o.begin() // a sender may not have called Flush yet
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

// Progress returns how many bytes the client has received, and whether a write is in progress.
func (o *Outbox) Progress() (taken uint64, waits bool) {
	o.mu.Lock()
	taken, waits = o.written, o.writing
	o.mu.Unlock()
	if acked, ok := socket.Acked(o.raw); ok {
		taken = acked // advances during a long, slow write too
	}
	return taken, waits
}

// Sent returns the bytes written to the socket and the number of writes.
func (o *Outbox) Sent() (bytes, writes uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.written, o.writes
}
