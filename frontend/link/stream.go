package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"net"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/amqp/wirestream/client"
)

// streamConn is a client of the stream protocol, which only reads. RabbitMQ delivers compressed
// batches over no other protocol.
type streamConn struct {
	// These do not change after the handshake.
	uri            URI
	socket, stream net.Conn
	client         *client.Conn
	joinsData      func() bool // see upgrade.JoinedData

	mu      sync.Mutex // guards the rest, and the sources
	changed condition
	sources map[uint8]*streamSource
	unread  int // bytes of the sources' chunks
	tab     tab // of unread
}

func (c *streamConn) handshake(o DialOptions, user, password string) (err error) {
	if !o.Author.Administrator {
		return errors.New("only an administrator's link may use the stream protocol")
	}
	c.client, err = client.Open(context.Background(), c.stream, client.Options{User: user, Password: password, VHost: c.uri.VHost,
		Name: o.Name, Timeout: callTimeout, Delivered: c.delivered, Other: c.notified})
	return err
}

func (c *streamConn) serve()                       {} // the client has its own reader
func (c *streamConn) URI() URI                     { return c.uri }
func (c *streamConn) ServerProperties() wire.Table { return nil }
func (c *streamConn) Done() <-chan struct{}        { return c.client.Done() }
func (c *streamConn) Err() error                   { return c.client.Err() }
func (c *streamConn) localAddress() string         { return c.socket.LocalAddr().String() }

func (c *streamConn) Call(context.Context, wire.Method) (wire.Method, error) {
	return nil, errors.ErrUnsupported
}

func (c *streamConn) Sink(context.Context) (Sink, error) { return nil, errors.ErrUnsupported }

func (c *streamConn) Close() {
	c.mu.Lock()
	for _, s := range c.sources {
		s.end(errClosed)
	}
	c.mu.Unlock()
	c.client.Close()
}

// delivered runs on the client's reader. It pauses that while the sources hold too much.
func (c *streamConn) delivered(id uint8, head ws.Chunk, entries []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.sources[id]
	switch {
	case s == nil || s.err != nil:
	case crc32.ChecksumIEEE(entries) != head.CRC:
		s.end(fmt.Errorf("the chunk at offset %d has a wrong checksum", head.First))
	default:
		s.chunks = append(s.chunks, chunk{head.First, slices.Clone(entries)})
		s.largest = max(s.largest, len(entries))
		c.count(len(entries))
		_ = c.changed.wait(context.Background(), &c.mu, func() bool { return c.unread <= maxUnread }) // Close empties the sources
	}
}

func (c *streamConn) count(bytes int) {
	c.unread += bytes
	c.tab.set(c.unread)
	c.changed.wake()
}

func (c *streamConn) notified(f ws.Frame) {
	if f.Key != ws.MetadataUpdate {
		return
	}
	f.Uint16()
	stream := f.Text()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.sources {
		if s.name == stream {
			s.end(errCancelled)
		}
	}
}

// chunk holds entries whose messages have consecutive offsets.
type chunk struct {
	offset  uint64
	entries []byte
}

// streamSource is a subscription. It asks for chunks as Receive takes them, so Ack does nothing.
type streamSource struct {
	conn     *streamConn
	id       uint8
	name     string
	from     uint64 // the first chunk may begin before this offset
	prefetch int

	chunks  []chunk
	largest int // bytes of a chunk
	err     error

	// Receive owns these.
	owed    int       // chunks that were asked for and are not yet taken
	current chunk     // what is left of the last chunk that was taken
	decoded []Message // what is left of its last entry
	lastTag uint64
}

// Source reads from the argument x-stream-offset, which is a number, "first" or "last".
func (c *streamConn) Source(ctx context.Context, sub Subscription) (Source, error) {
	s := &streamSource{conn: c, name: sub.Queue, prefetch: int(cmp.Or(sub.Prefetch, defaultCredit10)), owed: 1}
	start := ws.Start{Kind: ws.FromFirst}
	if v, _ := sub.Arguments.Get(streamOffset); v.IsInteger() {
		start, s.from = ws.Start{Kind: ws.FromOffset, Value: v.Int}, uint64(v.Int)
	} else if v.Str == "last" {
		start.Kind = ws.FromLast
	}
	if err := c.add(s); err != nil {
		return nil, err
	}
	if err := c.request(ctx, func() error { return c.client.Subscribe(s.id, s.name, start, 1, nil) }); err != nil {
		c.remove(s)
		return nil, fmt.Errorf("subscribing over the stream protocol: %w", err)
	}
	return s, nil
}

