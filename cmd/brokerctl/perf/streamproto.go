package perf

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/brokerd/brokerd/amqp/wire10"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Over the stream protocol a connection has one producer or consumer, of one stream. Pacing,
// windows, stamps and counters are those of AMQP; only the frames differ.

const (
	// maxStreamSize is the largest body that surely fits the default frame of 1 MiB.
	maxStreamSize = 1_000_000
	// maxChunk bounds a received frame, because brokers do not split chunks.
	maxChunk = 256 << 20
	// defaultCredit is the number of chunks in flight to a consumer, and defaultStreamPrefetch that
	// of messages over AMQP, where a stream requires a limit.
	defaultCredit         = 10
	defaultStreamPrefetch = 1000
	// defaultStreamWindow is the number of unconfirmed messages; the stream protocol always confirms.
	defaultStreamWindow = 10_000
)

// streamStarts holds the values of Options.Offset.
var streamStarts = map[string]ws.StartKind{"": ws.FromNext, "first": ws.FromFirst, "last": ws.FromLast, "next": ws.FromNext}

// nextStream is next for the stream protocol. It makes room for an incomplete frame.
func (c *conn) nextStream() (f ws.Frame, ok bool, err error) {
	f, n, err := ws.ParseFrame(c.buf[c.start:c.end], maxChunk)
	if err != nil {
		return f, false, err
	}
	if n > c.end-c.start {
		c.growFor(n)
		return f, false, nil
	}
	switch c.start += n; f.Key {
	case ws.Close:
		f.Uint32()
		err = fmt.Errorf("the broker closed the connection: %w: %s", ws.Code(f.Uint16()), f.Text())
	case ws.MetadataUpdate:
		err = errors.New("the stream is gone or unavailable")
	}
	return f, err == nil, err
}

// awaitStream reads until a frame with that key arrives. The caller must be the only reader.
func (c *conn) awaitStream(key ws.Key) (ws.Frame, error) {
	_ = c.socket.SetReadDeadline(time.Now().Add(handshakeTimeout))
	defer func() { _ = c.socket.SetReadDeadline(time.Time{}) }()
	for {
		f, ok, err := c.nextStream()
		if !ok && err == nil {
			err = c.fill()
		}
		if err != nil || ok && f.Key == key {
			return f, err
		}
	}
}

// streamRequest encodes a request. One is in flight at a time, so the correlation id is constant.
func streamRequest(key ws.Key, fields ...any) []byte {
	return ws.AppendFrame(nil, key, append([]any{uint32(1)}, fields...)...)
}

// responseError returns the code of a response, or nil for OK.
func responseError(f *ws.Frame) error {
	f.Uint32()
	if code := ws.Code(f.Uint16()); code != ws.OK {
		return code
	}
	return nil
}

// request is call for the stream protocol.
func (c *conn) request(key ws.Key, fields ...any) error {
	if err := c.send(streamRequest(key, fields...)); err != nil {
		return err
	}
	f, err := c.awaitStream(key | ws.Response)
	return cmp.Or(err, responseError(&f))
}

func (c *conn) streamHandshake(e endpoint) error {
	err := c.request(ws.PeerProperties, map[string]string{"product": "brokerctl perf", "connection_name": c.name})
	if err == nil {
		err = c.request(ws.SASLHandshake)
	}
	if err != nil {
		return fmt.Errorf("no broker with the stream protocol: %w", err)
	}
	if err := c.request(ws.SASLAuthenticate, "PLAIN", []byte("\x00"+e.user+"\x00"+e.password)); err != nil {
		return fmt.Errorf("logging in as %q: %w", e.user, err)
	}
	tune, err := c.awaitStream(ws.Tune)
	if err == nil {
		err = c.send(ws.AppendFrame(nil, ws.Tune|ws.Response, tune.Uint32(), uint32(0)))
	}
	if err == nil {
		err = c.request(ws.Open, e.vhost)
	}
	if err != nil {
		return fmt.Errorf("opening the virtual host %q: %w", e.vhost, err)
	}
	return nil
}

// newEntryTemplate returns the template of an entry in a Publish frame.
func newEntryTemplate(size int) template {
	t, body := newBody(size)
	t.frames = ws.AppendMessage(nil, wire10.AppendData(nil, body))
	t.stamp = len(t.frames) - size
	return t
}

