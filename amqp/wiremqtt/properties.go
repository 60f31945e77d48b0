package wiremqtt

import (
	"encoding/binary"
	"fmt"
)

// PropertyID identifies a property (2.2.2.2).
type PropertyID uint8

// The properties.
const (
	PayloadFormat            PropertyID = 0x01
	MessageExpiry            PropertyID = 0x02
	ContentType              PropertyID = 0x03
	ResponseTopic            PropertyID = 0x08
	CorrelationData          PropertyID = 0x09
	SubscriptionID           PropertyID = 0x0B
	SessionExpiry            PropertyID = 0x11
	AssignedClientID         PropertyID = 0x12
	ServerKeepAlive          PropertyID = 0x13
	AuthMethod               PropertyID = 0x15
	AuthData                 PropertyID = 0x16
	RequestProblemInfo       PropertyID = 0x17
	WillDelay                PropertyID = 0x18
	RequestResponseInfo      PropertyID = 0x19
	ResponseInfo             PropertyID = 0x1A
	ServerReference          PropertyID = 0x1C
	ReasonString             PropertyID = 0x1F
	ReceiveMaximum           PropertyID = 0x21
	TopicAliasMaximum        PropertyID = 0x22
	TopicAlias               PropertyID = 0x23
	MaximumQoS               PropertyID = 0x24
	RetainAvailable          PropertyID = 0x25
	UserProperty             PropertyID = 0x26
	MaximumPacketSize        PropertyID = 0x27
	WildcardsAvailable       PropertyID = 0x28
	SubscriptionIDsAvailable PropertyID = 0x29
	SharedAvailable          PropertyID = 0x2A
)

// form is the encoding of a property's value. That of a fixed-size integer equals its size.
type form uint8

const (
	formFlag form = 1 + iota
	formUint16
	formVarint
	formUint32
	formText
	formData
	formPair
)

// Sets of packet types. The unused type 0 stands for the will in a CONNECT.
const (
	inWill      = 1
	inMessage   = inWill | 1<<TypePublish
	inConnect   = 1 << TypeConnect
	inConnack   = 1 << TypeConnack
	inHandshake = inConnect | inConnack
	inAny       = 1<<16 - 1
	inAnswer    = inAny &^ (inMessage | inConnect | 1<<TypeSubscribe | 1<<TypeUnsubscribe)
)

var rules = [256]struct {
	form     form
	positive bool
	in       uint16
}{
	PayloadFormat:            {formFlag, false, inMessage},
	MessageExpiry:            {formUint32, false, inMessage},
	ContentType:              {formText, false, inMessage},
	ResponseTopic:            {formText, false, inMessage},
	CorrelationData:          {formData, false, inMessage},
	SubscriptionID:           {formVarint, true, 1<<TypePublish | 1<<TypeSubscribe},
	SessionExpiry:            {formUint32, false, inHandshake | 1<<TypeDisconnect},
	AssignedClientID:         {formText, false, inConnack},
	ServerKeepAlive:          {formUint16, false, inConnack},
	AuthMethod:               {formText, false, inHandshake | 1<<TypeAuth},
	AuthData:                 {formData, false, inHandshake | 1<<TypeAuth},
	RequestProblemInfo:       {formFlag, false, inConnect},
	WillDelay:                {formUint32, false, inWill},
	RequestResponseInfo:      {formFlag, false, inConnect},
	ResponseInfo:             {formText, false, inConnack},
	ServerReference:          {formText, false, inConnack | 1<<TypeDisconnect},
	ReasonString:             {formText, false, inAnswer},
	ReceiveMaximum:           {formUint16, true, inHandshake},
	TopicAliasMaximum:        {formUint16, false, inHandshake},
	TopicAlias:               {formUint16, false, 1 << TypePublish},
	MaximumQoS:               {formFlag, false, inConnack},
	RetainAvailable:          {formFlag, false, inConnack},
	UserProperty:             {formPair, false, inAny},
	MaximumPacketSize:        {formUint32, true, inHandshake},
	WildcardsAvailable:       {formFlag, false, inConnack},
	SubscriptionIDsAvailable: {formFlag, false, inConnack},
	SharedAvailable:          {formFlag, false, inConnack},
}