func (c *streamConn) add(s *streamSource) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.sources) > math.MaxUint8 {
		return ErrNoSession
	}
	for c.sources[s.id] != nil {
		s.id++
	}
	c.sources[s.id] = s
	return nil
}

func (c *streamConn) remove(s *streamSource) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.end(errClosed)
	delete(c.sources, s.id)
}

// request ends the connection unless the broker answers, because the state of the subscription is
// unknown then.
func (c *streamConn) request(ctx context.Context, call func() error) error {
	defer context.AfterFunc(ctx, func() { c.socket.Close() })()
	err := call()
	if _, refused := errors.AsType[ws.Code](err); err != nil && !refused {
		c.socket.Close()
	}
	return err
}

// end frees the chunks. The mutex is held.
func (s *streamSource) end(why error) {
	for _, k := range s.chunks {
		s.conn.count(-len(k.entries))
	}
	s.chunks, s.err = nil, cmp.Or(s.err, why)
	s.conn.changed.wake()
}

// Receive returns at most a window of messages.
func (s *streamSource) Receive(ctx context.Context) (batch []Message, err error) {
	for size := 0; len(batch) < s.prefetch && size < batchBytes; {
		switch {
		case len(s.decoded) > 0:
			size += s.decoded[0].size()
			batch, s.decoded = append(batch, s.decoded[0]), s.decoded[1:]
		case len(s.current.entries) > 0:
			if err := s.decodeEntry(); err != nil {
				return nil, fmt.Errorf("at offset %d: %w", s.current.offset, err)
			}
		default:
			if taken, err := s.take(ctx, len(batch) == 0); !taken {
				return batch, err
			}
		}
	}
	return batch, nil
}

// take makes the next chunk the current one, and asks for further ones. It fails only if it may wait.
func (s *streamSource) take(ctx context.Context, wait bool) (taken bool, err error) {
	c := s.conn
	c.mu.Lock()
	for wait && len(s.chunks) == 0 && err == nil {
		changed := c.changed.next()
		if err = cmp.Or(s.err, c.Err(), context.Cause(ctx)); err == nil {
			c.mu.Unlock()
			select {
			case <-changed:
			case <-c.Done():
			case <-ctx.Done():
			}
			c.mu.Lock()
		}
	}
	if len(s.chunks) == 0 {
		c.mu.Unlock()
		return false, err
	}
	s.current, s.chunks[0] = s.chunks[0], chunk{}
	s.chunks = s.chunks[1:]
	c.count(-len(s.current.entries))
	window := Window(s.prefetch, s.largest)
	c.mu.Unlock()

	s.owed--
	if s.owed <= window/2 {
		_ = c.client.Credit(s.id, uint16(window-s.owed)) // the reader meets the error too
		s.owed = window
	}
	return true, nil
}

func (s *streamSource) decodeEntry() error {
	r := ws.Reader{Rest: s.current.entries}
	entry := r.Entry()
	if entry == nil {
		return io.ErrUnexpectedEOF
	}
	if !entry.IsSubBatch() {
		s.decode(entry.Message())
	} else {
		b := entry.SubBatch()
		err := convert.WalkSubBatch(convert.Compression(b.Compression), b.Data, b.Count, b.Size, func(m []byte) { s.decode(slices.Clone(m)) })
		if err != nil {
			return err
		}
	}
	s.current.entries = r.Rest
	return nil
}

func (s *streamSource) decode(encoded []byte) {
	offset := s.current.offset
	s.current.offset++
	if offset < s.from {
		return
	}
	m := message10(slices.Clip(encoded), s.conn.joinsData(), false)
	if m.Exchange == "" && m.RoutingKey == "" { // as RabbitMQ shows it over AMQP
		m.RoutingKey = s.name
	}
	s.lastTag++
	m.Tag, m.Offset, m.Failures, m.Redelivered = s.lastTag, offset, 0, false
	s.decoded = append(s.decoded, m)
}

func (s *streamSource) Ack(...uint64) error                  { return nil }
func (s *streamSource) Backlog(context.Context) (int, error) { return 0, errors.ErrUnsupported }

func (s *streamSource) Cancel(context.Context) error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.end(io.EOF)
	return nil
}

func (s *streamSource) Close() {
	c := s.conn
	_ = s.Cancel(context.Background()) // it cannot fail, and lets the reader get to the answer
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = c.request(ctx, func() error { return c.client.Do(ws.Unsubscribe, s.id) }) // the subscription is gone in any case
	c.remove(s)
}
