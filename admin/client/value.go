package client

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Types that JSON lacks: {"$bytes": "base64"}, {"$timestamp": seconds}, {"$decimal": "12.50"}.
const (
	bytesMember     = "$bytes"
	timestampMember = "$timestamp"
	decimalMember   = "$decimal"
)

// maxDepth bounds how deep tables and arrays may be nested.
const maxDepth = 16

// ParseArgument parses name=value or name:=JSON. The first form infers an integer, a double (with a
// point or an exponent), a boolean or a string. name:="5" forces a string.
func ParseArgument(s string) (name string, _ *adminv1.Value, _ error) {
	name, value, ok := strings.Cut(s, "=")
	forced := strings.HasSuffix(name, ":")
	name = strings.TrimSuffix(name, ":")
	if !ok || name == "" {
		return "", nil, fmt.Errorf("%q is neither name=value nor name:=JSON", s)
	}
	if !utf8.ValidString(s) {
		return "", nil, fmt.Errorf("%q is not UTF-8", s)
	}
	if !forced {
		return name, plainValue(value), nil
	}
	v, err := ParseJSON([]byte(value))
	if err != nil {
		return "", nil, fmt.Errorf("%q: %w", s, err)
	}
	return name, v, nil
}

// ParseArguments applies ParseArgument to a list, and refuses duplicate names.
func ParseArguments(list []string) (map[string]*adminv1.Value, error) {
	if len(list) == 0 {
		return nil, nil
	}
	m := make(map[string]*adminv1.Value, len(list))
	for _, s := range list {
		name, v, err := ParseArgument(s)
		if err != nil {
			return nil, err
		}
		if m[name] != nil {
			return nil, fmt.Errorf("%q is given twice", name)
		}
		m[name] = v
	}
	return m, nil
}

func plainValue(s string) *adminv1.Value {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return intValue(n)
	}
	if strings.ContainsAny(s, ".eE") && strings.ContainsAny(s, "0123456789") && !strings.ContainsAny(s, "xXpP_") {
		if f, err := strconv.ParseFloat(s, 64); err == nil && !math.IsInf(f, 0) {
			return &adminv1.Value{Kind: &adminv1.Value_DoubleValue{DoubleValue: f}}
		}
	}
	if s == "true" || s == "false" {
		return &adminv1.Value{Kind: &adminv1.Value_BoolValue{BoolValue: s == "true"}}
	}
	return &adminv1.Value{Kind: &adminv1.Value_StringValue{StringValue: s}}
}

func intValue(n int64) *adminv1.Value {
	return &adminv1.Value{Kind: &adminv1.Value_IntValue{IntValue: n}}
}

// ParseJSON reads a value in the JSON that Plain shows.
func ParseJSON(data []byte) (*adminv1.Value, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, errors.New("is not JSON: it ends too early")
		}
		return nil, fmt.Errorf("is not JSON: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("is not JSON: something follows the value")
	}
	return valueOf(v, 0)
}

// ParseTable reads a JSON object as arguments.
func ParseTable(data []byte) (map[string]*adminv1.Value, error) {
	v, err := ParseJSON(data)
	if err != nil {
		return nil, err
	}
	if t := v.GetTableValue(); t != nil {
		return t.GetFields(), nil
	}
	return nil, errors.New(`is not a JSON object, such as {"x-max-length": 1000}`)
}

func valueOf(v any, depth int) (*adminv1.Value, error) {
	if depth > maxDepth {
		return nil, fmt.Errorf("is nested deeper than %d", maxDepth)
	}
	switch v := v.(type) {
	case nil:
		return &adminv1.Value{}, nil
	case bool:
		return &adminv1.Value{Kind: &adminv1.Value_BoolValue{BoolValue: v}}, nil
	case string:
		return &adminv1.Value{Kind: &adminv1.Value_StringValue{StringValue: v}}, nil
	case json.Number:
		return numberOf(v)
	case []any:
		a := &adminv1.Array{}
		for _, e := range v {
			item, err := valueOf(e, depth+1)
			if err != nil {
				return nil, err
			}
			a.Values = append(a.Values, item)
		}
		return &adminv1.Value{Kind: &adminv1.Value_ArrayValue{ArrayValue: a}}, nil
	case map[string]any:
		return objectOf(v, depth)
	}
	return nil, fmt.Errorf("cannot be used: %T", v)
}

