package stream

import (
	"cmp"
	"hash/crc32"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	engine "github.com/brokerd/brokerd/amqp/stream"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/invariant"
)

const (
	// tagPrefix and the subscription id make the consumer tag, as in RabbitMQ.
	tagPrefix = "stream.subid-"
	// maxProperties bounds the names and values of a subscription's properties together, in bytes.
	maxProperties = 64 << 10
)

// subscription reads a stream for the client.
type subscription struct {
	frontend.StreamSubscription // conn.mu guards Activity, Credit, Delivered and Next

	conn    *conn
	stream  cluster.Stream
	tag     string
	version uint16        // of its Deliver frames
	reading queue.Reading // as subscribed
	member  *member       // nil unless it is a single active consumer
	credit  atomic.Int64  // chunks; frontend.Deliveries takes them
	// lastChunk is the id of the stream's last chunk when reading began. conn.mu guards it.
	lastChunk uint64
}

// subscribe starts a subscription without credit.
func (c *conn) subscribe(id uint8, stream string, start ws.Start, properties map[string]string) error {
	found, err := c.Cluster.OpenStream(stream, auth.Read)
	filter, tooLong := filterOf(properties)
	if err = cmp.Or(err, tooLong, checkName("consumer name", properties["name"])); err != nil {
		return err
	}
	if c.subscriptions[id] != nil {
		return ws.SubscriptionExists
	}
	if err := c.Cluster.CheckShare("subscription"); err != nil {
		return err
	}
	if err := c.openChannel(); err != nil {
		return err
	}
	s := &subscription{conn: c, stream: found, tag: tagPrefix + strconv.Itoa(int(id)), version: c.deliverVersion,
		reading: queue.Reading{From: positionOf(start), Filter: filter, Packed: true}}
	s.StreamSubscription = frontend.StreamSubscription{ID: id, Stream: found.Def.Name, StreamID: found.ID(), Leader: found.Queue,
		Properties: properties, Partition: -1}
	if properties["single-active-consumer"] == "true" {
		if err := s.join(); err != nil {
			return err
		}
	}
	c.Cluster.Charge(s.bytes())
	c.mu.Lock()
	c.subscriptions[id] = s
	c.mu.Unlock()
	if s.member == nil {
		if err = s.read(s.reading.From); err != nil {
			s.close()
		}
	}
	return err
}

// bytes is what s counts for in the share of its vhost, beside its consumer.
func (s *subscription) bytes() int {
	n := cost.Link
	if s.member != nil {
		n += cost.StreamReader
	}
	for name, value := range s.Properties {
		n += cost.Value + len(name) + len(value)
	}
	return n
}

// filterOf returns the filter that the properties ask for, and checks their size.
func filterOf(properties map[string]string) (queue.Filter, error) {
	f, size := queue.Filter{Unfiltered: properties["match-unfiltered"] == "true"}, 0
	for name, value := range properties {
		if size += len(name) + len(value); strings.HasPrefix(name, "filter.") {
			f.Values = append(f.Values, value)
		}
	}
	if size > maxProperties {
		return f, invalid("subscription properties of %d bytes are longer than %d", size, maxProperties)
	}
	return f, nil
}

func positionOf(s ws.Start) queue.Position {
	switch s.Kind {
	case ws.FromFirst:
		return queue.Position{Kind: queue.AtFirst}
	case ws.FromLast:
		return queue.Position{Kind: queue.AtLast}
	case ws.FromOffset:
		return queue.Position{Kind: queue.AtOffset, Offset: uint64(max(0, s.Value))}
	case ws.FromTime:
		return queue.Position{Kind: queue.AtTime, Time: s.Value}
	}
	return queue.Position{Kind: queue.AtNext}
}

// read starts the deliveries.
func (s *subscription) read(from queue.Position) error {
	c := s.conn
	a, err := s.stream.Call(engine.Request{Op: engine.OpResolve, From: from})
	if err != nil {
		return err
	}
	if from.Kind == queue.AtOffset { // in this protocol, an offset beyond the end means the end
		a.Offset = min(a.Offset, a.Stats.Next)
	}
	c.mu.Lock()
	s.Next, s.lastChunk = a.Offset, a.Stats.Last
	c.mu.Unlock()
	err = c.channel.Deliveries.Consume(s.Stream, frontend.Subscription{Tag: s.tag, NoAck: true, Silent: true, Patient: true,
		Reading: s.reading.At(a.Offset), Chunks: &s.credit})
	if codeOf(err) == ws.NoStream && c.Cluster.Exists(s.StreamID) {
		return ws.StreamUnavailable // AMQP has one code for both, but clients give up on a missing stream
	}
	return err
}

