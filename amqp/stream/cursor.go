package stream

import (
	"bytes"
	"encoding/binary"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

const (
	// FilterHeader is the 0-9-1 header that holds a message's filter value.
	FilterHeader = "x-stream-filter-value"
	// MaxFilterValues bounds the values of a filter.
	MaxFilterValues = 10_000
	// apartLen is the size from which a packed body is passed as a Tail, which saves a copy.
	apartLen = 1 << 10
)

// cursor turns blocks into the pieces that one reader wants. Its methods return false as soon as
// emit has not taken a whole piece.
type cursor struct {
	s *Stream
	// next is the lowest offset that was neither emitted nor passed over.
	next       uint64
	packed     bool
	fillers    bool            // it emits those of gaps
	enveloped  bool            // see queue.Reading
	values     map[string]bool // nil without a filter
	unfiltered bool
	// emit takes the first records of a piece, and returns their number. It must Hold the piece's
	// Buffer to keep its Tail.
	emit func(queue.Piece) int

	properties []byte    // scratch for expand
	selector   *selector // nil without a filter expression
}

func (s *Stream) newCursor(from uint64, f queue.Filter, packed bool, emit func(queue.Piece) int) (cursor, error) {
	selector, err := newSelector(f.Expression)
	c := cursor{s: s, next: from, packed: packed && selector == nil, selector: selector, unfiltered: f.Unfiltered, emit: emit}
	if len(f.Values) > 0 {
		c.values = make(map[string]bool, len(f.Values))
		for _, v := range f.Values {
			c.values[v] = true
		}
	}
	return c, err
}

// selects reports whether the filter selects a value, which is nil for none. As in RabbitMQ, an
// empty value counts as unfiltered.
func (c *cursor) selects(value []byte) bool {
	return c.values == nil || len(value) == 0 && c.unfiltered || value != nil && c.values[string(value)]
}

// filterValue returns the filter value of the ordinary record at the start of b, or nil.
func filterValue(b, tail []byte) (value []byte) {
	var r block.Record
	var view wire.PropertyView
	if _, err := block.Parse(b, tail, &r); err != nil || wire.ScanProperties(r.Properties, &view) != nil {
		return nil
	}
	_ = wire.WalkTable(view.Headers, func(name []byte, v wire.RawValue) bool { // checked at the publish
		if string(name) == FilterHeader && v.Kind == wire.KindString {
			value = v.Data
		}
		return value == nil
	})
	return value
}

// scan emits the messages of e from next on, and releases e's buffer.
func (c *cursor) scan(e *extent) bool {
	defer e.buffer.Done()
	for i := range e.blocks {
		b := &e.blocks[i]
		end := b.First + uint64(b.Count)
		if c.next < end && b.Time >= c.s.horizon() && !c.scanBlock(e, b) {
			return false
		}
		c.next = max(c.next, end)
	}
	return true
}

func (c *cursor) scanBlock(e *extent, b *block.StreamBlock) bool {
	var run queue.Piece // ordinary records that are not emitted yet
	for rest, offset := b.Records, b.First; len(rest) > 0; {
		n := block.RecordLen(rest)
		span, packed, _ := measure(rest)
		wanted := offset+span > c.next && (packed || c.values == nil || c.selects(filterValue(rest, e.tail))) &&
			(packed || c.selector == nil || c.selector.selectsRecord(rest, e.tail))
		if run.Count > 0 && (packed || !wanted) {
			if !c.passStored(e, run) {
				return false
			}
			run = queue.Piece{}
		}
		switch {
		case !wanted:
		case packed:
			if !c.scanPacked(e, queue.Piece{Records: rest, First: offset, Count: 1, Bytes: n}) {
				return false
			}
		case run.Count == 0:
			run = queue.Piece{Records: rest, First: offset, Count: 1, Bytes: n}
		default:
			run.Count++
			run.Bytes += n
		}
		rest, offset = rest[min(n, len(rest)):], offset+span
	}
	return run.Count == 0 || c.passStored(e, run)
}

// passStored emits records that lie in e.
func (c *cursor) passStored(e *extent, p queue.Piece) bool {
	switch body := block.BodyLenOf(p.Records); {
	case e.tail != nil:
		p.Tail, p.Buffer = e.tail, e.buffer
	case p.Count == 1 && (body >= block.LargeBody || c.packed && c.values == nil && body >= apartLen && e.buffer != nil):
		head := p.Bytes - body
		p.Records, p.Tail, p.Buffer = bytes.Clone(p.Records[:head]), p.Records[head:p.Bytes:p.Bytes], e.buffer
	case e.buffer != nil || c.values != nil || c.selector != nil:
		// A receiver keeps Records without a reference, and counts only the bytes that it got.
		p.Records = bytes.Clone(p.Records[:p.Bytes])
	default:
		p.Records = p.Records[:p.Bytes:p.Bytes]
	}
	return c.pass(p)
}

func (c *cursor) pass(p queue.Piece) bool {
	if n := c.emit(p); n < p.Count {
		c.next = p.First + uint64(n)
		return false
	}
	c.next = End(&p)
	return true
}

// scanPacked emits the packed record of a piece.
func (c *cursor) scanPacked(e *extent, piece queue.Piece) bool {
	var r block.Record
	if _, err := block.Parse(piece.Records, e.tail, &r); err != nil {
		c.s.logError("a stored message is malformed", err)
		return true
	}
	p, _ := ParsePacked(&r)
	switch {
	case p.Entries == 0 && c.fillers:
		first := max(piece.First, c.next)
		return c.passAll([]queue.Piece{{Records: filler(End(&piece)-first, r.Arrived), First: first, Count: 1}})
	case p.Entries == 0:
		return true
	case !c.packed:
		return c.expand(r.Arrived, &p, piece.First)
	case !c.selectsAny(&p):
		return true
	case piece.First < c.next:
		return c.repack(r, &p, piece.First)
	}
	return c.passStored(e, piece)
}

func (c *cursor) selectsAny(p *Packed) bool {
	for e := range p.All() {
		if c.selects(e.Filter) {
			return true
		}
	}
	return false
}

// eachMessage visits the messages from next on of an entry that starts at offset.
func (c *cursor) eachMessage(e Entry, offset uint64, visit func(offset uint64, message []byte)) {
	end := offset + uint64(e.Messages())
	if end <= c.next {
		return
	}
	if !e.SubBatch() {
		visit(offset, e.Wire[messageHeadLen:])
		return
	}
	one := func(message []byte) {
		if offset++; offset > c.next {
			visit(offset-1, message)
		}
	}
	size := int(binary.BigEndian.Uint32(e.Wire[3:]))
	if err := convert.WalkSubBatch(convert.Compression(e.Wire[0]>>4&7), e.Wire[subBatchHeadLen:], e.Messages(), size, one); err != nil {
		c.s.logError("a stored sub-batch is malformed, and is delivered as one message", err)
		one(e.Wire)
	}
}

// passAll emits the pieces.
func (c *cursor) passAll(pieces []queue.Piece) bool {
	for _, p := range pieces {
		if p.Bytes = len(p.Records); !c.pass(p) {
			return false
		}
	}
	return true
}

// expand emits the selected messages of p, which starts at offset, as ordinary records. It holds
// the messages of at most one sub-batch and one more piece in memory.
func (c *cursor) expand(arrived int64, p *Packed, offset uint64) bool {
	var pieces []queue.Piece
	key, room := []byte(c.s.opts.Name), 0
	if c.values == nil && c.selector == nil {
		room = min(len(p.Body)+p.Messages*(block.PrefixLen+len(key)), block.TargetLen)
	}
	add := func(offset uint64, message []byte) {
		if c.selector != nil && !c.selector.selects(message) {
			return
		}
		r := block.Record{Arrived: arrived, RoutingKey: key}
		if !c.enveloped || !c.wrap(message, &r) {
			c.properties = convert.FromAMQP10(c.properties[:0], message, &r)
		}
		if convert.IsSplit(r.Body) {
			c.joinData(message, &r)
		}
		n := len(pieces) - 1
		if n < 0 || pieces[n].First+uint64(pieces[n].Count) != offset || len(pieces[n].Records)+r.Len() > block.TargetLen {
			pieces, n = append(pieces, queue.Piece{First: offset, Records: make([]byte, 0, max(room, r.Len()))}), n+1
		}
		pieces[n].Records = block.AppendRecord(pieces[n].Records, &r)
		pieces[n].Count++
	}
	for e := range p.All() {
		if c.selects(e.Filter) {
			c.eachMessage(e, offset, add)
		}
		offset += uint64(e.Messages())
		if n := len(pieces) - 1; n > 0 {
			if !c.passAll(pieces[:n]) {
				return false
			}
			pieces = append(pieces[:0], pieces[n])
		}
	}
	return c.passAll(pieces)
}

// wrap converts a message so that its bytes can be restored. It returns false for one that is not
// valid on a link of AMQP 1.0.
func (c *cursor) wrap(message []byte, r *block.Record) bool {
	var m wire10.Message
	if wire10.ParseMessage(message, &m) != nil || m.Body == nil || m.Unordered {
		return false
	}
	c.properties = convert.Wrap(c.properties[:0], message, &m, r)
	return true
}

// joinData applies convert.JoinData to a copy of a message, which other readers share.
func (c *cursor) joinData(message []byte, r *block.Record) {
	if joins := c.s.opts.JoinsData; joins == nil || !joins() {
		return
	}
	convert.JoinData(bytes.Clone(message), r)
	if !c.enveloped {
		r.Envelope = nil
	}
}

// repack emits the messages from next on of p, which starts below that at offset, as packed records.
func (c *cursor) repack(r block.Record, p *Packed, offset uint64) bool {
	var pieces []queue.Piece
	var k Packer
	first := c.next
	seal := func() {
		if k.Entries > 0 {
			pieces = append(pieces, queue.Piece{Records: k.encode(r), First: first, Count: 1})
			first += uint64(k.Messages)
			k.Reset()
		}
	}
	add := func(e Entry) {
		if k.Entries == MaxEntries || len(k.Body)+len(e.Wire) > max(len(p.Body), block.TargetLen) {
			seal()
		}
		k.Add(e)
	}
	for e := range p.All() {
		if offset >= c.next {
			add(e)
		} else {
			c.eachMessage(e, offset, func(_ uint64, m []byte) {
				add(Entry{Wire: append(binary.BigEndian.AppendUint32(nil, uint32(len(m))), m...), Filter: e.Filter})
			})
		}
		offset += uint64(e.Messages())
	}
	seal()
	return c.passAll(pieces)
}
