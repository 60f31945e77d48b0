package definitions

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// appendString appends text as a JSON string. What is not UTF-8 becomes U+FFFD.
func appendString(b []byte, s string) []byte {
	b = append(b, '"')
	for _, c := range s {
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', byte(c))
		case c == '\n':
			b = append(b, '\\', 'n')
		case c == '\r':
			b = append(b, '\\', 'r')
		case c == '\t':
			b = append(b, '\\', 't')
		case c < ' ' || c == 0x7f:
			b = fmt.Appendf(b, `\u%04x`, c)
		default:
			b = utf8.AppendRune(b, c)
		}
	}
	return append(b, '"')
}

// appendFloat writes 2 as 2.0, so that it is read back as a float. NaN and infinity become null.
func appendFloat(b []byte, f float64) []byte {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return append(b, "null"...)
	}
	s := strconv.FormatFloat(f, 'g', -1, 64)
	if !strings.ContainsAny(s, ".e") {
		s += ".0"
	}
	return append(b, s...)
}

// objectWriter appends the members of a JSON object.
type objectWriter struct {
	b     []byte
	comma bool
}

func startObject(b []byte) *objectWriter { return &objectWriter{b: append(b, '{')} }

func (w *objectWriter) name(name string) {
	if w.comma {
		w.b = append(w.b, ',')
	}
	w.comma = true
	w.b = append(appendString(w.b, name), ':')
}

func (w *objectWriter) text(name, s string) {
	w.name(name)
	w.b = appendString(w.b, s)
}

func (w *objectWriter) flag(name string, v bool) {
	w.name(name)
	w.b = strconv.AppendBool(w.b, v)
}

func (w *objectWriter) integer(name string, n int64) {
	w.name(name)
	w.b = strconv.AppendInt(w.b, n, 10)
}

func (w *objectWriter) strings(name string, list []string) {
	w.name(name)
	w.b = appendArray(w.b, list, appendString)
}

// raw appends a member whose value is JSON already.
func (w *objectWriter) raw(name string, v []byte) {
	w.name(name)
	w.b = append(w.b, v...)
}

func (w *objectWriter) end() []byte { return append(w.b, '}') }

// appendValue appends v without white space. sorted orders object members by name.
func appendValue(b []byte, v *value, sorted bool) []byte {
	switch v.kind {
	case null:
		return append(b, "null"...)
	case text:
		return appendString(b, v.text)
	case array:
		return appendArray(b, v.items, func(b []byte, e value) []byte { return appendValue(b, &e, sorted) })
	case object:
		members := v.members
		if sorted {
			members = slices.Clone(members)
			slices.SortFunc(members, func(a, b member) int { return strings.Compare(a.name, b.name) })
		}
		w := startObject(b)
		for i := range members {
			w.name(members[i].name)
			w.b = appendValue(w.b, &members[i].value, sorted)
		}
		return w.end()
	}
	return append(b, v.text...)
}

// canonical normalizes JSON for comparison. It returns invalid JSON unchanged.
func canonical(raw []byte) string {
	v, ok := readValue(raw)
	if !ok {
		return string(raw)
	}
	return string(appendValue(nil, &v, true))
}

// compact strips white space. Invalid JSON becomes null, so that it cannot corrupt an export.
func compact(raw []byte) []byte {
	v, ok := readValue(raw)
	if !ok {
		return []byte("null")
	}
	return appendValue(nil, &v, false)
}

// readValue parses stored JSON. That may have what a file may not: the last of repeated members
// then wins, and broken characters become U+FFFD, as they do when the broker reads the value.
func readValue(raw []byte) (v value, ok bool) {
	if !json.Valid(raw) {
		return v, false
	}
	scan := func() (value, error) {
		return (&scanner{src: &source{data: raw}, data: raw, deepest: maxStoredNesting}).value()
	}
	v, err := scan()
	if err == nil {
		return v, true
	}
	var decoded any
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	if err = d.Decode(&decoded); err == nil {
		raw, err = json.Marshal(decoded)
	}
	if err == nil {
		v, err = scan()
	}
	return v, err == nil
}

// appendArray appends a JSON array, whose elements are written by one.
func appendArray[T any](b []byte, list []T, one func([]byte, T) []byte) []byte {
	b = append(b, '[')
	for i, e := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = one(b, e)
	}
	return append(b, ']')
}
