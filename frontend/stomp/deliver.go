package stomp

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wirestomp"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
	"github.com/brokerd/brokerd/internal/invariant"
)

// frameEnd follows each body. The line feed is optional, but clients that read by lines need it.
const frameEnd = "\x00\n"

// endHead completes the headers of the frame at b[start:]. The body and frameEnd must follow. On a
// WebSocket the frame becomes a message of its own, because many clients split no messages.
func (c *conn) endHead(b []byte, start int, body []byte) []byte {
	if len(body) > 0 {
		b = wirestomp.AppendNumber(b, "content-length", uint64(len(body)))
	}
	if b = append(b, '\n'); c.Web == nil {
		return b
	}
	var header [transport.MaxMessageHeader]byte
	text := !c.opts.Binary && utf8.Valid(b[start:]) && utf8.Valid(body)
	return slices.Insert(b, start, transport.AppendMessageHeader(header[:0], len(b)-start+len(body)+len(frameEnd), text)...)
}

// sendFrame sends a frame whose command and header lines are head.
func (c *conn) sendFrame(head, body []byte) {
	c.Out.Lock()
	c.Out.AppendOwed(func(b []byte) []byte {
		return append(append(c.endHead(append(b, head...), len(b), body), body...), frameEnd...)
	})
	c.Out.UnlockAndWrite()
}

// Send implements frontend.Sender.
func (c *conn) Send(to *frontend.Consumer, firstTag uint64, p *queue.Piece) {
	var r block.Record
	records, buffer := p.Records, p.Buffer
	likeRabbitMQ := c.LikeRabbitMQ()
	for i := range uint64(p.Count) {
		n, err := block.Parse(records, p.Tail, &r)
		if err != nil {
			invariant.Broken("deliveries are not sent", err) // the queue has checked them
			break
		}
		records = records[min(n, len(records)):]
		if likeRabbitMQ && to.Stream != nil {
			convert.ReplyFieldsOfStream(&r)
		}
		b := c.Out.Room(min(transport.ChunkSize, 1024+len(r.Properties)+min(len(r.Body), transport.ShareBody)))
		start, own := len(b), ""
		b = c.appendDelivery(b, to, firstTag+i, &r, p.Redelivered)
		if p.Failures > 0 {
			own = "x-delivery-count"
			b = wirestomp.AppendNumber(b, own, uint64(p.Failures))
		} else if to.Stream != nil {
			own = "x-stream-offset"
			b = wirestomp.AppendNumber(b, own, p.First+i)
		}
		b = wirestomp.AppendHeaders(b, c.frame.Version, r.Properties, own)
		if likeRabbitMQ && convert.ShownAsTransient(r.Properties, to.Stream != nil) {
			b = append(b, "persistent:1\n"...)
		}
		b = c.endHead(b, start, r.Body)
		if len(r.Body) < transport.ShareBody {
			b = append(b, r.Body...)
		} else {
			c.Out.Commit(b)
			c.Out.Share(r.Body, buffer) // a piece with a buffer has one record
			buffer = nil
		}
		c.Out.Commit(append(b, frameEnd...))
	}
	buffer.Done()
}

// appendDelivery begins a MESSAGE frame with the headers that the broker adds.
func (c *conn) appendDelivery(b []byte, to *frontend.Consumer, tag uint64, r *block.Record, again bool) []byte {
	v := c.frame.Version
	b = append(b, "MESSAGE\n"...)
	if id, ok := strings.CutPrefix(to.Tag, tagOfID); ok {
		b = wirestomp.AppendHeader(b, v, "subscription", id)
	}
	b = append(c.appendDestination(b, r.Exchange, r.RoutingKey), "message-id:"...)
	start := len(b)
	b = append(append(append(wirestomp.AppendEscaped(b, v, to.Tag), separator...), c.session...), separator...)
	b = strconv.AppendUint(b, tag, 10)
	id := b[start:]
	if b = strconv.AppendBool(append(b, "\nredelivered:"...), again); v == wirestomp.V12 && !to.NoAck {
		b = append(append(b, "\nack:"...), id...)
	}
	return append(b, '\n')
}
