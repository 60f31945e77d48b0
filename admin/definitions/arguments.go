package definitions

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/wire"
)

// Bounds of one item, well below meta.MaxCommandLen.
const (
	maxFieldName = 255              // bytes of the name of an argument
	maxRaw       = wire.MaxTableLen // bytes of the JSON of a parameter or policy
	// maxArguments bounds encoded arguments in bytes. All numbers come back from an export with
	// 64 bits, so arguments that were accepted can have grown by that much.
	maxArguments = wire.MaxTableLen + 8*wire.MaxValues
)

// argumentError is an argument that AMQP cannot hold.
type argumentError struct {
	value *value
	path  string // within the arguments, such as ["x-a"][2]
	want  string
}

// in prepends a step to the path. Paths are built only for errors: they can be long.
func (e *argumentError) in(step string) *argumentError {
	e.path = step + e.path
	return e
}

// ParseArguments converts a JSON object to a field table, as an import does. Any other JSON value
// gives an empty table.
func ParseArguments(data []byte) (wire.Table, error) {
	s := &scanner{src: &source{name: "arguments", data: data}, data: data, most: wire.MaxRequestValues}
	v, err := s.value()
	if err != nil || v.kind != object {
		return nil, err
	}
	t, wrong := tableOf(&v)
	if wrong != nil {
		return nil, &Problem{Field: "arguments" + wrong.path, Text: wrong.want}
	}
	return t, nil
}

// SortedJSON returns a text that is equal for tables that an export does not tell apart.
func SortedJSON(t wire.Table) string { return string(appendTable(nil, t, true)) }

// tableOf makes a field table of a JSON object.
func tableOf(v *value) (wire.Table, *argumentError) {
	if len(v.members) == 0 {
		return nil, nil
	}
	t := make(wire.Table, 0, len(v.members))
	for i := range v.members {
		m := &v.members[i]
		if len(m.name) > maxFieldName {
			return nil, &argumentError{&m.value, "." + m.name, fmt.Sprintf("the name of an argument has at most %d bytes", maxFieldName)}
		}
		field, wrong := fieldOf(&m.value)
		if wrong != nil {
			return nil, wrong.in("." + m.name)
		}
		t = append(t, wire.Field{Name: m.name, Value: field})
	}
	return t, nil
}

func fieldOf(v *value) (wire.Value, *argumentError) {
	switch v.kind {
	case boolean:
		return wire.Bool(v.text == "true"), nil
	case text:
		return wire.String(v.text), nil
	case number:
		return numberOf(v)
	case array:
		list := make([]wire.Value, len(v.items))
		for i := range v.items {
			var wrong *argumentError
			if list[i], wrong = fieldOf(&v.items[i]); wrong != nil {
				return wire.Value{}, wrong.in(fmt.Sprintf("[%d]", i))
			}
		}
		return wire.ArrayValue(list...), nil
	case object:
		t, wrong := tableOf(v)
		return wire.TableValue(t), wrong
	}
	return wire.Void(), nil
}

func numberOf(v *value) (wire.Value, *argumentError) {
	if !strings.ContainsAny(v.text, ".eE") {
		n, err := strconv.ParseInt(v.text, 10, 64)
		if err != nil {
			return wire.Value{}, &argumentError{v, "", fmt.Sprintf("want an integer from %d to %d, or a float with a decimal point",
				math.MinInt64, math.MaxInt64)}
		}
		return wire.Int64(n), nil
	}
	f, err := strconv.ParseFloat(v.text, 64)
	if err != nil && !errors.Is(err, strconv.ErrSyntax) {
		return wire.Value{}, &argumentError{v, "", "want a number that fits into 64 bits"}
	}
	return wire.Double(f), nil
}

// narrow gives the integers in v the fewest bits, and changes its tables and arrays in place. With
// 64 bits each, the arguments of a backup may not fit into the command that once stored them.
func narrow(v wire.Value) wire.Value {
	for i := range v.Table {
		v.Table[i].Value = narrow(v.Table[i].Value)
	}
	for i := range v.Array {
		v.Array[i] = narrow(v.Array[i])
	}
	switch {
	case v.Kind != wire.KindInt64:
	case v.Int == int64(int8(v.Int)):
		v.Kind = wire.KindInt8
	case v.Int == int64(int16(v.Int)):
		v.Kind = wire.KindInt16
	case v.Int == int64(int32(v.Int)):
		v.Kind = wire.KindInt32
	}
	return v
}

