package wiremqtt

// Options are the options of a subscription (3.8.3.1). The two lowest bits are the QoS.
type Options uint8

// The options of version 5.
const (
	NoLocal           Options = 0x04
	RetainAsPublished Options = 0x08
	RetainedIfNew     Options = 0x10
	RetainedNever     Options = 0x20
)

// QoS returns the highest QoS that the subscriber accepts.
func (o Options) QoS() uint8 { return uint8(o & 3) }

// Has reports whether all given options are set.
func (o Options) Has(all Options) bool { return o&all == all }

// Subscribe is a SUBSCRIBE (3.8), or an UNSUBSCRIBE (3.10), which has no options.
type Subscribe struct {
	Type       Type
	ID         uint16
	Properties Properties
	filters    []byte
}

// Parse reads a packet of either type. It leaves ValidFilter to the caller.
func (s *Subscribe) Parse(p Packet, v Version) error {
	r := read(p, v)
	s.Type, s.ID, s.Properties = p.Type, r.id(), r.properties(p.Type)
	if s.filters = r.b; len(r.b) == 0 {
		r.fail(ProtocolError, "has no topic filter")
	}
	for len(r.b) > 0 {
		switch _, o := r.filter(); {
		case o >= 0x40, v < V5 && o > 2:
			r.fail(MalformedPacket, "sets reserved options")
		case o.QoS() == 3, o.Has(RetainedIfNew | RetainedNever):
			r.fail(ProtocolError, "has a QoS or retain handling of 3")
		}
	}
	return r.err
}

func (r *reader) filter() (filter []byte, o Options) {
	if filter = r.text(); r.typ == TypeSubscribe {
		o = Options(r.number(1))
	}
	return filter, o
}

// All yields the filters in order.
func (s *Subscribe) All(yield func(filter []byte, o Options) bool) {
	for r := (reader{b: s.filters, typ: s.Type}); len(r.b) > 0; {
		if !yield(r.filter()) {
			return
		}
	}
}

// Add adds a filter to a packet that is being built, whose Type is set.
func (s *Subscribe) Add(filter string, o Options) {
	if s.filters = appendData(s.filters, filter); s.Type == TypeSubscribe {
		s.filters = append(s.filters, byte(o))
	}
}

// Append appends the packet.
func (s *Subscribe) Append(b []byte, v Version) []byte {
	return frame(append(appendProperties(appendID(b, s.ID), v, s.Properties), s.filters...), len(b), s.Type)
}

// Suback is a SUBACK (3.9) or UNSUBACK (3.11).
type Suback struct {
	Type       Type
	ID         uint16
	Properties Properties
	Reasons    []byte // a Reason for each filter
}

// Parse reads a packet of either type.
func (s *Suback) Parse(p Packet, v Version) error {
	r := read(p, v)
	s.Type, s.ID, s.Properties, s.Reasons = p.Type, r.id(), r.properties(p.Type), nil
	if v == V5 || p.Type == TypeSuback {
		s.Reasons = r.take(len(r.b))
	}
	return r.end()
}

// Append appends the packet.
func (s Suback) Append(b []byte, v Version) []byte {
	start := len(b)
	b = appendProperties(appendID(b, s.ID), v, s.Properties)
	if v == V5 {
		b = append(b, s.Reasons...)
	} else if s.Type == TypeSuback {
		for _, r := range s.Reasons {
			b = append(b, min(r, byte(UnspecifiedError)))
		}
	}
	return frame(b, start, s.Type)
}
