package amqp091

import (
	"fmt"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
)

// expectation is the kind of frame that a channel is waiting for.
type expectation uint8

const (
	expectMethod expectation = iota
	expectHeader
	expectBody
)

// content is the state of a method with content whose frames are arriving.
type content struct {
	expect    expectation
	method    wire.MethodKey
	discard   bool        // the body is read and dropped
	failure   *wire.Error // the reason to discard; raised after the body, as clients expect
	remaining uint64      // bytes of the body to come
	overrun   bool        // the body is longer than announced
}

// beginContent starts the content of a method. A failure is raised once the content is consumed.
func (ch *channel) beginContent(key wire.MethodKey, failure *wire.Error) {
	ch.content = content{expect: expectHeader, method: key, discard: failure != nil, failure: failure}
}

// header handles a content header frame.
func (ch *channel) header(payload []byte) error {
	class, weight, size, properties, err := wire.ParseContentHeader(payload)
	if err != nil {
		return err
	}
	k := &ch.content
	switch {
	case k.expect != expectHeader:
		return ch.misplaced()
	case weight != 0:
		return ch.misplaced()
	case class != k.method.Class():
		return wire.Errorf(wire.UnexpectedFrame, "expected content header for class %d, got one for class %d instead",
			k.method.Class(), class).WithMethod(k.method)
	}
	if !k.discard {
		if err := ch.pub.Properties(size, properties); err != nil {
			tooLarge, ok := softError(err)
			if !ok {
				return err
			}
			k.discard, k.failure = true, tooLarge.WithMethod(k.method)
		}
	}
	k.remaining = size
	if size == 0 {
		return ch.endContent()
	}
	k.expect = expectBody
	return nil
}

// body handles a body frame.
func (ch *channel) body(b []byte) error {
	k := &ch.content
	if k.expect != expectBody {
		return ch.misplaced()
	}
	if uint64(len(b)) > k.remaining || k.overrun {
		// RabbitMQ keeps waiting for the end of a body that is longer than announced. The message
		// is never published.
		k.overrun = true
		return nil
	}
	if !k.discard {
		ch.pub.Body(b)
	}
	return ch.arrived(uint64(len(b)))
}

// arrived notes that n more bytes of the body are here.
func (ch *channel) arrived(n uint64) error {
	k := &ch.content
	k.remaining -= n
	if k.remaining > 0 {
		return nil
	}
	return ch.endContent()
}

// endContent is called when all of the body is here.
func (ch *channel) endContent() error {
	failure, discard := ch.content.failure, ch.content.discard
	ch.content = content{}
	if failure != nil {
		return failure
	}
	if discard {
		return nil
	}
	return named(ch.pub.Finish(), wire.KeyBasicPublish)
}

// misplaced is the error for a frame that does not follow the one before it.
func (ch *channel) misplaced() *wire.Error {
	k := &ch.content
	switch k.expect {
	case expectHeader:
		return wire.Errorf(wire.UnexpectedFrame, "expected content header for class %d, got non content header frame instead",
			k.method.Class()).WithMethod(k.method)
	case expectBody:
		return wire.Errorf(wire.UnexpectedFrame, "expected content body, got non content body frame instead").WithMethod(k.method)
	}
	return wire.Errorf(wire.UnexpectedFrame, "expected method frame, got non method frame instead")
}

// directRead is the number of missing bytes from which a body frame is read straight into the body.
const directRead = 16 << 10

// directFrame is a body frame that is being read straight into the message body.
type directFrame struct {
	ch      *channel // nil if there is no such frame
	pub     *frontend.Publisher
	frame   []byte // its payload and end octet, inside the body; Conn.Direct is the unread part
	missing int    // the length of that part when the connection has ended
}

// startDirect makes the incomplete frame at the start of b a directFrame and copies the part that
// has arrived. It returns false if the frame does not qualify.
func (c *conn) startDirect(b []byte) bool {
	if len(b) < wire.FrameHeaderLen {
		return false
	}
	typ, id, size := wire.ParseFrameHeader(b)
	b = b[wire.FrameHeaderLen:]
	if typ != wire.FrameBody || int(size)-len(b) < directRead {
		return false
	}
	ch := c.channels[id]
	if ch == nil || ch.busy.Load() || ch.state != channelOpen || !ch.content.wants(uint64(size)) {
		return false
	}
	frame := ch.pub.BodyRoom(int(size))
	c.direct = directFrame{ch: ch, pub: ch.pub, frame: frame}
	c.Direct = frame[copy(frame, b):]
	return true
}

// wants reports whether the payload of a body frame with the given size is a part of the message,
// rather than dropped.
func (k *content) wants(size uint64) bool {
	return k.expect == expectBody && !k.discard && !k.overrun && size <= k.remaining
}

// endDirect handles the directFrame once it is complete.
func (c *conn) endDirect() error {
	f := c.direct
	c.direct, c.Direct = directFrame{}, nil
	end := len(f.frame) - 1
	if f.frame[end] != wire.FrameEnd {
		return wire.MalformedFrame(wire.FrameBody, f.frame[:end], fmt.Sprintf("{invalid_frame_end_marker,%d}", f.frame[end]))
	}
	ch := f.ch
	if ch.busy.Load() || ch.state != channelOpen || ch.pub != f.pub {
		return nil // the channel has failed meanwhile and drops its frames
	}
	f.pub.BodyFilled(end)
	c.touch(ch)
	c.In.Sparse = true
	return c.handled(ch, nil, ch.arrived(uint64(end)))
}
