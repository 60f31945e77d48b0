package wiremqtt

import "slices"

// Connect is a CONNECT packet (3.1).
type Connect struct {
	Version Version
	// Bridge is the high bit of the protocol level, by which a bridge of version 3 asks not to get
	// its own messages back, and for retain flags as they were published.
	Bridge         bool
	CleanStart     bool
	KeepAlive      uint16 // seconds
	Properties     Properties
	ClientID       []byte
	Will           Message // its Topic is nil if there is none
	User, Password []byte  // nil if absent
}

const (
	flagClean      = 0x02
	flagWill       = 0x04
	flagWillRetain = 0x20
	flagPassword   = 0x40
	flagUser       = 0x80
	flagBridge     = 0x80
)

func (v Version) name() string {
	if v == V31 {
		return "MQIsdp"
	}
	return "MQTT"
}

// Parse reads a CONNECT. Even after an error, Version is the one to answer in, or 0 if the packet
// does not belong to MQTT.
func (c *Connect) Parse(p Packet) error {
	*c = Connect{}
	r := read(p, V311)
	name, level := r.data(), byte(r.number(1))
	r.version = Version(level &^ flagBridge)
	switch {
	case string(name) != V31.name() && string(name) != V5.name():
		return Errorf(MalformedPacket, "CONNECT does not name the protocol MQTT")
	case r.version < V31 || r.version > V5 || string(name) != r.version.name():
		c.Version = V311
		return Errorf(UnsupportedVersion, "protocol level %d is not supported", level)
	}
	flags := byte(r.number(1))
	c.Version, c.Bridge, c.CleanStart = r.version, level&flagBridge != 0, flags&flagClean != 0
	c.Will.QoS, c.Will.Retain = flags>>3&3, flags&flagWillRetain != 0
	if c.Will.QoS == 3 || c.Version != V31 && (flags&1 != 0 || flags&flagWill == 0 && (c.Will.QoS > 0 || c.Will.Retain)) ||
		c.Version < V5 && flags&(flagUser|flagPassword) == flagPassword {
		r.fail(MalformedPacket, "has contradictory or reserved connect flags")
	}
	c.KeepAlive, c.Properties, c.ClientID = uint16(r.number(2)), r.properties(TypeConnect), r.text()
	if flags&flagWill != 0 {
		c.Will.Properties, c.Will.Topic, c.Will.Payload = r.properties(0), r.topic(false), r.data()
	}
	// In 3.1 the length of the packet overrides these flags.
	if flags&flagUser != 0 && (c.Version != V31 || len(r.b) > 0) {
		c.User = r.text()
	}
	if flags&flagPassword != 0 && (c.Version != V31 || len(r.b) > 0) {
		c.Password = r.data()
	}
	return r.end()
}

// Append appends the packet.
func (c *Connect) Append(b []byte) []byte {
	start := len(b)
	b = append(appendData(b, c.Version.name()), byte(c.Version)|bit(c.Bridge, flagBridge),
		bit(c.CleanStart, flagClean)|bit(c.Will.Topic != nil, flagWill)|c.Will.QoS<<3|bit(c.Will.Retain, flagWillRetain)|
			bit(c.Password != nil, flagPassword)|bit(c.User != nil, flagUser))
	b = appendData(appendProperties(appendID(b, c.KeepAlive), c.Version, c.Properties), c.ClientID)
	if c.Will.Topic != nil {
		b = appendData(appendData(appendProperties(b, c.Version, c.Will.Properties), c.Will.Topic), c.Will.Payload)
	}
	if c.User != nil {
		b = appendData(b, c.User)
	}
	if c.Password != nil {
		b = appendData(b, c.Password)
	}
	return frame(b, start, TypeConnect)
}

// Connack is a CONNACK packet (3.2). The return codes of version 3 are translated.
type Connack struct {
	SessionPresent bool
	Reason         Reason
	Properties     Properties
}

// returnCodes is indexed by the return codes of version 3.
var returnCodes = []Reason{Success, UnsupportedVersion, ClientIDNotValid, ServerUnavailable, BadCredentials, NotAuthorized}

// Parse reads a CONNACK.
func (c *Connack) Parse(p Packet, v Version) error {
	r := read(p, v)
	*c = Connack{r.number(1)&1 != 0 && v != V31, Reason(r.number(1)), r.properties(TypeConnack)}
	if v < V5 && int(c.Reason) >= len(returnCodes) {
		r.fail(MalformedPacket, "has an unknown return code")
	} else if v < V5 {
		c.Reason = returnCodes[c.Reason]
	}
	return r.end()
}

// Append appends the packet. A reason that version 3 lacks becomes "server unavailable" there.
func (c Connack) Append(b []byte, v Version) []byte {
	start, code := len(b), int(c.Reason)
	if v < V5 {
		if code = slices.Index(returnCodes, c.Reason); code < 0 {
			code = slices.Index(returnCodes, ServerUnavailable)
		}
	}
	b = append(b, bit(c.SessionPresent && v != V31, 1), byte(code))
	return frame(appendProperties(b, v, c.Properties), start, TypeConnack)
}
