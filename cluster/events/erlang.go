package events

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

// maxTerms bounds the text of a table, in bytes. Clients choose its content, and a header that
// outgrows a frame would end the connections of those who listen.
const maxTerms = 64 << 10

// termsOf returns an array with each field of t as Erlang prints it, without those beyond maxTerms.
func termsOf(t wire.Table) wire.Value {
	const overhead = 5 // the type and the length of a string
	var terms []wire.Value
	room := maxTerms
	for _, f := range t {
		if term := appendField(nil, f); len(term)+overhead <= room {
			terms = append(terms, wire.String(string(term)))
			room -= len(term) + overhead
		}
	}
	return wire.ArrayValue(terms...)
}

func appendField(b []byte, f wire.Field) []byte {
	b = appendBinary(append(b, '{'), f.Name)
	return append(appendTyped(append(b, ','), f.Value), '}')
}

func appendItem(b []byte, v wire.Value) []byte { return append(appendTyped(append(b, '{'), v), '}') }

// appendTyped appends the name of v's type, a comma and v.
func appendTyped(b []byte, v wire.Value) []byte {
	b = append(append(b, v.Kind.String()...), ',')
	switch v.Kind {
	case wire.KindString, wire.KindBinary:
		return appendBinary(b, v.Str)
	case wire.KindBool:
		return strconv.AppendBool(b, v.Int != 0)
	case wire.KindVoid:
		return append(b, "undefined"...)
	case wire.KindFloat, wire.KindDouble:
		return append(b, floatTerm(v.Float)...)
	case wire.KindDecimal:
		return fmt.Appendf(b, "{%d,%d}", v.Scale, v.Int)
	case wire.KindTable:
		return appendList(b, "[", v.Table, appendField, "]")
	case wire.KindArray:
		return appendList(b, "[", v.Array, appendItem, "]")
	}
	return strconv.AppendInt(b, v.Int, 10)
}

func appendList[T any](b []byte, open string, items []T, appendOne func([]byte, T) []byte, end string) []byte {
	b = append(b, open...)
	for i, item := range items {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendOne(b, item)
	}
	return append(b, end...)
}

func appendNumber[T uint8 | uint16](b []byte, n T) []byte {
	return strconv.AppendUint(b, uint64(n), 10)
}

// appendBinary appends s in quotes if it is printable as Latin-1, and otherwise as numbers.
func appendBinary(b []byte, s string) []byte {
	const escaped, letters = "\"\\\n\r\t\v\b\f\x1b", `"\nrtvbfe`
	if s == "" {
		return append(b, "<<>>"...)
	}
	quoted := append(b, `<<"`...)
	for _, c := range []byte(s) {
		switch i := strings.IndexByte(escaped, c); {
		case i >= 0:
			quoted = append(quoted, '\\', letters[i])
		case c < ' ' || (c >= 0x7f && c < 0xa0):
			return appendList(quoted[:len(b)], "<<", []byte(s), appendNumber, ">>")
		default:
			quoted = append(quoted, c)
		}
	}
	return append(quoted, `">>`...)
}

var (
	bareAtom    = regexp.MustCompile(`^[a-z][\w@]*$`)
	atomEscapes = strings.NewReplacer(`\`, `\\`, `'`, `\'`)
)

func appendAtom(b []byte, name wire.Value) []byte {
	if bareAtom.MatchString(name.Str) {
		return append(b, name.Str...)
	}
	return fmt.Appendf(b, "'%s'", atomEscapes.Replace(name.Str))
}

func timeTerm(t time.Time) string {
	return fmt.Sprintf("{{%d,%d,%d},{%d,%d,%d}}", t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second())
}

// floatTerm returns the shorter of the forms 1000.0 and 1.0e3.
func floatTerm(x float64) string {
	pointed := func(digits string) string {
		if strings.Contains(digits, ".") {
			return digits
		}
		return digits + ".0"
	}
	digits, exponent, _ := strings.Cut(strconv.FormatFloat(x, 'e', -1, 64), "e")
	power, err := strconv.Atoi(exponent)
	if err != nil {
		return digits // Erlang has neither NaN nor infinity
	}
	plain, scientific := pointed(strconv.FormatFloat(x, 'f', -1, 64)), pointed(digits)+"e"+strconv.Itoa(power)
	if len(scientific) < len(plain) {
		return scientific
	}
	return plain
}

// addressTerm returns an IP address as a tuple, and any other host as it is.
func addressTerm(host string) string {
	address, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}
	octets := address.AsSlice()
	if address.Is4() {
		return string(appendList(nil, "{", octets, appendNumber, "}"))
	}
	var groups []uint16
	for i := 0; i < len(octets); i += 2 {
		groups = append(groups, binary.BigEndian.Uint16(octets[i:]))
	}
	return string(appendList(nil, "{", groups, appendNumber, "}"))
}

// characterCodes returns the start of a text as Erlang's list of characters.
func characterCodes(text string) wire.Value {
	var codes []wire.Value
	for _, c := range fmt.Sprintf("%.1000s", text) {
		codes = append(codes, wire.Int64(int64(c)))
	}
	return wire.ArrayValue(codes...)
}
