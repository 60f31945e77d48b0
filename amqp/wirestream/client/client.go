package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	ws "github.com/brokerd/brokerd/amqp/wirestream"
)

// Options configures a connection. The callbacks may be nil. They run on the connection's reader
// and must not keep their slices. They may call Publish, Credit and Send, but no method that waits
// for a response.
type Options struct {
	User, Password string        // default: guest, guest
	VHost          string        // default: /
	Name           string        // shown to operators
	TLS            *tls.Config   // nil for none
	Timeout        time.Duration // of each request; default: 30 s

	Confirmed func(publisher uint8, ids []uint64)
	Refused   func(publisher uint8, id uint64, code ws.Code)
	// Delivered gets a chunk, whose checksum is not verified. Read its entries with a ws.Reader.
	Delivered func(subscription uint8, c ws.Chunk, entries []byte)
	// Other gets the remaining frames that answer no request, such as MetadataUpdate.
	Other func(ws.Frame)
}

// Conn is a connection, safe for concurrent use. A refused request returns its ws.Code as the
// error.
type Conn struct {
	// Advertised is the host and port under which the server names itself.
	Advertised string

	opts  Options
	nc    net.Conn
	ended context.Context // cancelled, with the cause, when the reader has returned
	ids   []uint64        // the reader's scratch space

	writing sync.Mutex // guards out and orders writes
	out     []byte

	mu    sync.Mutex // guards the rest
	last  uint32     // correlation id
	calls map[uint32]chan []byte
}

// tuneID stands in calls for the server's Tune, which has no correlation id.
const tuneID = 0

// Dial connects to host:port and logs in, without heartbeats.
func Dial(ctx context.Context, address string, o Options) (*Conn, error) {
	dial := new(net.Dialer).DialContext
	if o.TLS != nil {
		dial = (&tls.Dialer{Config: o.TLS}).DialContext
	}
	nc, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return Open(ctx, nc, o)
}

// Open is Dial on an open socket, which it closes after an error. It ignores Options.TLS.
func Open(ctx context.Context, nc net.Conn, o Options) (*Conn, error) {
	defer context.AfterFunc(ctx, func() { _ = nc.Close() })()
	o.Timeout = cmp.Or(o.Timeout, 30*time.Second)
	ended, end := context.WithCancelCause(context.Background())
	tune := make(chan []byte, 1)
	c := &Conn{opts: o, nc: nc, ended: ended, calls: map[uint32]chan []byte{tuneID: tune}}
	go func() {
		end(c.read())
		_ = nc.Close()
	}()
	if err := c.handshake(tune); err != nil {
		c.Abort()
		return nil, err
	}
	return c, nil
}

func (c *Conn) handshake(tune chan []byte) error {
	o := &c.opts
	if err := c.Do(ws.PeerProperties, map[string]string{"product": "brokerd", "connection_name": o.Name}); err != nil {
		return err
	}
	if err := c.Do(ws.SASLHandshake); err != nil {
		return err
	}
	if err := c.Do(ws.SASLAuthenticate, "PLAIN", []byte("\x00"+cmp.Or(o.User, "guest")+"\x00"+cmp.Or(o.Password, "guest"))); err != nil {
		return err
	}
	r, err := c.await(tune)
	if err != nil {
		return err
	}
	if err := c.Send(ws.Tune|ws.Response, r.Uint32(), uint32(0)); err != nil {
		return err
	}
	r, err = c.Call(ws.Open, cmp.Or(o.VHost, "/"))
	m := r.Map()
	c.Advertised = net.JoinHostPort(m["advertised_host"], m["advertised_port"])
	return err
}

// maxFrame bounds a received frame. Servers do not split a chunk to fit the negotiated size.
const maxFrame = 1 << 30

func (c *Conn) read() error {
	buf := make([]byte, 4<<10)
	var data []byte // the unread part of buf
	for {
		f, n, err := ws.ParseFrame(data, maxFrame)
		if err != nil {
			return err
		}
		if n <= len(data) {
			if err := c.handle(&f); err != nil {
				return err
			}
			data = data[n:]
			continue
		}
		if full := len(data) == cap(data); n > len(buf) || full && len(buf) < 1<<20 {
			buf = make([]byte, max(n, 2*len(buf)))
		}
		have := copy(buf, data)
		got, err := io.ReadAtLeast(c.nc, buf[have:], n-have)
		if err != nil {
			return err
		}
		data = buf[:have+got]
	}
}

