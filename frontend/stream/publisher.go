package stream

import (
	"cmp"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	engine "github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire10"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// packLen bounds a record of several entries, in bytes. Sub-batches count uncompressed, which
	// bounds the memory that a reader needs for the record.
	packLen = 256 << 10
	// firstEntries bounds the first record of a burst. The bound doubles with each record that reaches
	// it, and starts over after burstPause. Credit and the position "last" go by chunks, and clients
	// expect those of a short burst to be small, as they are in RabbitMQ.
	firstEntries = 32
	burstPause   = 1000 // milliseconds
	// maxAnswers bounds the publishing ids of one PublishConfirm or PublishError frame.
	maxAnswers = 4096
)

// publisher is a declared publisher. It implements frontend.Confirmer.
type publisher struct {
	frontend.StreamPublisher // conn.mu guards the counts

	conn     *conn
	stream   cluster.Stream
	core     *frontend.Publisher
	unwatch  func() bool
	pack     *pack // nil between reads
	entries  int   // bounds the next record
	lastRead int64 // milliseconds, by clock.Steady

	// The stream confirms as a duplicate each id up to the highest of a reference, so nothing of a
	// named publisher may be stored after a refusal. chain, which is nil without a reference, ensures
	// that for the records in flight, and stopped for further entries.
	chain   *queue.Chain
	stopped atomic.Bool

	// unanswered has the publishing ids of each record in flight, oldest first. conn.mu guards it
	// and answered.
	unanswered [][]idRun
	answered   chan struct{} // closed when unanswered is empty; nil until the publisher ends
}

// idRun is n consecutive publishing ids.
type idRun struct{ first, n uint64 }

// pack gathers the entries of the next record.
type pack struct {
	engine.Packer
	ids  []idRun
	size int // see packLen
}

var packs = sync.Pool{New: func() any { return new(pack) }}

