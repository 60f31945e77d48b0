package wiremqtt

import "encoding/binary"

// Message is an application message.
type Message struct {
	Topic      []byte
	Properties Properties
	Payload    []byte
	QoS        uint8
	Retain     bool
}

// Publish is a PUBLISH packet (3.3). In version 5 its topic may be empty, in favour of an alias.
type Publish struct {
	Message
	ID  uint16 // 0 at QoS 0
	Dup bool
}

// Parse reads a PUBLISH.
func (m *Publish) Parse(p Packet, v Version) error {
	r := reader{b: p.Body, typ: TypePublish, version: v}
	m.QoS, m.Retain, m.Dup, m.ID = p.Flags>>1&3, p.Flags&1 != 0, p.Flags&flagDup != 0, 0
	if m.QoS == 3 || m.QoS == 0 && m.Dup && v != V31 {
		r.fail(MalformedPacket, "has wrong flags")
	}
	m.Topic = r.topic(v == V5)
	if m.QoS > 0 {
		m.ID = r.id()
	}
	m.Properties = r.properties(TypePublish)
	m.Payload = r.b
	return r.err
}

func (r *reader) topic(mayBeEmpty bool) []byte {
	b := r.data()
	switch {
	case ValidTopic(b), len(b) == 0 && mayBeEmpty:
	case ValidString(b):
		r.fail(TopicInvalid, "has a topic that is empty or contains a wildcard")
	default:
		r.fail(MalformedPacket, "has a topic that is not UTF-8 or contains NUL")
	}
	return b
}

// Append appends the packet.
func (m *Publish) Append(b []byte, v Version) []byte {
	return append(m.AppendHead(b, v, nil), m.Payload...)
}

// AppendHead appends all but the payload. more are properties in addition to the message's.
func (m *Publish) AppendHead(b []byte, v Version, more Properties) []byte {
	b = append(b, byte(TypePublish)<<4|m.QoS<<1|bit(m.Retain, 1)|bit(m.Dup, flagDup))
	b = appendData(binary.AppendUvarint(b, uint64(m.length(v, len(more)))), m.Topic)
	if m.QoS > 0 {
		b = appendID(b, m.ID)
	}
	if v == V5 {
		b = binary.AppendUvarint(b, uint64(len(more)+len(m.Properties)))
		b = append(append(b, more...), m.Properties...)
	}
	return b
}

// Size returns the size of the packet with more bytes of additional properties.
func (m *Publish) Size(v Version, more int) int {
	n := m.length(v, more)
	return 1 + varintLen(n) + n
}

func (m *Publish) length(v Version, more int) int {
	n := 2 + len(m.Topic) + len(m.Payload) + int(bit(m.QoS > 0, 2))
	if more += len(m.Properties); v == V5 {
		n += varintLen(more) + more
	}
	return n
}

func bit(set bool, value byte) byte {
	if set {
		return value
	}
	return 0
}

// Ack is a PUBACK, PUBREC, PUBREL or PUBCOMP, or a DISCONNECT, which has no ID.
type Ack struct {
	Type       Type
	ID         uint16
	Reason     Reason
	Properties Properties
}

// Parse reads a packet of these types.
func (a *Ack) Parse(p Packet, v Version) error {
	r := read(p, v)
	if *a = (Ack{Type: p.Type}); p.Type != TypeDisconnect {
		a.ID = r.id()
	}
	if v == V5 && len(r.b) > 0 {
		if a.Reason = Reason(r.number(1)); len(r.b) > 0 {
			a.Properties = r.properties(p.Type)
		}
	}
	return r.end()
}

// Append appends the packet.
func (a Ack) Append(b []byte, v Version) []byte {
	start, brief := len(b), v < V5 || a.Reason == Success && len(a.Properties) == 0
	switch {
	case brief && a.Type == TypeDisconnect:
		return AppendEmpty(b, a.Type)
	case brief:
		return append(b, byte(a.Type)<<4|a.Type.flags(), 2, byte(a.ID>>8), byte(a.ID))
	case a.Type != TypeDisconnect:
		b = appendID(b, a.ID)
	}
	return frame(appendProperties(append(b, byte(a.Reason)), v, a.Properties), start, a.Type)
}
