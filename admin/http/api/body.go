package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	nethttp "net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/jsonsize"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// fields is the JSON object in the body of a request. Its methods return the zero value for a field
// that is missing or wrong, and keep the first mistake in err. A handler reads all fields that it
// needs, and must check err before it acts on them.
type fields struct {
	values map[string]any
	err    error
}

// refuse records a mistake, unless there is an earlier one.
func (f *fields) refuse(format string, args ...any) { f.err = cmp.Or(f.err, bad(format, args...)) }

func (c *call) read() ([]byte, error) {
	most := c.api.MaxBody
	body, err := io.ReadAll(io.LimitReader(c.r.Body, most+1))
	if tooLarge := (*nethttp.MaxBytesError)(nil); errors.As(err, &tooLarge) {
		return nil, bad("the request has more than %d bytes", tooLarge.Limit)
	}
	if err != nil {
		return nil, bad("the request ended early: %v", err)
	}
	// it would cancel a slow handler
	_ = nethttp.NewResponseController(c.w).SetReadDeadline(time.Time{})
	if int64(len(body)) > most {
		// many clients read only after sending everything
		_, _ = io.CopyN(io.Discard, c.r.Body, most)
		return nil, bad("Exceeded HTTP request body size limit: http.max_body is %d bytes", most)
	}
	return body, c.ctx().Err()
}

var errTooWide = bad("want at most %d values in a request or a definition", wire.MaxValues)

// fields reads the body, which must be a JSON object with the required fields. An empty body counts
// as an empty object.
func (c *call) fields(required ...string) *fields {
	body, err := c.read()
	if err != nil {
		return &fields{err: err}
	}
	if jsonsize.Values(body) > wire.MaxRequestValues {
		return &fields{err: errTooWide}
	}
	v, err := decode(body)
	if err != nil {
		return &fields{err: errNotJSON}
	}
	f := &fields{}
	switch v := v.(type) {
	case nil:
	case map[string]any:
		f.values = v
	case string:
		f.refuse("invalid payload: the request body JSON-decoded to a string. Is the input doubly-JSON-encoded?")
	default:
		f.err = errNotJSON
	}
	if lacking := slices.DeleteFunc(required, f.has); len(lacking) > 0 {
		f.refuse("missing: %s", strings.Join(lacking, ", "))
	}
	return f
}

// has reports whether a field is present, even as null.
func (f *fields) has(name string) bool {
	_, ok := f.values[name]
	return ok
}

// table returns a field that is an AMQP field table.
func (f *fields) table(name string) map[string]*adminv1.Value {
	t, err := table(name, f.values[name])
	f.err = cmp.Or(f.err, err)
	return t
}

// trim drops a byte order mark and white space around a body.
func trim(body []byte) []byte { return bytes.TrimSpace(bytes.TrimPrefix(body, []byte("\uFEFF"))) }

// decode parses one JSON value, or returns nil for an empty body. Numbers stay json.Number.
func decode(body []byte) (v any, err error) {
	body = trim(body)
	if len(body) == 0 {
		return nil, nil
	}
	if !utf8.Valid(body) {
		return nil, errNotJSON
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errNotJSON
	}
	return v, nil
}

// text returns a string, empty for none.
func (f *fields) text(name string) string {
	switch v := f.values[name].(type) {
	case nil:
		return ""
	case string:
		return v
	case json.Number:
		return v.String()
	}
	f.refuse("%s: want a string", name)
	return ""
}

// flag returns a boolean, which rabbitmqadmin sends as a string; false for none.
func (f *fields) flag(name string) bool {
	switch v := f.values[name].(type) {
	case nil:
		return false
	case bool:
		return v
	case string:
		if v == "true" || v == "false" {
			return v == "true"
		}
	}
	f.refuse("%s: got %.80s, want true or false", name, f.raw(name))
	return false
}

// number returns an integer, which rabbitmqadmin sends as a string; 0 for none.
func (f *fields) number(name string) int64 {
	var digits string
	switch v := f.values[name].(type) {
	case nil:
		return 0
	case json.Number:
		digits = v.String()
	case string:
		digits = v
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil {
		f.refuse("%s: got %.80s, want an integer", name, f.raw(name))
		return 0
	}
	return n
}

// raw returns a field as compact JSON.
func (f *fields) raw(name string) []byte { return appendJSON(nil, f.values[name]) }

// tags accepts a list or a comma-separated string.
func (f *fields) tags(name string) []string {
	const most = 1000 // far more than the broker accepts; finding repeats takes quadratic time
	if bytes.Count(f.raw(name), []byte(",")) > most {
		f.refuse("%s: too many", name)
		return nil
	}
	var list []string
	add := func(tag string) {
		if tag = strings.TrimSpace(tag); tag != "" && !slices.Contains(list, tag) {
			list = append(list, tag)
		}
	}
	switch v := f.values[name].(type) {
	case string:
		for tag := range strings.SplitSeq(v, ",") {
			add(tag)
		}
		return list
	case []any:
		for _, e := range v {
			tag, ok := e.(string)
			if !ok {
				f.refuse("%s: want a list of strings", name)
				return nil
			}
			add(tag)
		}
		return list
	}
	f.refuse("%s: want a list, or a string with commas", name)
	return nil
}

// string returns a field that must be a JSON string. Unlike text, it refuses null and numbers.
func (f *fields) string(name string) string {
	s, ok := f.values[name].(string)
	if !ok {
		f.refuse("%s: want a string", name)
	}
	return s
}
