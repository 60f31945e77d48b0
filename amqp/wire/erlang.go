package wire

import (
	"math"
	"strconv"
	"strings"
)

// ErlangBytes prints b as Erlang's ~p does: <<"abc">> when every byte is printable in Latin-1,
// <<1,2>> otherwise. Reply texts of RabbitMQ hold bytes in this form. Unlike Erlang it never breaks
// lines.
func ErlangBytes(b []byte) string {
	if len(b) == 0 {
		return "<<>>"
	}
	var s strings.Builder
	s.WriteString(`<<"`)
	for _, c := range b {
		switch {
		case c == '"' || c == '\\':
			s.WriteByte('\\')
			s.WriteByte(c)
		case c >= 0x20 && c <= 0x7e, c >= 0xa0:
			s.WriteRune(rune(c))
		case strings.IndexByte(erlangEscaped, c) >= 0:
			s.WriteByte('\\')
			s.WriteByte(erlangEscapes[strings.IndexByte(erlangEscaped, c)])
		default:
			return string(appendOctets(nil, b))
		}
	}
	s.WriteString(`">>`)
	return s.String()
}

// Control characters that Erlang counts as printable, and the letters that stand for them behind a
// backslash.
const (
	erlangEscaped = "\b\t\n\v\f\r\x1b"
	erlangEscapes = "btnvfre"
)

// appendOctets prints p as Erlang's ~w does: <<97,98>>, whether printable or not.
func appendOctets(b, p []byte) []byte {
	b = append(b, "<<"...)
	for i, c := range p {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendUint(b, uint64(c), 10)
	}
	return append(b, ">>"...)
}

// ErlangTerm formats v, without its kind, as Erlang's ~p does. RabbitMQ shows argument values this
// way in reply texts, and applications match on those texts.
func ErlangTerm(v Value) string {
	switch v.Kind {
	case KindBool:
		return strconv.FormatBool(v.Int != 0)
	case KindFloat, KindDouble:
		return erlangFloat(v.Float)
	case KindDecimal:
		return "{" + strconv.Itoa(int(v.Scale)) + "," + strconv.FormatInt(v.Int, 10) + "}"
	case KindTimestamp:
		return strconv.FormatUint(uint64(v.Int), 10)
	case KindString, KindBinary:
		return ErlangBytes([]byte(v.Str))
	case KindArray:
		items := make([]string, len(v.Array))
		for i, e := range v.Array {
			items[i] = "{" + e.Kind.String() + "," + ErlangTerm(e) + "}"
		}
		return "[" + strings.Join(items, ",") + "]"
	case KindTable:
		items := make([]string, len(v.Table))
		for i, f := range v.Table {
			items[i] = "{" + ErlangBytes([]byte(f.Name)) + "," + f.Value.Kind.String() + "," + ErlangTerm(f.Value) + "}"
		}
		return "[" + strings.Join(items, ",") + "]"
	case KindVoid:
		return "undefined"
	}
	return strconv.FormatInt(v.Int, 10)
}

// erlangFloat prints the shortest digits that give f back, always with a fraction, in scientific
// form where that is shorter.
func erlangFloat(f float64) string {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return strconv.FormatFloat(f, 'g', -1, 64) // Erlang has no such numbers
	}
	plain := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(plain, ".") {
		plain += ".0"
	}
	mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
	if !strings.Contains(mantissa, ".") {
		mantissa += ".0"
	}
	exp, _ := strconv.Atoi(exponent)
	if scientific := mantissa + "e" + strconv.Itoa(exp); len(scientific) < len(plain) {
		return scientific
	}
	return plain
}