func (c *Conn) handle(f *ws.Frame) error {
	switch o := &c.opts; {
	case f.Key == ws.PublishConfirm && o.Confirmed != nil:
		publisher := f.Uint8()
		c.ids = c.ids[:0]
		for range f.Count(8) {
			c.ids = append(c.ids, f.Uint64())
		}
		o.Confirmed(publisher, c.ids)
	case f.Key == ws.PublishError && o.Refused != nil:
		publisher := f.Uint8()
		for range f.Count(10) {
			o.Refused(publisher, f.Uint64(), ws.Code(f.Uint16()))
		}
	case f.Key == ws.Deliver && o.Delivered != nil:
		if subscription, chunk, entries := f.Deliver(); f.Err == nil {
			o.Delivered(subscription, chunk, entries)
		}
	case f.Key == ws.Close:
		f.Uint32()
		return fmt.Errorf("closed by the server with %w: %s", ws.Code(f.Uint16()), f.Text())
	case f.Key == ws.Tune:
		c.answer(tuneID, f)
	case f.Key&ws.Response != 0 && f.Key != ws.Credit|ws.Response:
		c.answer(f.Uint32(), f)
	case o.Other != nil:
		o.Other(*f)
	}
	return f.Err
}

func (c *Conn) answer(id uint32, f *ws.Frame) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call := c.calls[id]; call != nil {
		delete(c.calls, id)
		call <- slices.Clone(f.Rest)
	}
}

func (c *Conn) await(call chan []byte) (*ws.Reader, error) {
	select {
	case b := <-call:
		return &ws.Reader{Rest: b}, nil
	case <-c.Done():
		if len(call) > 0 { // a refusal precedes the end of the connection
			return &ws.Reader{Rest: <-call}, nil
		}
		return new(ws.Reader), c.Err()
	case <-time.After(c.opts.Timeout):
		return new(ws.Reader), fmt.Errorf("no response within %v", c.opts.Timeout)
	}
}

// Write sends what encode appends to its argument.
func (c *Conn) Write(encode func([]byte) []byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.out = encode(c.out[:0])
	if _, err := c.nc.Write(c.out); err != nil {
		return cmp.Or(c.Err(), err)
	}
	return nil
}

// Send sends a one-way command; see ws.AppendFrame.
func (c *Conn) Send(key ws.Key, fields ...any) error {
	return c.Write(func(b []byte) []byte { return ws.AppendFrame(b, key, fields...) })
}

// Call sends a request and returns the fields of the response after its code. The reader is never
// nil.
func (c *Conn) Call(key ws.Key, fields ...any) (*ws.Reader, error) {
	call := make(chan []byte, 1)
	c.mu.Lock()
	c.last++
	id := c.last
	c.calls[id] = call
	c.mu.Unlock()
	if err := c.Send(key, append([]any{id}, fields...)...); err != nil {
		return new(ws.Reader), err
	}
	r, err := c.await(call)
	if err == nil && key != ws.Metadata {
		if code := ws.Code(r.Uint16()); code != ws.OK {
			err = code
		}
	}
	return r, err
}

// Do is Call for a response that has only a code.
func (c *Conn) Do(key ws.Key, fields ...any) error {
	_, err := c.Call(key, fields...)
	return err
}

// Create creates a stream unless it exists with the same arguments, such as "max-age".
func (c *Conn) Create(stream string, arguments map[string]string) error {
	if err := c.Do(ws.Create, stream, arguments); !errors.Is(err, ws.StreamExists) {
		return err
	}
	return nil
}

// DeclarePublisher binds a publisher id to a stream. A reference turns deduplication on.
func (c *Conn) DeclarePublisher(publisher uint8, reference, stream string) error {
	return c.Do(ws.DeclarePublisher, publisher, reference, stream)
}

// Publish sends messages in one frame. Their publishing ids count up from firstID.
func (c *Conn) Publish(publisher uint8, firstID uint64, messages ...[]byte) error {
	return c.Write(func(b []byte) []byte { return ws.AppendPublish(b, publisher, firstID, messages...) })
}

// Subscribe starts a subscription with credit for a number of chunks. The first chunk may begin
// before the requested offset.
func (c *Conn) Subscribe(subscription uint8, stream string, from ws.Start, credit uint16, properties map[string]string) error {
	return c.Do(ws.Subscribe, subscription, stream, from, credit, properties)
}

// Credit allows further chunks.
func (c *Conn) Credit(subscription uint8, chunks uint16) error {
	return c.Write(func(b []byte) []byte {
		return append(ws.AppendHeader(b, ws.Credit, 1, 3), subscription, byte(chunks>>8), byte(chunks))
	})
}

// Done is closed when the connection has ended and no callback runs any more.
func (c *Conn) Done() <-chan struct{} { return c.ended.Done() }

// Err returns why the connection has ended, or nil while it is open.
func (c *Conn) Err() error { return context.Cause(c.ended) }

// Close ends the connection gracefully if the server answers within a second.
func (c *Conn) Close() {
	_ = c.nc.SetDeadline(time.Now().Add(time.Second))
	_ = c.Do(ws.Close, ws.OK, "OK") // the socket is closed in any case
	c.Abort()
}

// Abort closes the socket and waits for the reader.
func (c *Conn) Abort() {
	_ = c.nc.Close()
	<-c.Done()
}