func (c *conn) unsubscribe(id uint8) error {
	s := c.subscriptions[id]
	if s == nil {
		return ws.NoSubscription
	}
	s.close()
	return nil
}

// close returns after the last delivery, and after the leader has the offsets that were stored so
// far: the next consumer of this name will ask for them.
func (s *subscription) close() {
	c := s.conn
	c.channel.Deliveries.Cancel(s.tag)
	c.offsets.wait()
	if s.member != nil {
		s.member.leave()
	}
	c.Cluster.Charge(-s.bytes())
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.subscriptions, s.ID)
}

// later is conn.later, but skips f if the subscription has ended by then.
func (s *subscription) later(f func()) {
	s.conn.later(func() {
		if s.conn.subscriptions[s.ID] == s {
			f()
		}
	})
}

func (s *subscription) drop() { s.conn.dropStream(s.Stream) }

func (c *conn) credit(f *ws.Frame) {
	id, chunks := f.Uint8(), f.Uint16()
	if s := c.subscriptions[id]; s != nil {
		s.grant(chunks)
	} else {
		c.send(ws.Credit|ws.Response, ws.NoSubscription, id)
	}
}

// grant adds credit. The stream waits for a wake-up only if it has found none.
func (s *subscription) grant(chunks uint16) {
	if n := int64(chunks); s.credit.Add(n) <= n {
		s.conn.channel.Deliveries.Wake(s.tag)
	}
}

// subscriptionOf returns the subscription of an attached consumer. mu is held.
func (c *conn) subscriptionOf(k *frontend.Consumer) *subscription {
	id, _ := strconv.Atoi(k.Tag[len(tagPrefix):])
	return c.subscriptions[uint8(id)]
}

// Started implements frontend.Sender. All consumers are silent.
func (c *conn) Started(*frontend.Consumer) {}

// Cancelled implements frontend.Sender.
func (c *conn) Cancelled(k *frontend.Consumer) {
	c.mu.Lock()
	s := c.subscriptionOf(k)
	c.mu.Unlock()
	s.later(s.drop)
}

// Send implements frontend.Sender. A piece becomes one chunk.
func (c *conn) Send(k *frontend.Consumer, _ uint64, p *queue.Piece) {
	var r block.Record
	_, err := block.Parse(p.Records, p.Tail, &r)
	packed, stored := engine.ParsePacked(&r)
	if !stored {
		scratch := conversions.Get().(*[]byte)
		defer conversions.Put(scratch)
		*scratch, err = appendConverted((*scratch)[:0], p, c.LikeRabbitMQ())
		packed = engine.Packed{Entries: p.Count, Messages: p.Count, CRC: crc32.ChecksumIEEE(*scratch), Body: *scratch}
	}
	if err != nil {
		invariant.Broken("deliveries are not sent", err) // the stream has checked them
		c.Fail(err)
		return
	}
	chunk := ws.Chunk{Entries: uint16(packed.Entries), Messages: uint32(packed.Messages), Time: r.Arrived, First: p.First,
		CRC: packed.CRC, Size: len(packed.Body), Trailer: ws.TrailerLen(packed.Reference)}
	c.mu.Lock()
	s := c.subscriptionOf(k)
	s.Delivered += uint64(packed.Messages)
	s.Next = p.First + uint64(packed.Messages)
	chunk.Committed = max(s.lastChunk, p.First)
	c.mu.Unlock()

	c.Out.Commit(ws.AppendDeliver(c.Out.Room(ws.DeliverHeadLen), s.version, s.ID, &chunk))
	if stored && len(packed.Body) >= transport.ShareBody {
		c.Out.Share(packed.Body, p.Buffer)
		return
	}
	for rest := packed.Body; len(rest) > 0; {
		b := c.Out.Room(1)
		n := min(len(rest), cap(b)-len(b))
		c.Out.Commit(append(b, rest[:n]...))
		rest = rest[n:]
	}
	p.Buffer.Done()
}

var conversions = sync.Pool{New: func() any { return new([]byte) }}

// appendConverted appends the ordinary records of p as entries.
func appendConverted(b []byte, p *queue.Piece, likeRabbitMQ bool) ([]byte, error) {
	var r block.Record
	records := p.Records
	for range p.Count {
		n, err := block.Parse(records, p.Tail, &r)
		if err != nil {
			return b, err
		}
		at := len(b)
		b = ws.AppendMessage(b, nil)
		if likeRabbitMQ {
			b = convert.AppendRabbitEntry(b, &r)
		} else {
			b = convert.AppendAMQP10(b, &r)
		}
		ws.SetSize(b[at:]) // an entry begins with its size, as a frame does
		records = records[min(n, len(records)):]
	}
	return b, nil
}
