package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/contain"
)

// Bounds of a remote connection.
const (
	callTimeout  = time.Minute
	closeTimeout = 2 * time.Second
	// The reader pauses, for all channels, while the sources hold more than maxUnread bytes.
	maxUnread = 32 << 20
	// maxUnsentAcks ends the sources of a broker that delivers but does not read.
	maxUnsentAcks = 1 << 20
	// Publish waits while more than maxUnsent bytes are queued for the socket.
	maxUnsent        = 1 << 20
	minRead, maxRead = 4 << 10, 512 << 10
)

// line is the socket of a client of either protocol. One goroutine reads and one writes, so no
// caller blocks in the socket, and a cancelled call leaves no partial frame.
type line struct {
	// These do not change after the handshake.
	uri        URI
	socket     net.Conn
	stream     net.Conn // socket, or TLS over it
	properties wire.Table
	heartbeat  time.Duration   // the broker may be silent for twice as long; 0 for no limit
	life       context.Context // ends, under mu, with the connection
	kill       context.CancelCauseFunc
	running    sync.WaitGroup
	queued     chan struct{} // tells the writer that out has grown

	// The reader owns these. Messages point into the buffer behind in, so it is never reused.
	in       []byte // unparsed
	lastRead int

	mu         sync.Mutex // guards the rest
	room       condition  // out or unread has shrunk
	out        []byte
	unread     int
	tab        tab       // of unread
	paused     time.Time // when the reader last had to wait for the sources
	unsentAcks int       // messages whose acknowledgements are in out
	closing    bool
}

func (c *line) URI() URI                     { return c.uri }
func (c *line) ServerProperties() wire.Table { return c.properties }
func (c *line) Done() <-chan struct{}        { return c.life.Done() }
func (c *line) Err() error                   { return context.Cause(c.life) }
func (c *line) localAddress() string         { return c.socket.LocalAddr().String() }

// LocalAddress returns this end's address of a connection to another broker, and otherwise "".
func LocalAddress(c Conn) string {
	if remote, ok := c.(interface{ localAddress() string }); ok {
		return remote.localAddress()
	}
	return ""
}

// start runs the reader and the writer, and passes to fail why each has ended.
func (c *line) start(read func() error, heartbeat []byte, every time.Duration, fail func(error)) {
	c.life, c.kill = context.WithCancelCause(context.Background())
	c.queued = make(chan struct{}, 1)
	c.running.Go(func() { fail(contain.Call(contain.Link, read)) })
	c.running.Go(func() { fail(c.write(heartbeat, every)) })
}

func (c *line) write(heartbeat []byte, every time.Duration) error {
	beat := time.Tick(every) // nil without heartbeats
	var b []byte
	for {
		select {
		case <-c.life.Done():
			return c.Err()
		case <-beat:
			b = slices.Clone(heartbeat) // this also frees the buffer of a past burst
		case <-c.queued:
			c.mu.Lock()
			b, c.out, c.unsentAcks = c.out, b[:0], 0
			c.room.wake()
			c.mu.Unlock()
		}
		if _, err := c.stream.Write(b); err != nil {
			return err
		}
		if cap(b) > 4*maxUnsent {
			b = nil
		}
	}
}

// fill reads once. The buffers grow and shrink with the traffic.
func (c *line) fill() error {
	if cap(c.in)-len(c.in) < minRead/2 {
		c.in = append(make([]byte, 0, 2*len(c.in)+min(max(8*c.lastRead, minRead), maxRead)), c.in...)
		c.lastRead = 0
	}
	if c.heartbeat > 0 {
		_ = c.socket.SetReadDeadline(time.Now().Add(2 * c.heartbeat)) // Read reports a closed socket
	}
	n, err := c.stream.Read(c.in[len(c.in):cap(c.in)])
	c.in, c.lastRead = c.in[:len(c.in)+n], max(c.lastRead, n)
	switch {
	case n > 0:
		return nil
	case errors.Is(err, io.EOF):
		return errors.New("the broker closed the socket")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the broker sent no heartbeat for %v", 2*c.heartbeat)
	}
	return err
}

// inbox holds the messages that a source has got and Receive has not returned. The mutex of the
// line guards it.
type inbox struct {
	arrived   []Message
	unread    int // bytes in arrived
	lastBatch int
}

func (b *inbox) put(c *line, m *Message) {
	if b.arrived == nil {
		b.arrived = make([]Message, 0, b.lastBatch)
	}
	m.Failures = max(m.Failures, failuresIn(m))
	b.arrived = append(b.arrived, *m)
	b.unread += m.size()
	c.unread += m.size()
}

// take empties the inbox.
func (b *inbox) take(c *line) (batch []Message) {
	if !c.mayRead() {
		c.paused = time.Now()
	}
	c.unread -= b.unread
	c.tab.set(c.unread)
	c.room.wake()
	batch, b.arrived, b.unread, b.lastBatch = b.arrived, nil, 0, len(b.arrived)
	return batch
}

// awaitAnswer waits until answered returns true. It gives up only if the reader has not paused for
// callTimeout. The answer may wait behind deliveries, and failing for that would requeue them again
// and again, up to their delivery limit. mu is held, except while it waits.
func (c *line) awaitAnswer(ctx context.Context, changed *condition, answered func() bool) error {
	for {
		limited, cancel := context.WithTimeoutCause(ctx, callTimeout, errNoAnswer)
		err := changed.wait(limited, &c.mu, answered)
		cancel()
		if err == nil || ctx.Err() != nil || c.mayRead() && time.Since(c.paused) >= callTimeout {
			return err
		}
	}
}