func (c *conn) declarePublisher(id uint8, reference, stream string) error {
	s, err := c.Cluster.OpenStream(stream, auth.Write)
	if err = cmp.Or(err, checkName("reference", reference)); err != nil {
		return err
	}
	if c.publishers[id] != nil {
		return invalid("publisher id %d is in use", id)
	}
	for _, p := range c.publishers {
		if reference != "" && p.Reference == reference && p.stream.ID() == s.ID() {
			return invalid("the connection has a publisher with the reference '%s' for stream '%s'", reference, stream)
		}
	}
	if err := c.Cluster.CheckShare("publisher"); err != nil {
		return err
	}
	if reference != "" {
		// The name outlasts the publisher, in the memory of the leader. A missing leader is no refusal.
		_, err := s.Call(engine.Request{Op: engine.OpStats, Name: reference})
		if _, refused := errors.AsType[engine.Refusal](err); refused {
			return invalid("%v", err)
		}
	}
	if err := c.openChannel(); err != nil {
		return err
	}
	p := &publisher{StreamPublisher: frontend.StreamPublisher{ID: id, Stream: s.Def.Name, Reference: reference}, conn: c, stream: s}
	if reference != "" {
		p.chain = new(queue.Chain)
	}
	p.core = c.channel.NewPublisher(p)
	p.core.SelectConfirm()
	c.Cluster.Charge(cost.Link)
	p.unwatch = s.AfterDrop(func() {
		c.later(func() {
			if c.publishers[id] == p {
				c.dropStream(p.Stream)
			}
		})
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.publishers[id] = p
	return nil
}

func (c *conn) deletePublisher(id uint8) error {
	p := c.publishers[id]
	if p == nil {
		return ws.NoPublisher
	}
	p.awaitAnswers(time.Now().Add(lingerTime))
	p.close()
	return nil
}

// stop ends a named publisher after a refusal. The client gets the confirms that are due and a
// metadata update, upon which it declares the publisher again and repeats in order what has no
// answer. Any goroutine may call it.
func (p *publisher) stop() {
	if p.stopped.Swap(true) {
		return
	}
	p.conn.later(func() {
		if p.conn.publishers[p.ID] == p {
			p.awaitAnswers(time.Now().Add(lingerTime))
			p.conn.dropStream(p.Stream)
		}
	})
}

// awaitAnswers lets the records in flight be confirmed, so that the client need not repeat them.
func (p *publisher) awaitAnswers(deadline time.Time) {
	answered := make(chan struct{})
	p.conn.mu.Lock()
	inFlight := len(p.unanswered) > 0
	p.answered = answered
	p.conn.mu.Unlock()
	if inFlight {
		tasks.SleepUnless(answered, time.Until(deadline)) // close waits for the rest of that Confirm
	}
}

// close frees the id. Records in flight are still stored, but get no confirm, which a new publisher
// of this id would take for its own.
func (p *publisher) close() {
	p.unwatch()
	p.core.Close()
	p.conn.Cluster.Charge(-cost.Link)
	p.conn.mu.Lock()
	defer p.conn.mu.Unlock()
	delete(p.conn.publishers, p.ID)
}

// publish adds the entries of a frame to their publisher's pack, or refuses them one by one.
func (c *conn) publish(f *ws.Frame) error {
	id := f.Uint8()
	f.Uint32() // the number of entries; RabbitMQ goes by the size of the frame too
	p := c.publishers[id]
	var refusal error = ws.NoPublisher
	if p != nil {
		if p.stopped.Load() {
			return nil
		}
		refusal = p.begin()
		c.keepOrder(p)
	}
	for len(f.Rest) > 0 {
		e := engine.Entry{ID: f.Uint64()}
		if f.Version == 2 {
			e.Filter = f.ShortBytes()
		}
		if e.Wire = f.Entry(); f.Err != nil {
			break
		}
		if e.SubBatch() && c.Interrupted() { // a frame can hold seconds of decompression
			return frontend.ErrEnding
		}
		err := refusal
		if err == nil {
			err = p.add(&e)
		}
		if err != nil {
			if errors.Is(err, frontend.ErrEnding) {
				return err
			}
			if c.refuse(id, &e, err); p != nil && p.chain != nil {
				p.stop()
				break
			}
		}
	}
	return nil
}

// keepOrder pushes what other publishers have gathered for the stream of p, which precedes its entries.
func (c *conn) keepOrder(p *publisher) {
	for _, other := range c.packing {
		if other != p && other.Stream == p.Stream {
			other.push()
		}
	}
}

func (c *conn) refuse(id uint8, e *engine.Entry, cause error) {
	if p := c.publishers[id]; p != nil {
		c.mu.Lock()
		p.Published += uint64(e.Messages())
		p.Refused += uint64(e.Messages())
		c.mu.Unlock()
		c.warn("message refused", cause)
	}
	c.send(ws.PublishError, id, uint32(1), e.ID, codeOf(cause))
}

// begin checks the permission and takes a pack, once for each read.
func (p *publisher) begin() error {
	if p.pack != nil {
		return nil
	}
	c := p.conn
	if err := c.Cluster.CheckStream(p.Stream, auth.Write); err != nil {
		return err
	}
	now := time.Duration(clock.Steady(time.Now())).Milliseconds()
	if p.lastRead == 0 || now-p.lastRead > burstPause {
		p.entries = firstEntries
	}
	p.lastRead = now
	p.core.LoadQuotas()
	p.pack = packs.Get().(*pack)
	p.pack.Reference = p.Reference
	c.packing, c.published = append(c.packing, p), true
	return nil
}

// add checks an entry and copies it into the pack.
func (p *publisher) add(e *engine.Entry) (err error) {
	const sizeLen = 4 // precedes each message
	messages, size := 1, len(e.Wire)
	largest := size - sizeLen
	if e.SubBatch() {
		b := ws.Entry(e.Wire).SubBatch()
		messages, size = b.Count, b.Size
		if largest, err = p.checkSubBatch(b); errors.Is(err, frontend.ErrEnding) {
			return err
		} else if err != nil {
			return invalid("sub-batch for stream '%s': %v", p.Stream, err)
		}
	} else if err := p.conn.checkUserID(e.Wire[sizeLen:]); err != nil {
		return err
	}
	if limit := p.conn.Options().MaxMessageSize; int64(largest) > limit {
		return invalid("message size %d is larger than configured max size %d", largest, limit)
	}
	k, weight := p.pack, max(size, len(e.Wire))+len(e.Filter)
	if k.Entries == p.entries {
		p.entries = min(2*p.entries, engine.MaxEntries)
		p.push()
	} else if k.size+weight > packLen || p.core.SliceFull() {
		p.push()
	}
	k.Add(*e)
	k.size += weight
	if last := len(k.ids) - 1; last >= 0 && k.ids[last].first+k.ids[last].n == e.ID {
		k.ids[last].n++
	} else {
		k.ids = append(k.ids, idRun{e.ID, 1})
	}
	p.core.CountPacked(messages, size-messages*sizeLen)
	return nil
}

func (c *conn) checkUserID(message []byte) error {
	if !c.protocol.opts.CheckUserID {
		return nil
	}
	return wire10.CheckUserID(message, c.Cluster.CheckUserID)
}

// checkSubBatch verifies that b holds what it claims, and returns the size of its largest message.
// A stored sub-batch that does not would stop every reader of the stream. It checks the user-ids too.
func (p *publisher) checkSubBatch(b ws.SubBatch) (largest int, err error) {
	if b.Count == 0 {
		return 0, errors.New("it has no message")
	}
	if c := p.conn; convert.Compression(b.Compression) != convert.Uncompressed && b.Size > budget.Allowance {
		n := 2 * int64(min(b.Size, convert.MaxSubBatchLen)) // the output and the decoder's window
		if err := c.Reserve(budget.Unpacking, n, c.Waiting); err != nil {
			return 0, err
		}
		defer c.Account.Release(budget.Unpacking, n)
		c.Account.Arrived(int(n))
	}
	var forged error
	err = convert.WalkSubBatch(convert.Compression(b.Compression), b.Data, b.Count, b.Size, func(m []byte) {
		if largest = max(largest, len(m)); forged == nil {
			forged = p.conn.checkUserID(m)
		}
	})
	return largest, cmp.Or(err, forged)
}

// push passes the entries of the pack to the stream, as one record.
func (p *publisher) push() {
	k := p.pack
	if k.Entries == 0 {
		return
	}
	p.conn.mu.Lock()
	p.unanswered = append(p.unanswered, k.ids)
	p.Published += uint64(k.Messages)
	p.conn.mu.Unlock()
	p.core.PublishPacked(p.stream.Queue, k.Record(), p.chain)
	k.Reset()
	k.ids, k.size = nil, 0
}

// pushPacks pushes and releases all packs.
func (c *conn) pushPacks() {
	for _, p := range c.packing {
		p.push()
		packs.Put(p.pack)
		p.pack = nil
	}
	clear(c.packing)
	c.packing = c.packing[:0]
}

// Confirm implements frontend.Confirmer. It answers the oldest record.
func (p *publisher) Confirm(first, last uint64, refused []uint64, _ bool) {
	c := p.conn
	// A deleted queue confirms what it drops, as AMQP 0-9-1 asks.
	stored := len(refused) == 0 && c.Cluster.Exists(p.stream.ID())
	c.mu.Lock()
	ids := p.unanswered[0]
	p.unanswered[0], p.unanswered = nil, p.unanswered[1:]
	if len(p.unanswered) == 0 && p.answered != nil {
		close(p.answered)
	}
	if stored {
		p.Confirmed += last - first + 1
	} else {
		p.Refused += last - first + 1
	}
	c.mu.Unlock()
	if len(refused) > 0 && p.chain != nil {
		p.stop() // after an error, a client would leave these ids out when it starts over
		return
	}

	if !stored {
		c.CountCode(uint16(ws.StreamUnavailable), last-first+1)
	}
	const headLen, idLen = 13, 10 // at most
	limit := min(maxAnswers, max(1, (int(c.FrameMax)-headLen)/idLen))
	for len(ids) > 0 && !c.Out.Stopped() {
		c.Out.Room(headLen + idLen*min(limit, int(last-first+1)))
		c.Out.AppendOwed(func(b []byte) []byte {
			b, ids = appendAnswer(b, p.ID, ids, limit, stored)
			return b
		})
	}
}

// appendAnswer appends a frame that confirms or refuses up to limit ids, and returns the others.
func appendAnswer(b []byte, publisher uint8, ids []idRun, limit int, stored bool) ([]byte, []idRun) {
	key, at, n := ws.PublishError, len(b), 0
	if stored {
		key = ws.PublishConfirm
	}
	b = append(ws.AppendHeader(b, key, 1, 0), publisher, 0, 0, 0, 0)
	countAt := len(b) - 4
	for ; n < limit && len(ids) > 0; n++ {
		run := &ids[0]
		if b = binary.BigEndian.AppendUint64(b, run.first); !stored {
			b = binary.BigEndian.AppendUint16(b, uint16(ws.StreamUnavailable))
		}
		if run.first, run.n = run.first+1, run.n-1; run.n == 0 {
			ids = ids[1:]
		}
	}
	binary.BigEndian.PutUint32(b[countAt:], uint32(n))
	ws.SetSize(b[at:])
	return b, ids
}

// Return implements frontend.Confirmer. No message of this protocol is mandatory.
func (p *publisher) Return(uint64, block.Record) {}