// Properties is an encoded list of properties, without its length.
type Properties []byte

// Property is one property. Its ID decides which fields count.
type Property struct {
	ID     PropertyID
	Number uint32
	Name   []byte // of a user property
	Data   []byte // a string or binary data
}

// All yields the properties in order, up to the first malformed one.
func (p Properties) All(yield func(Property) bool) {
	for r := (reader{b: p}); len(r.b) > 0; {
		if v := r.property(); r.err != nil || !yield(v) {
			return
		}
	}
}

// Get returns the first property with an id.
func (p Properties) Get(id PropertyID) (Property, bool) {
	for v := range p.All {
		if v.ID == id {
			return v, true
		}
	}
	return Property{}, false
}

// Number returns the value of a numeric property, or absent.
func (p Properties) Number(id PropertyID, absent uint32) uint32 {
	if v, ok := p.Get(id); ok {
		return v.Number
	}
	return absent
}

// Add appends a property.
func (p Properties) Add(v Property) Properties {
	switch p = append(p, byte(v.ID)); rules[v.ID].form {
	case formFlag:
		return append(p, byte(v.Number))
	case formUint16:
		return appendID(p, uint16(v.Number))
	case formUint32:
		return binary.BigEndian.AppendUint32(p, v.Number)
	case formVarint:
		return binary.AppendUvarint(p, uint64(v.Number))
	case formPair:
		p = appendData(p, v.Name)
	}
	return appendData(p, v.Data)
}

// AddNumber appends a numeric property.
func (p Properties) AddNumber(id PropertyID, n uint32) Properties {
	return p.Add(Property{ID: id, Number: n})
}

// AddData appends a string or binary property.
func (p Properties) AddData(id PropertyID, b []byte) Properties {
	return p.Add(Property{ID: id, Data: b})
}

func (r *reader) property() Property {
	v := Property{ID: PropertyID(r.number(1))}
	switch f := rules[v.ID].form; f {
	case formFlag, formUint16, formUint32:
		v.Number = r.number(int(f))
	case formVarint:
		v.Number = r.varint()
	case formText, formData:
		v.Data = r.data()
	case formPair:
		v.Name, v.Data = r.data(), r.data()
	default:
		r.fail(MalformedPacket, fmt.Sprintf("has the unknown property 0x%02X", uint8(v.ID)))
	}
	return v
}

// properties reads and checks the properties of a packet type, or with 0 those of a will.
func (r *reader) properties(of Type) Properties {
	if r.version < V5 {
		return nil
	}
	all := r.take(int(r.varint()))
	rest, seen := r.b, uint64(0)
	for r.b = all; len(r.b) > 0; {
		v := r.property()
		refuse := func(reason Reason, what string) {
			r.fail(reason, fmt.Sprintf("%s property 0x%02X", what, uint8(v.ID)))
		}
		switch rule := rules[v.ID]; {
		case rule.in&(1<<of) == 0:
			refuse(MalformedPacket, "cannot have")
		case rule.form != formData && !(ValidString(v.Name) && ValidString(v.Data)):
			refuse(MalformedPacket, "has NUL or invalid UTF-8 in")
		case seen&(1<<v.ID) != 0 && v.ID != UserProperty && (v.ID != SubscriptionID || of != TypePublish):
			refuse(ProtocolError, "repeats")
		case rule.positive && v.Number == 0, rule.form == formFlag && v.Number > 1, v.ID == ResponseTopic && !ValidTopic(v.Data):
			refuse(ProtocolError, "has an invalid value for")
		}
		seen |= 1 << v.ID
	}
	if r.err == nil {
		r.b = rest
	}
	return all
}

func appendProperties(b []byte, v Version, p Properties) []byte {
	if v < V5 {
		return b
	}
	return append(binary.AppendUvarint(b, uint64(len(p))), p...)
}