// appendEntries is append for the stream protocol: one frame, with the tags as publishing ids.
func (p *producer) appendEntries(b []byte, n, now int64) []byte {
	at := len(b)
	b = binary.BigEndian.AppendUint32(append(ws.AppendHeader(b, ws.Publish, 1, 0), 0), uint32(n))
	for range n {
		t, sent, id := p.step(now)
		b = t.append(binary.BigEndian.AppendUint64(b, uint64(p.sent)), sent, id)
	}
	ws.SetSize(b[at:])
	p.window.publish(p.sent)
	return b
}

// readStream is read for the stream protocol.
func (b *publishing) readStream() error {
	p := b.producers[0]
	var runs []sentRun
	for {
		f, ok, err := b.c.nextStream()
		switch {
		case err != nil:
		case !ok:
			b.signal()
			err = b.c.fill()
		case f.Key == ws.Close|ws.Response:
			return nil
		case f.Key == ws.PublishConfirm:
			f.Uint8()
			n, now := f.Count(8), b.run.clock.now()
			runs, err = p.window.settleIDs(f.Take(8*n), runs[:0])
			b.latency.record(now, runs)
			b.counters.addConfirmed(int64(n), now)
		case f.Key == ws.PublishError:
			f.Uint8()
			for n := f.Count(10); n > 0 && err == nil; n-- {
				id, _ := f.Uint64(), f.Uint16()
				if _, err = p.window.settle(id, false, nil); err == nil {
					p.excuse(int64(id))
					b.counters.nacked.Add(1)
				}
			}
		}
		if err = cmp.Or(err, f.Err); err != nil {
			return err
		}
	}
}

// settleIDs settles a list of big-endian tags. Those that come in order take one step.
func (w *window) settleIDs(ids []byte, runs []sentRun) (_ []sentRun, err error) {
	for len(ids) > 0 && err == nil {
		tag := binary.BigEndian.Uint64(ids)
		oldest := tag == uint64(w.low.Load())+1
		for ids = ids[8:]; oldest && len(ids) > 0 && binary.BigEndian.Uint64(ids) == tag+1; ids = ids[8:] {
			tag++
		}
		runs, err = w.settle(tag, oldest, runs)
	}
	return runs, err
}

// subscribeStream is subscribe for the stream protocol.
func (b *consuming) subscribeStream(k *consumer) {
	o := b.run.o
	k.from = &k.subscriptions[0]
	b.out = streamRequest(ws.Subscribe, uint8(0), k.from.queue, ws.Start{Kind: streamStarts[o.Offset]},
		uint16(o.Prefetch), map[string]string{})
}

// streamFrames is frames for the stream protocol. It gives back the credit for all chunks at once.
func (b *consuming) streamFrames() error {
	for credit := uint16(0); ; {
		f, ok, err := b.c.nextStream()
		switch {
		case !ok:
			if credit > 0 {
				b.out = binary.BigEndian.AppendUint16(append(ws.AppendHeader(b.out, ws.Credit, 1, 3), 0), credit)
			}
			return err
		case f.Key == ws.Subscribe|ws.Response && !tasks.Closed(b.ready):
			if err := responseError(&f); err != nil {
				return fmt.Errorf("subscribing: %w", err)
			}
			close(b.ready)
		case f.Key == ws.Deliver:
			credit++
			_, chunk, entries := f.Deliver()
			if err := f.Err; err != nil {
				return err
			}
			if err := b.receiveChunk(chunk, ws.Reader{Rest: entries}); err != nil {
				return err
			}
		}
	}
}

// receiveChunk counts the messages of a chunk. Unless each is to be verified or worked on, it
// decodes only the first, which is the oldest, for the latency.
func (b *consuming) receiveChunk(chunk ws.Chunk, entries ws.Reader) error {
	k, decoded := b.consumers[0], chunk.Entries
	if o := b.run.o; !o.Verify && o.ConsumerDelay == 0 {
		decoded = min(decoded, 1)
	}
	b.received += int64(chunk.Messages) - int64(decoded)
	var m wire10.Message
	for range decoded {
		e := entries.Entry()
		if e == nil {
			return entries.Err
		}
		if e.IsSubBatch() || wire10.ParseMessage(e.Message(), &m) != nil {
			m.Data = nil // not one of ours
		}
		k.message.size = uint64(copy(k.message.head[:], m.Data))
		if err := b.receive(k); err != nil {
			return err
		}
	}
	return nil
}