// appendTable appends a table as a JSON object. The first of several equal names wins.
func appendTable(b []byte, t wire.Table, sorted bool) []byte {
	if sorted {
		t = slices.Clone(t)
		slices.SortStableFunc(t, func(a, b wire.Field) int { return strings.Compare(a.Name, b.Name) })
	}
	t, _ = unrepeated(t)
	w := startObject(b)
	for i := range t {
		w.name(t[i].Name)
		w.b = appendField(w.b, t[i].Value, sorted)
	}
	return w.end()
}

// unrepeated keeps the first field of each name, and returns one repeated name, if any.
func unrepeated(t wire.Table) (u wire.Table, name string) {
	if len(t) < 2 {
		return t, ""
	}
	seen := make(map[string]bool, len(t))
	for i := range t {
		if seen[t[i].Name] {
			name = t[i].Name
			continue
		}
		seen[t[i].Name] = true
		u = append(u, t[i])
	}
	return u, name
}

func appendField(b []byte, v wire.Value, sorted bool) []byte {
	switch v.Kind {
	case wire.KindBool:
		return strconv.AppendBool(b, v.Int != 0)
	case wire.KindString, wire.KindBinary:
		return appendString(b, v.Str)
	case wire.KindFloat:
		// The shortest decimal that round-trips in 32 bits is most likely the original.
		if f, err := strconv.ParseFloat(strconv.FormatFloat(v.Float, 'g', -1, 32), 64); err == nil {
			return appendFloat(b, f)
		}
		return appendFloat(b, v.Float)
	case wire.KindDouble:
		return appendFloat(b, v.Float)
	case wire.KindDecimal:
		return appendFloat(b, float64(uint32(v.Int))/math.Pow10(int(v.Scale)))
	case wire.KindTimestamp:
		return strconv.AppendUint(b, uint64(v.Int), 10)
	case wire.KindTable:
		return appendTable(b, v.Table, sorted)
	case wire.KindArray:
		return appendArray(b, v.Array, func(b []byte, e wire.Value) []byte { return appendField(b, e, sorted) })
	}
	if v.IsInteger() {
		return strconv.AppendInt(b, v.Int, 10)
	}
	return append(b, "null"...)
}

// declared prepares arguments for export. Whole doubles in x- arguments become integers, because
// RabbitMQ's import refuses doubles for x-message-ttl and the like. Other arguments are unchanged.
func declared(t wire.Table) wire.Table {
	t = slices.Clone(t)
	for i := range t {
		if strings.HasPrefix(t[i].Name, "x-") {
			t[i].Value = t[i].Value.ByValue()
		}
	}
	return t
}

// argumentsJSON returns stored arguments as a JSON object. Damaged ones are shown as none.
func argumentsJSON(content []byte, sorted bool) []byte {
	return appendTable(nil, table(content), sorted)
}

// lossy describes what JSON loses of stored arguments, apart from number widths, or returns "".
func lossy(content []byte) string {
	t, err := wire.ParseTable(content)
	if err != nil {
		return "damaged arguments are left out"
	}
	if name, why := lossyTable(t); why != "" {
		return "the argument " + quote(name) + " " + why
	}
	return ""
}

// lossyTable returns the first field that JSON changes, and in which way.
func lossyTable(t wire.Table) (name, why string) {
	if _, name := unrepeated(t); name != "" {
		return name, "is there several times, only the first is exported"
	}
	for i := range t {
		if why := lossyField(t[i].Value); why != "" {
			return t[i].Name, why
		}
	}
	return "", ""
}

func lossyField(v wire.Value) string {
	switch v.Kind {
	case wire.KindBinary:
		return "is a byte array and becomes a string"
	case wire.KindString:
		if !utf8.ValidString(v.Str) {
			return "holds bytes that are not UTF-8, which JSON cannot hold"
		}
	case wire.KindTimestamp, wire.KindDecimal:
		return "is a " + v.Kind.String() + " and becomes a number"
	case wire.KindFloat, wire.KindDouble:
		if math.IsNaN(v.Float) || math.IsInf(v.Float, 0) {
			return "is no number that JSON knows and becomes null"
		}
	case wire.KindTable:
		if name, why := lossyTable(v.Table); why != "" {
			return "holds " + quote(name) + ", which " + why
		}
	case wire.KindArray:
		for _, e := range v.Array {
			if why := lossyField(e); why != "" {
				return why
			}
		}
	}
	return ""
}
