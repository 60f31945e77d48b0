package wirestomp

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/wire"
)

// properties are the headers that stand for properties, in the order of the flags. The third is
// the table of all other headers.
var properties = [...]string{"content-type", "content-encoding", "", "persistent", "priority", "correlation-id", "reply-to",
	"expiration", "amqp-message-id", "timestamp", "type", "user-id", "app-id"}

// flagOf returns the property that a header stands for, or 0.
func flagOf(header []byte) wire.PropertyFlag {
	for i, name := range &properties {
		if name == string(header) && name != "" {
			return wire.FlagContentType >> i
		}
	}
	return 0
}

// first returns the first of the flags and its header.
func first(flags wire.PropertyFlag) (wire.PropertyFlag, string) {
	i := bits.LeadingZeros16(uint16(flags))
	return wire.FlagContentType >> i, properties[i]
}

// AppendProperties appends the headers of a SEND frame as AMQP 0-9-1 properties. It fails for a
// header that they cannot hold. It keeps content-length only if withLength is set.
func AppendProperties(b []byte, f *Frame, withLength bool) (_ []byte, err error) {
	flags := wire.FlagHeaders
	for i := range f.Headers {
		flags |= flagOf(f.Headers[i].Name)
	}
	if !f.Bool("persistent", false) {
		flags &^= wire.FlagDeliveryMode
	}
	b = binary.BigEndian.AppendUint16(b, uint16(flags))
	for flags != 0 && err == nil {
		flag, name := first(flags)
		flags &^= flag
		var n uint64
		switch value := f.Get(name); flag {
		case wire.FlagHeaders:
			b, err = appendTable(b, f.Headers, withLength)
		case wire.FlagDeliveryMode:
			b = append(b, 2)
		case wire.FlagPriority:
			n, err = Number(name, value, 8)
			b = append(b, byte(n))
		case wire.FlagTimestamp:
			n, err = Number(name, value, 64)
			b = binary.BigEndian.AppendUint64(b, n)
		default:
			if len(value) > math.MaxUint8 {
				return b, fmt.Errorf("the header '%s' is longer than 255 bytes", name)
			}
			b = append(append(b, byte(len(value))), value...)
		}
	}
	return b, err
}

func appendTable(b []byte, headers []Header, withLength bool) ([]byte, error) {
	b = append(b, 0, 0, 0, 0)
	start := len(b)
	for _, h := range headers {
		if string(h.Name) == "destination" || string(h.Name) == "content-length" && !withLength || flagOf(h.Name) != 0 {
			continue
		}
		if len(h.Name) > math.MaxUint8 {
			return b, fmt.Errorf("the name of the header '%.40s...' is longer than 255 bytes", h.Name)
		}
		b = append(append(append(b, byte(len(h.Name))), h.Name...), byte(wire.KindString))
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(h.Value))), h.Value...)
	}
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return b, nil
}

// AppendHeaders appends well-formed AMQP 0-9-1 properties as the header lines of a MESSAGE frame.
// It omits the header named except, which the caller sets itself.
func AppendHeaders(b []byte, v Version, encoded []byte, except string) []byte {
	all, rest := wire.PropertyFlag(binary.BigEndian.Uint16(encoded))&^(wire.FlagAppID-1), encoded[2:]
	for flags := all; flags != 0; {
		flag, name := first(flags)
		size := 1
		switch flag {
		case wire.FlagHeaders:
			size = 4 + int(binary.BigEndian.Uint32(rest))
			// The broker checks user-id only as a property, so a field must not pose as one.
			b = appendFields(b, v, rest[4:size], all|wire.FlagUserID, except)
		case wire.FlagDeliveryMode:
			if rest[0] == 2 {
				b = append(b, "persistent:true\n"...)
			}
		case wire.FlagPriority:
			b = AppendNumber(b, name, uint64(rest[0]))
		case wire.FlagTimestamp:
			b, size = AppendNumber(b, name, binary.BigEndian.Uint64(rest)), 8
		default:
			size += int(rest[0])
			if b = append(append(b, name...), ':'); flag == wire.FlagReplyTo && !isDestination(rest[1:size]) {
				b = append(b, "/reply-queue/"...)
			}
			b = append(AppendEscaped(b, v, rest[1:size]), '\n')
		}
		flags, rest = flags&^flag, rest[size:]
	}
	return b
}

func isDestination(s []byte) bool {
	return slices.ContainsFunc([]string{"/exchange/", "/exchanges/", "/topic/", "/queue/", "/amq/queue/", "/reply-queue/"},
		func(prefix string) bool { return bytes.HasPrefix(s, []byte(prefix)) })
}

// appendFields appends the strings, numbers and booleans of a table. It omits the names that the
// frame has already, since clients disagree on which of two headers counts.
func appendFields(b []byte, v Version, table []byte, taken wire.PropertyFlag, except string) []byte {
	for len(table) > 0 {
		name, value, rest := wire.CutField(table)
		table = rest
		switch string(name) {
		case "", except, "content-length", "destination", "subscription", "message-id", "ack", "redelivered":
			continue
		}
		if flagOf(name)&taken != 0 {
			continue
		}
		line := append(AppendEscaped(b, max(v, V11), name), ':') // a colon would end the name
		switch k := value.Kind; {
		case k == wire.KindString, k == wire.KindBinary && utf8.Valid(value.Data):
			line = AppendEscaped(line, v, value.Data)
		case k == wire.KindBool:
			line = strconv.AppendBool(line, value.Value().Int != 0)
		case k.IsInteger(), k == wire.KindTimestamp:
			line = strconv.AppendInt(line, value.Value().Int, 10)
		case k == wire.KindFloat, k == wire.KindDouble:
			line = strconv.AppendFloat(line, value.Value().Float, 'g', -1, 8*len(value.Data))
		default:
			continue
		}
		b = append(line, '\n')
	}
	return b
}
