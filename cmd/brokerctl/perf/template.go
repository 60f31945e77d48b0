package perf

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
)

// template holds the encoded frames of a message. Only the stamp changes.
type template struct {
	frames []byte
	stamp  int // where the stamp starts in frames
	room   int // its length: stampLen, timeLen or 0

	varying     []int // see vary
	hasPacketID bool  // see setPacketID
}

// newTemplate needs a frameMax of at least wire.FrameMinSize, so that one frame holds the stamp.
func newTemplate(channel uint16, exchange, routingKey string, mandatory bool, p *wire.Properties, size int, frameMax uint32) template {
	frames := wire.AppendPublish(nil, channel, exchange, routingKey, mandatory)
	frames = wire.AppendContentHeader(frames, channel, wire.ClassBasic, uint64(size), p.Append(nil))
	t, body := newBody(size)
	t.stamp = len(frames) + wire.FrameHeaderLen
	t.frames = slices.Clip(wire.AppendBody(frames, channel, body, frameMax))
	return t
}

// newBody returns a body, and a template that knows its room for the stamp.
func newBody(size int) (t template, body []byte) {
	switch {
	case size >= stampLen:
		t.room = stampLen
	case size >= timeLen:
		t.room = timeLen
	}
	body = make([]byte, size)
	for i := range body {
		body[i] = 'a' + byte(i%26)
	}
	return t, body
}

// append appends the message with its stamp to b.
func (t *template) append(b []byte, sent int64, id messageID) []byte {
	at := len(b) + t.stamp
	b = append(b, t.frames...)
	if t.room > 0 {
		putStamp(b[at:at+t.room], sent, id)
	}
	return b
}

// patch stamps in place, to avoid copying a large message. The frames are valid until the next
// call.
func (t *template) patch(sent int64, id messageID) []byte {
	if t.room > 0 {
		putStamp(t.frames[t.stamp:t.stamp+t.room], sent, id)
	}
	return t.frames
}
