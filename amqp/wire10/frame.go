package wire10

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// The protocol headers that begin the SASL layer and the AMQP layer of a connection.
const (
	HeaderSASL = "AMQP\x03\x01\x00\x00"
	HeaderAMQP = "AMQP\x00\x01\x00\x00"
)

const (
	// FrameHeaderLen is the length of a frame without a body.
	FrameHeaderLen = 8
	// MinFrameMax is the lowest frame size that a peer may ask for.
	MinFrameMax = 512
	// Heartbeat is the empty frame.
	Heartbeat = "\x00\x00\x00\x08\x02\x00\x00\x00"
)

// Descriptors of the performatives (part 2), of states and termini (3), transactions (4) and SASL
// (5).
const (
	CodeOpen        = 0x10
	CodeBegin       = 0x11
	CodeAttach      = 0x12
	CodeFlow        = 0x13
	CodeTransfer    = 0x14
	CodeDisposition = 0x15
	CodeDetach      = 0x16
	CodeEnd         = 0x17
	CodeClose       = 0x18
	CodeError       = 0x1d

	CodeReceived = 0x23
	CodeAccepted = 0x24
	CodeRejected = 0x25
	CodeReleased = 0x26
	CodeModified = 0x27
	CodeSource   = 0x28
	CodeTarget   = 0x29

	CodeCoordinator   = 0x30
	CodeDeclare       = 0x31
	CodeDischarge     = 0x32
	CodeDeclared      = 0x33
	CodeTransactional = 0x34

	CodeSASLMechanisms = 0x40
	CodeSASLInit       = 0x41
	CodeSASLChallenge  = 0x42
	CodeSASLResponse   = 0x43
	CodeSASLOutcome    = 0x44
)

// composites holds the middle part of the symbolic descriptors, "amqp:NAME:list".
var composites = [...]string{
	CodeOpen: "open", "begin", "attach", "flow", "transfer", "disposition", "detach", "end", "close",
	CodeError:    "error",
	CodeReceived: "received", "accepted", "rejected", "released", "modified", "source", "target",
	CodeCoordinator: "coordinator", "declare", "discharge", "declared", "transactional-state",
	CodeSASLMechanisms: "sasl-mechanisms", "sasl-init", "sasl-challenge", "sasl-response", "sasl-outcome",
}

// Code returns the descriptor of v if that is one of the composite types above, and otherwise 0.
func (v Value) Code() byte {
	if v.Kind() != List {
		return 0
	}
	d, _ := v.Described()
	if n := d.Uint(); n < uint64(len(composites)) && composites[n] != "" {
		return byte(n)
	}
	for code, name := range composites {
		if name != "" && string(d.Bytes()) == "amqp:"+name+":list" {
			return byte(code)
		}
	}
	return 0
}

// Encoded returns the value that the Append functions have written to b.
func Encoded(b []byte) Value {
	v, _ := next(b)
	return v
}

// Frame is a view of a frame.
type Frame struct {
	Channel uint16
	Code    byte   // of the performative; 0 for a heartbeat
	Fields  Value  // the performative, for the Decode methods
	Payload []byte // what follows it: a part of a message

	transfer Transfer
	decoded  bool // transfer holds the content of Fields
}

var (
	errFrameHeader  = errors.New("AMQP 1.0 frame has an invalid size or data offset")
	errPerformative = errors.New("AMQP 1.0 frame has no performative of its type")
)

// ParseFrame validates the frame at the start of b, stores it in f and returns its length. A length
// above len(b) means that the frame is incomplete and f is not set. It refuses a frame of more than
// limit bytes by its header.
func ParseFrame(b []byte, limit uint32, f *Frame) (n int, err error) {
	if len(b) < FrameHeaderLen {
		return FrameHeaderLen, nil
	}
	size, offset := binary.BigEndian.Uint32(b), 4*uint32(b[4])
	switch {
	case size > limit:
		return 0, fmt.Errorf("AMQP 1.0 frame of %d bytes is larger than the maximum of %d", size, limit)
	case offset < FrameHeaderLen || offset > size:
		return 0, errFrameHeader
	case int(size) > len(b):
		return int(size), nil
	}
	if f.Channel, f.Code = binary.BigEndian.Uint16(b[6:]), 0; offset == size {
		return int(size), nil
	}
	if f.decoded = b[5] == frameType(CodeTransfer) && f.parseUsualTransfer(b[offset:size]); f.decoded {
		return int(size), nil
	}
	if f.Fields, f.Payload, err = Parse(b[offset:size]); err != nil {
		return 0, err
	}
	if f.Code = f.Fields.Code(); f.Code == 0 || f.Code > CodeClose && f.Code < CodeSASLMechanisms || b[5] != frameType(f.Code) {
		return 0, errPerformative
	}
	return int(size), nil
}

// frameType returns 1 for the performatives of SASL, and 0 for the others.
func frameType(code byte) byte { return code / CodeSASLMechanisms }

// fieldsOffset is where BeginFrame leaves the first field.
const fieldsOffset = FrameHeaderLen + 3 + narrowHeadLen

// BeginFrame starts a frame. The caller appends the performative's fields and calls [EndFrame].
func BeginFrame(b []byte, channel uint16, code byte) (_ []byte, start int) {
	return Begin(append(b, 0, 0, 0, 0, 2, frameType(code), byte(channel>>8), byte(channel), codeDescribed, codeSmallUlong, code))
}

// EndFrame completes a frame, except for the payloadLen bytes that the caller sends after it.
func EndFrame(b []byte, start, payloadLen int) []byte {
	return setFrameSize(EndFields(b, start), start, payloadLen)
}

func setFrameSize(b []byte, start, payloadLen int) []byte {
	frame := b[start-fieldsOffset:]
	binary.BigEndian.PutUint32(frame, uint32(len(frame)+payloadLen))
	return b
}

// Symbols returns an array of symbols, or null if there are none. Each has at most 255 bytes.
func Symbols(names ...string) Value {
	if len(names) == 0 {
		return Value{}
	}
	b := append(binary.BigEndian.AppendUint32(nil, uint32(len(names))), codeSymbol)
	for _, name := range names {
		b = append(append(b, byte(len(name))), name...)
	}
	return Value{code: codeArray | wide, data: b}
}

// Has reports whether v, a field that holds one symbol or several, includes name.
func (v Value) Has(name string) bool {
	for it := v.Items(); it.Len() > 0; {
		if string(it.Next().Bytes()) == name {
			return true
		}
	}
	return string(v.Bytes()) == name
}
