package block

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/brokerd/brokerd/internal/invariant"
)

// Layout of a record, little endian:
//
//	0  uint32 length of the whole record, prefix included
//	4  uint8  flags
//	5  uint8  priority
//	6  uint16 delivery count (failed deliveries before this copy was made)
//	8  int64  time of arrival, Unix milliseconds
//	16 int64  deadline, Unix milliseconds, 0 for none
//	24 uint8  length of the exchange name
//	25 uint8  length of the routing key
//	26 uint16 length of the hidden keys (see meta.State.HidesKeys)
//	28 uint32 length of the property area
//	32 exchange, routing key, hidden keys, property area, body
//
// The property area holds the properties. With the enveloped flag, they are preceded by a uint32
// length, which is not 0, and an envelope of that length.

// PrefixLen is the length of the fixed part of a record in bytes.
const PrefixLen = 32

// MaxRecordLen bounds the length of one record in bytes; a larger length in stored bytes means
// corruption.
const MaxRecordLen = 1 << 30

// MaxNameLen is the longest exchange name or routing key that a record can hold, in bytes. Callers
// must refuse longer ones; encoding one is reported as a bug.
const MaxNameLen = math.MaxUint8

// envelopePrefixLen is the size of the length that precedes an envelope.
const envelopePrefixLen = 4

// Flags describe a record.
type Flags uint8

const (
	// Persistent marks a message published with delivery mode 2.
	Persistent Flags = 1 << iota
	// Redelivered marks a record that was delivered before this copy of it was made.
	Redelivered
	// enveloped marks an encoded record with an envelope. It is derived from Record.Envelope and
	// never appears in Record.Flags, so the two cannot disagree.
	enveloped
	// Resent marks a message that an operator has redriven or moved. Deduplication lets it pass,
	// because the original is deleted, and a full queue refuses it. Older releases ignore the flag.
	Resent
	// Copied marks a message with a large body that was routed to several queues. It is a hint for
	// the store, which then looks for the same body. Older releases ignore the flag.
	Copied
)

// SharedBody is the smallest body, in bytes, that a node stores once for all queues.
const SharedBody = 4 << 10

// MarkCopies sets Copied if it applies to r on its way to this many queues.
func (r *Record) MarkCopies(queues int) {
	if queues > 1 && len(r.Body) >= SharedBody {
		r.Flags |= Copied
	}
}

// The top bits of Flags count how often the message was dead-lettered since it was published. Older
// releases pass them on unread.
const (
	deathsShift = 5
	manyDeaths  = 7
)

// Died returns f with one more death.
func (f Flags) Died() Flags {
	if f>>deathsShift == manyDeaths {
		return f
	}
	return f + 1<<deathsShift
}

// Deaths returns the count, or math.MaxInt if it has saturated.
func (f Flags) Deaths() int {
	if n := int(f >> deathsShift); n < manyDeaths {
		return n
	}
	return math.MaxInt
}

// ErrCorrupt reports bytes that are not a valid record or block.
var ErrCorrupt = errors.New("corrupt block")

// Record is one message. The slices of a parsed Record point into the block's memory and are valid,
// unchanged, as long as the block is referenced.
type Record struct {
	Flags         Flags
	Priority      uint8
	DeliveryCount uint16
	Arrived       int64 // Unix milliseconds
	Deadline      int64 // Unix milliseconds, 0: none
	Exchange      []byte
	RoutingKey    []byte
	HiddenKeys    []byte // BCC routing keys, which no consumer sees; see [AppendHiddenKey]
	Properties    []byte // AMQP 0-9-1 properties, starting with the property flags
	Body          []byte
	// Envelope holds the parts of a message that AMQP 0-9-1 properties cannot express, for
	// consumers of the publisher's protocol. It is empty for 0-9-1 messages. Only front ends
	// interpret it; all other code copies it unchanged. Older releases would read it as properties,
	// so it may be set only after cluster.Broker.EnableEnvelopes has succeeded.
	Envelope []byte
}

// Len returns the length of r when encoded, its body included.
func (r *Record) Len() int {
	return PrefixLen + len(r.Exchange) + len(r.RoutingKey) + len(r.HiddenKeys) + r.propertyAreaLen() + len(r.Body)
}

func (r *Record) propertyAreaLen() int {
	if len(r.Envelope) == 0 {
		return len(r.Properties)
	}
	return envelopePrefixLen + len(r.Envelope) + len(r.Properties)
}

// AppendRecord appends r to buf and returns the extended slice.
func AppendRecord(buf []byte, r *Record) []byte {
	return append(AppendRecordHead(buf, r, len(r.Body)), r.Body...)
}

