package link

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/redact"
	"github.com/brokerd/brokerd/internal/shell"
)

// maxURIs bounds a list of URIs.
const maxURIs = 32

// Fields reads the JSON object that defines a link. Its methods return the default for a key that
// is absent, null or wrong, and keep the first mistake for Err. No error quotes a value.
type Fields struct {
	entity string
	values map[string]any
	known  map[string]bool
	err    error
}

// ReadFields parses a definition. entity names it in errors.
func ReadFields(entity string, definition []byte) *Fields {
	f := &Fields{entity: entity, known: make(map[string]bool)}
	d := json.NewDecoder(bytes.NewReader(definition))
	d.UseNumber()
	if d.Decode(&f.values) != nil {
		f.Fail("value", "a JSON object")
	}
	return f
}

// Fail records a mistake.
func (f *Fields) Fail(key, want string) {
	if f.err == nil {
		f.err = &cluster.ArgumentError{Entity: f.entity, Field: key, Want: want}
	}
}

// UnknownKey is the Value of an error about a key that does not exist. Its Want lists those that do.
const UnknownKey = "an unknown key"

// Err returns a *cluster.ArgumentError for a key that no method has asked for, or else for the
// first mistake. The unknown key comes first because a misspelled key is also a missing one.
func (f *Fields) Err() error {
	for _, key := range slices.Sorted(maps.Keys(f.values)) {
		if !f.known[key] {
			return &cluster.ArgumentError{Entity: f.entity, Field: fmt.Sprintf("%.80s", redact.Passwords(key)),
				Value: UnknownKey, Want: "one of " + strings.Join(slices.Sorted(maps.Keys(f.known)), ", ")}
		}
	}
	return f.err
}

// Value returns a value as package json decodes it, with json.Number for numbers.
func (f *Fields) Value(key string) any {
	f.known[key] = true
	return f.values[key]
}

// Has reports whether key has a value.
func (f *Fields) Has(key string) bool { return f.Value(key) != nil }

func field[T any](f *Fields, key, want string) T {
	v, ok := f.Value(key).(T)
	if !ok && f.Has(key) {
		f.Fail(key, want)
	}
	return v
}

// Text returns a string.
func (f *Fields) Text(key string) string { return field[string](f, key, "a string") }

// Bool returns a boolean.
func (f *Fields) Bool(key string) bool { return field[bool](f, key, "true or false") }

// Name returns a string that fits the name of a queue or a routing key.
func (f *Fields) Name(key string) string {
	s := f.Text(key)
	if len(s) > 255 || strings.ContainsAny(s, "\r\n") {
		f.Fail(key, "at most 255 bytes without line breaks")
		return ""
	}
	return s
}

// Int returns a whole number.
func (f *Fields) Int(key string, otherwise, least, most int64) int64 {
	if !f.Has(key) {
		return otherwise
	}
	number, _ := f.Value(key).(json.Number)
	n, err := number.Int64()
	if err != nil || n < least || n > most {
		f.Fail(key, fmt.Sprintf("a whole number from %d to %d", least, most))
		return otherwise
	}
	return n
}

// OneOf returns one of the choices, of which the first is the default.
func (f *Fields) OneOf(key string, choices ...string) string {
	s := f.Text(key)
	if slices.Contains(choices, s) {
		return s
	}
	if f.Has(key) {
		f.Fail(key, "one of "+strings.Join(choices, ", "))
	}
	return choices[0]
}

// AckMode returns an AckMode, by default OnConfirm.
func (f *Fields) AckMode(key string) AckMode {
	return AckMode(slices.Index(ackModes, f.OneOf(key, ackModes...)))
}

// URIs returns a URI or a list of them. The key is required.
func (f *Fields) URIs(key string) (uris []URI) {
	list, ok := f.Value(key).([]any)
	if !ok && f.Has(key) {
		list = []any{f.Value(key)}
	}
	if len(list) == 0 || len(list) > maxURIs {
		f.Fail(key, fmt.Sprintf("a URI, or a list of 1 to %d", maxURIs))
		return nil
	}
	for _, v := range list {
		s, _ := v.(string)
		u, err := ParseURI(s)
		if err != nil {
			f.Fail(key, "an AMQP URI, but "+err.Error())
			return nil
		}
		uris = append(uris, u)
	}
	return uris
}

// Table returns an object as a field table.
func (f *Fields) Table(key string) wire.Table {
	if list, ok := f.Value(key).([]any); ok && len(list) == 0 {
		return nil // RabbitMQ exports an empty object as a list
	}
	t := f.convert(key, field[map[string]any](f, key, "an object")).Table
	if _, err := wire.ParseTable(t.Encode()); err != nil {
		f.Fail(key, fmt.Sprintf("at most %d levels", wire.MaxDepth))
	}
	return t
}

func (f *Fields) convert(key string, v any) wire.Value {
	switch v := v.(type) {
	case string:
		return wire.String(v)
	case bool:
		return wire.Bool(v)
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return wire.Int64(n)
		}
		x, err := v.Float64()
		if err != nil {
			f.Fail(key, "numbers that fit 64 bits")
		}
		return wire.Double(x)
	case []any:
		list := make([]wire.Value, len(v))
		for i := range v {
			list[i] = f.convert(key, v[i])
		}
		return wire.ArrayValue(list...)
	case map[string]any:
		var t wire.Table
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if len(name) > 255 {
				f.Fail(key, "names of at most 255 bytes")
			}
			t = append(t, wire.Field{Name: name, Value: f.convert(key, v[name])})
		}
		return wire.TableValue(t)
	}
	return wire.Void()
}

// WhyDisabled returns Job.Disabled for a shovel or an upstream. It returns "" if p is enabled.
func WhyDisabled(clusterID string, p *meta.Parameter) string {
	if p.Enabled() {
		return ""
	}
	return "it was stored by an earlier release or held back; review it, then start it with: " + EnableCommand(clusterID, p).String()
}

// EnableCommand returns the command that starts a shovel or an upstream.
func EnableCommand(clusterID string, p *meta.Parameter) shell.Command {
	if p.Component == "shovel" {
		return shell.Offer(clusterID, "shovels enable", p.Name).In(p.VHost)
	}
	return shell.Offer(clusterID, "federation enable", p.Name).In(p.VHost)
}