func numberOf(n json.Number) (*adminv1.Value, error) {
	if !strings.ContainsAny(n.String(), ".eE") && n != "-0" { // only a double can be -0
		i, err := n.Int64()
		if err != nil {
			return nil, fmt.Errorf("%s is not within 64 bits", n)
		}
		return intValue(i), nil
	}
	f, err := n.Float64()
	if err != nil {
		return nil, fmt.Errorf("%s is not within 64 bits", n)
	}
	return &adminv1.Value{Kind: &adminv1.Value_DoubleValue{DoubleValue: f}}, nil
}

func objectOf(m map[string]any, depth int) (*adminv1.Value, error) {
	if len(m) == 1 {
		if v, err := special(m); v != nil || err != nil {
			return v, err
		}
	}
	t := &adminv1.Table{Fields: make(map[string]*adminv1.Value, len(m))}
	for name, e := range m {
		v, err := valueOf(e, depth+1)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		t.Fields[name] = v
	}
	return &adminv1.Value{Kind: &adminv1.Value_TableValue{TableValue: t}}, nil
}

// special parses $bytes, $timestamp and $decimal. It returns nil for other objects.
func special(m map[string]any) (*adminv1.Value, error) {
	for name, v := range m {
		switch name {
		case bytesMember:
			s, _ := v.(string)
			b, err := base64.StdEncoding.DecodeString(s)
			if err != nil || s == "" && v != "" {
				return nil, fmt.Errorf("%s is not base64", name)
			}
			return &adminv1.Value{Kind: &adminv1.Value_BytesValue{BytesValue: b}}, nil
		case timestampMember:
			n, _ := v.(json.Number)
			i, err := n.Int64()
			if err != nil {
				return nil, fmt.Errorf("%s is not a number of seconds", name)
			}
			return &adminv1.Value{Kind: &adminv1.Value_TimestampValue{TimestampValue: i}}, nil
		case decimalMember:
			s, ok := v.(string)
			if !ok {
				return nil, fmt.Errorf(`%s is not a text such as "12.50"`, name)
			}
			return &adminv1.Value{Kind: &adminv1.Value_DecimalValue{DecimalValue: s}}, nil
		}
	}
	return nil, nil
}

// Plain converts a value for package output.
func Plain(v *adminv1.Value) any {
	switch k := v.GetKind().(type) {
	case *adminv1.Value_BoolValue:
		return k.BoolValue
	case *adminv1.Value_IntValue:
		return k.IntValue
	case *adminv1.Value_DoubleValue:
		if math.IsNaN(k.DoubleValue) || math.IsInf(k.DoubleValue, 0) {
			return strconv.FormatFloat(k.DoubleValue, 'g', -1, 64) // JSON has no number for it
		}
		return k.DoubleValue
	case *adminv1.Value_StringValue:
		return k.StringValue
	case *adminv1.Value_BytesValue:
		return output.Object{{Name: bytesMember, Value: base64.StdEncoding.EncodeToString(k.BytesValue)}}
	case *adminv1.Value_TimestampValue:
		return output.Object{{Name: timestampMember, Value: k.TimestampValue}}
	case *adminv1.Value_DecimalValue:
		return output.Object{{Name: decimalMember, Value: k.DecimalValue}}
	case *adminv1.Value_TableValue:
		return PlainTable(k.TableValue.GetFields())
	case *adminv1.Value_ArrayValue:
		list := make([]any, 0, len(k.ArrayValue.GetValues()))
		for _, e := range k.ArrayValue.GetValues() {
			list = append(list, Plain(e))
		}
		return list
	}
	return nil
}

// PlainTable converts a table for package output, sorted by name.
func PlainTable(t map[string]*adminv1.Value) output.Object {
	o := make(output.Object, 0, len(t))
	for _, name := range slices.Sorted(maps.Keys(t)) {
		o = append(o, output.Member{Name: name, Value: Plain(t[name])})
	}
	return o
}