// AppendRecordHead appends everything of r but its body, for a body of bodyLen bytes that the
// caller appends, or keeps beside the block as its Tail.
func AppendRecordHead(buf []byte, r *Record, bodyLen int) []byte {
	if len(r.Exchange)|len(r.RoutingKey) > MaxNameLen || len(r.HiddenKeys) > math.MaxUint16 {
		invariant.Broken("a message has lost part of its routing keys", errNameTooLong)
		return appendTruncated(buf, *r, bodyLen)
	}
	area := r.propertyAreaLen()
	n := PrefixLen + len(r.Exchange) + len(r.RoutingKey) + len(r.HiddenKeys) + area + bodyLen
	var p [PrefixLen]byte
	binary.LittleEndian.PutUint32(p[0:], uint32(n))
	p[4], p[5] = byte(r.Flags), r.Priority
	binary.LittleEndian.PutUint16(p[6:], r.DeliveryCount)
	binary.LittleEndian.PutUint64(p[8:], uint64(r.Arrived))
	binary.LittleEndian.PutUint64(p[16:], uint64(r.Deadline))
	p[24], p[25] = byte(len(r.Exchange)), byte(len(r.RoutingKey))
	binary.LittleEndian.PutUint16(p[26:], uint16(len(r.HiddenKeys)))
	binary.LittleEndian.PutUint32(p[28:], uint32(area))
	start := len(buf)
	buf = append(buf, p[:]...)
	buf = append(buf, r.Exchange...)
	buf = append(buf, r.RoutingKey...)
	buf = append(buf, r.HiddenKeys...)
	if len(r.Envelope) > 0 {
		buf[start+4] |= byte(enveloped)
		buf = binary.LittleEndian.AppendUint32(buf, uint32(len(r.Envelope)))
		buf = append(buf, r.Envelope...)
	}
	return append(buf, r.Properties...)
}

var errNameTooLong = errors.New("exchange name or routing key too long for a record")

// appendTruncated encodes a record whose names overflow their length fields. It shortens the names,
// so that properties and body can still be read.
func appendTruncated(buf []byte, r Record, bodyLen int) []byte {
	r.Exchange = r.Exchange[:min(len(r.Exchange), MaxNameLen)]
	r.RoutingKey = r.RoutingKey[:min(len(r.RoutingKey), MaxNameLen)]
	r.HiddenKeys = nil
	return AppendRecordHead(buf, &r, bodyLen)
}

// HasEnvelopes reports whether any of the encoded records has an envelope.
func HasEnvelopes(records []byte) bool {
	for pos := 0; pos+PrefixLen <= len(records); pos += max(PrefixLen, RecordLen(records[pos:])) {
		if Flags(records[pos+4])&enveloped != 0 {
			return true
		}
	}
	return false
}

// RecordLen returns the encoded length of the record at the start of b, which must hold at least 4
// bytes.
func RecordLen(b []byte) int { return int(binary.LittleEndian.Uint32(b)) }

// FlagsOf returns the flags of the record at the start of b, which must hold a valid record.
func FlagsOf(b []byte) Flags { return Flags(b[4]) &^ enveloped }

// DeadlineOf returns the deadline (Unix milliseconds, 0 for none) of the record at the start of b.
func DeadlineOf(b []byte) int64 { return int64(binary.LittleEndian.Uint64(b[16:])) }

// BodyLenOf returns the length of the body of the record at the start of b, which must hold a valid
// record prefix.
func BodyLenOf(b []byte) int {
	return RecordLen(b) - PrefixLen - int(b[24]) - int(b[25]) - int(binary.LittleEndian.Uint16(b[26:])) - int(binary.LittleEndian.Uint32(b[28:]))
}

