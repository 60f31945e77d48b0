package api

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/wire"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// object is a JSON object with ordered fields. add drops the fields that are not selected.
type object struct {
	only   *columns // nil: everything
	fields []field
}

type field struct {
	name  string
	value any
}

func newObject(only *columns, n int) *object {
	if only != nil {
		n = min(n, len(only.fields))
	}
	return &object{only: only, fields: make([]field, 0, n)}
}

func (o *object) add(name string, value any) {
	if !o.only.has(name) {
		return
	}
	if part := o.only.of(name); part != nil {
		inner, ok := value.(*object)
		if !ok {
			return
		}
		if inner = part.pick(inner); len(inner.fields) == 0 {
			return
		}
		value = inner
	}
	o.fields = append(o.fields, field{name, value})
}

// addOwner adds the owner whose files manage an object, if it has one.
func (o *object) addOwner(name string) {
	if name != "" {
		o.add("brokerd_owner", name)
	}
}

// get returns the value at a dotted path, or nil.
func (o *object) get(path string) any {
	name, rest, nested := strings.Cut(path, ".")
	for i := range o.fields {
		if o.fields[i].name != name {
			continue
		}
		if inner, ok := o.fields[i].value.(*object); ok && nested {
			return inner.get(rest)
		}
		return o.fields[i].value
	}
	return nil
}

// obj builds an object from alternating names and values.
func obj(pairs ...any) *object {
	o := newObject(nil, len(pairs)/2)
	for i := 0; i+1 < len(pairs); i += 2 {
		o.add(pairs[i].(string), pairs[i+1])
	}
	return o
}

// rawJSON is a value that is JSON already.
type rawJSON []byte

// appendJSON encodes common types directly, and others with encoding/json. Nil lists become [].
func appendJSON(b []byte, v any) []byte {
	switch v := v.(type) {
	case nil:
		return append(b, "null"...)
	case bool:
		return strconv.AppendBool(b, v)
	case int:
		return strconv.AppendInt(b, int64(v), 10)
	case int32:
		return strconv.AppendInt(b, int64(v), 10)
	case int64:
		return strconv.AppendInt(b, v, 10)
	case uint32:
		return strconv.AppendUint(b, uint64(v), 10)
	case uint64:
		return strconv.AppendUint(b, v, 10)
	case float64:
		return appendFloat(b, v)
	case string:
		return appendString(b, v)
	case rawJSON:
		return append(b, v...)
	case *object:
		if v == nil {
			return append(b, "null"...)
		}
		b = append(b, '{')
		for i := range v.fields {
			if i > 0 {
				b = append(b, ',')
			}
			b = append(appendString(b, v.fields[i].name), ':')
			b = appendJSON(b, v.fields[i].value)
		}
		return append(b, '}')
	case []*object:
		return appendList(b, v)
	case []any:
		return appendList(b, v)
	case []string:
		return appendList(b, v)
	}
	raw, err := json.Marshal(v)
	if err != nil {
		return append(b, "null"...) // NaN or infinity
	}
	return append(b, raw...)
}

func appendList[T any](b []byte, list []T) []byte {
	b = append(b, '[')
	for i, e := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendJSON(b, e)
	}
	return append(b, ']')
}

// appendFloat always writes a decimal point, by which typed clients recognize floats.
func appendFloat(b []byte, f float64) []byte {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return append(b, "0.0"...)
	}
	start := len(b)
	b = strconv.AppendFloat(b, f, 'f', -1, 64)
	if !slices.Contains(b[start:], '.') {
		b = append(b, ".0"...)
	}
	return b
}

// appendString has a fast path for strings without escapes.
func appendString(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c >= 0x7f || c == '"' || c == '\\' {
			raw, _ := json.Marshal(s) // cannot fail
			return append(b, raw...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}

// undefined represents AMQP's void.
const undefined = "undefined"

// shown returns a field table as JSON.
func shown(fields map[string]*adminv1.Value) *object {
	o := newObject(nil, len(fields))
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		o.add(name, shownValue(fields[name]))
	}
	return o
}

func shownValue(v *adminv1.Value) any {
	switch k := v.GetKind().(type) {
	case *adminv1.Value_BoolValue:
		return k.BoolValue
	case *adminv1.Value_IntValue:
		return k.IntValue
	case *adminv1.Value_DoubleValue:
		return k.DoubleValue
	case *adminv1.Value_StringValue:
		return k.StringValue
	case *adminv1.Value_BytesValue:
		if utf8.Valid(k.BytesValue) {
			return string(k.BytesValue)
		}
		return "Not UTF-8, base64 is: " + base64.StdEncoding.EncodeToString(k.BytesValue)
	case *adminv1.Value_TimestampValue:
		return k.TimestampValue
	case *adminv1.Value_DecimalValue:
		return rawJSON(k.DecimalValue)
	case *adminv1.Value_TableValue:
		return shown(k.TableValue.GetFields())
	case *adminv1.Value_ArrayValue:
		list := make([]any, len(k.ArrayValue.GetValues()))
		for i, e := range k.ArrayValue.GetValues() {
			list[i] = shownValue(e)
		}
		return list
	}
	return undefined
}

// table reads a field table from JSON. An empty list is as good as an object without fields.
func table(field string, v any) (map[string]*adminv1.Value, error) { return tableAt(field, v, 1) }

// tableAt reads a nested table. The outermost has depth 1.
func tableAt(field string, v any, depth int) (map[string]*adminv1.Value, error) {
	if list, ok := v.([]any); ok && len(list) == 0 || v == nil {
		return nil, nil
	}
	m, ok := v.(map[string]any)
	if !ok {
		return nil, bad("%s: want an object", field)
	}
	out := make(map[string]*adminv1.Value, len(m))
	for name, v := range m {
		if len(name) > 255 {
			return nil, bad("%s: got a name of %d bytes, want at most 255", field, len(name))
		}
		var err error
		if out[name], err = tableValue(field, v, depth); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// tableValue names only the outermost field in errors: a path could be as long as the request.
func tableValue(field string, v any, depth int) (*adminv1.Value, error) {
	if depth > wire.MaxDepth {
		return nil, bad("%s: want at most %d arrays and objects in each other", field, wire.MaxDepth)
	}
	switch v := v.(type) {
	case bool:
		return &adminv1.Value{Kind: &adminv1.Value_BoolValue{BoolValue: v}}, nil
	case string:
		return &adminv1.Value{Kind: &adminv1.Value_StringValue{StringValue: v}}, nil
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return &adminv1.Value{Kind: &adminv1.Value_IntValue{IntValue: n}}, nil
		}
		f, err := v.Float64()
		if err != nil {
			return nil, bad("%s: %.80s is no number of 64 bits", field, v)
		}
		return &adminv1.Value{Kind: &adminv1.Value_DoubleValue{DoubleValue: f}}, nil
	case map[string]any:
		t, err := tableAt(field, v, depth+1)
		return &adminv1.Value{Kind: &adminv1.Value_TableValue{TableValue: &adminv1.Table{Fields: t}}}, err
	case []any:
		array := &adminv1.Array{}
		for _, e := range v {
			one, err := tableValue(field, e, depth+1)
			if err != nil {
				return nil, err
			}
			array.Values = append(array.Values, one)
		}
		return &adminv1.Value{Kind: &adminv1.Value_ArrayValue{ArrayValue: array}}, nil
	}
	return nil, bad("null_not_allowed")
}