// Parse reads the record at the start of b into r and returns its length. When the record is longer
// than b, its body is tail, which must then be exactly as long as the body (see [Block]). r points
// into b and tail.
func Parse(b, tail []byte, r *Record) (int, error) {
	if len(b) < PrefixLen {
		return 0, fmt.Errorf("%w: record of %d bytes", ErrCorrupt, len(b))
	}
	n := RecordLen(b)
	ex, rk, hk, pr := int(b[24]), int(b[25]), int(binary.LittleEndian.Uint16(b[26:])), int(binary.LittleEndian.Uint32(b[28:]))
	head := PrefixLen + ex + rk + hk + pr
	if n > MaxRecordLen || pr > MaxRecordLen || head > n || head > len(b) {
		return 0, fmt.Errorf("%w: record length %d, head %d, %d bytes left", ErrCorrupt, n, head, len(b))
	}
	r.Flags, r.Priority = FlagsOf(b), b[5]
	r.DeliveryCount = binary.LittleEndian.Uint16(b[6:])
	r.Arrived = int64(binary.LittleEndian.Uint64(b[8:]))
	r.Deadline = int64(binary.LittleEndian.Uint64(b[16:]))
	r.Exchange = b[PrefixLen : PrefixLen+ex : PrefixLen+ex]
	r.RoutingKey = b[PrefixLen+ex : PrefixLen+ex+rk : PrefixLen+ex+rk]
	r.HiddenKeys = b[PrefixLen+ex+rk : head-pr : head-pr]
	r.Properties, r.Envelope = b[head-pr:head:head], nil
	if Flags(b[4])&enveloped != 0 && !r.splitEnvelope() {
		return 0, fmt.Errorf("%w: no envelope in a property area of %d bytes", ErrCorrupt, pr)
	}
	switch {
	case n <= len(b):
		r.Body = b[head:n:n]
	case n-head == len(tail) && head == len(b):
		r.Body = tail
	default:
		return 0, fmt.Errorf("%w: record of %d bytes in %d", ErrCorrupt, n, len(b))
	}
	return n, nil
}

// splitEnvelope moves the envelope out of r.Properties, which holds the whole property area. It
// reports whether the area is well-formed.
func (r *Record) splitEnvelope() bool {
	if len(r.Properties) < envelopePrefixLen {
		return false
	}
	n, rest := binary.LittleEndian.Uint32(r.Properties), r.Properties[envelopePrefixLen:]
	if n == 0 || n > uint32(len(rest)) {
		return false
	}
	r.Envelope, r.Properties = rest[:n:n], rest[n:]
	return true
}

// ArrivedOf returns the time of arrival (Unix milliseconds) of the record at the start of b.
func ArrivedOf(b []byte) int64 { return int64(binary.LittleEndian.Uint64(b[8:])) }

// PriorityOf returns the priority of the record at the start of b.
func PriorityOf(b []byte) uint8 { return b[5] }

// PropertiesOf returns the properties of the record at the start of b, which must hold its valid head.
func PropertiesOf(b []byte) []byte {
	start := PrefixLen + int(b[24]) + int(b[25]) + int(binary.LittleEndian.Uint16(b[26:]))
	r := Record{Properties: b[start:][:binary.LittleEndian.Uint32(b[28:])]}
	if Flags(b[4])&enveloped != 0 && !r.splitEnvelope() {
		return nil
	}
	return r.Properties
}

// SetDeadline changes the deadline of the record at the start of b. The caller must have exclusive
// access.
func SetDeadline(b []byte, deadline int64) { binary.LittleEndian.PutUint64(b[16:], uint64(deadline)) }

// SetPersistent sets the Persistent flag of the record at the start of b. The caller must have
// exclusive access.
func SetPersistent(b []byte) { b[4] |= byte(Persistent) }

// ShiftTimes adds ms to the arrival time and deadline of the record at the start of b, to convert
// them to another clock.
func ShiftTimes(b []byte, ms int64) {
	binary.LittleEndian.PutUint64(b[8:], uint64(ArrivedOf(b)+ms))
	if d := DeadlineOf(b); d != 0 {
		SetDeadline(b, d+ms)
	}
}

// AppendHiddenKey appends key to an encoded list of hidden keys. It skips a key that exceeds 255
// bytes or would make the list exceed 65,535.
func AppendHiddenKey(keys []byte, key string) []byte {
	if len(key) > MaxNameLen || len(keys)+1+len(key) > math.MaxUint16 {
		return keys
	}
	return append(append(keys, byte(len(key))), key...)
}

// AppendHiddenKeys appends the hidden keys of r to list, without copying their bytes.
func (r *Record) AppendHiddenKeys(list [][]byte) [][]byte {
	for rest := r.HiddenKeys; len(rest) > 0; {
		n := min(1+int(rest[0]), len(rest))
		list, rest = append(list, rest[1:n:n]), rest[n:]
	}
	return list
}

// EnvelopeOf returns the envelope of the record at the start of b, or nil if it has none or is
// damaged. b need not hold the body.
func EnvelopeOf(b []byte) []byte {
	if len(b) < PrefixLen || Flags(b[4])&enveloped == 0 {
		return nil
	}
	names := int(b[24]) + int(b[25]) + int(binary.LittleEndian.Uint16(b[26:]))
	r := Record{Properties: b[min(PrefixLen+names, len(b)):]}
	r.splitEnvelope()
	return r.Envelope
}
