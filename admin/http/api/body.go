package api

import (
	"bytes"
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
)

// fields are the members of a request's body. Unknown ones are ignored: clients send more than a route needs.
type fields map[string]any

// read reads the whole body of the request.
func (c *call) read() ([]byte, error) {
	most := c.api.MaxBody
	body, err := io.ReadAll(io.LimitReader(c.r.Body, most+1))
	if tooLarge := (*nethttp.MaxBytesError)(nil); errors.As(err, &tooLarge) {
		return nil, bad("the request has more than %d bytes", tooLarge.Limit)
	}
	if err != nil {
		return nil, bad("the request ended early: %v", err)
	}
	_ = nethttp.NewResponseController(c.w).SetReadDeadline(time.Time{}) // it would end the request, however long that takes
	if int64(len(body)) > most {
		_, _ = io.CopyN(io.Discard, c.r.Body, most) // many clients read no answer before they have sent everything
		return nil, bad("Exceeded HTTP request body size limit: http.max_body is %d bytes", most)
	}
	return body, c.ctx().Err()
}

var errTooWide = bad("want at most %d values in a request or a definition", wire.MaxValues)

// fields reads the body as an object. None and null are as good as an empty one. required are the names that must be there.
func (c *call) fields(required ...string) (fields, error) {
	body, err := c.read()
	if err != nil {
		return nil, err
	}
	if jsonsize.Values(body) > wire.MaxRequestValues {
		return nil, errTooWide
	}
	v, err := decode(body)
	if err != nil {
		return nil, errNotJSON
	}
	var f fields
	switch v := v.(type) {
	case nil:
	case map[string]any:
		f = v
	case string:
		return nil, bad("invalid payload: the request body JSON-decoded to a string. Is the input doubly-JSON-encoded?")
	default:
		return nil, errNotJSON
	}
	lacking := slices.DeleteFunc(required, func(name string) bool { _, ok := f[name]; return ok })
	if len(lacking) > 0 {
		return nil, bad("missing: %s", strings.Join(lacking, ", "))
	}
	return f, nil
}

// trim drops a byte order mark and white space around a body.
func trim(body []byte) []byte { return bytes.TrimSpace(bytes.TrimPrefix(body, []byte("\uFEFF"))) }

// decode reads one JSON value, nil for nothing. Numbers stay as they are written.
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
func (f fields) text(name string) (string, error) {
	switch v := f[name].(type) {
	case nil:
		return "", nil
	case string:
		return v, nil
	case json.Number:
		return v.String(), nil
	}
	return "", bad("%s: want a string", name)
}

// flag returns a boolean, which rabbitmqadmin sends as a string; false for none.
func (f fields) flag(name string) (bool, error) {
	switch v := f[name].(type) {
	case nil:
		return false, nil
	case bool:
		return v, nil
	case string:
		if v == "true" || v == "false" {
			return v == "true", nil
		}
	}
	return false, bad("%s: got %.80s, want true or false", name, appendJSON(nil, f[name]))
}

// number returns an integer, which rabbitmqadmin sends as a string; 0 for none.
func (f fields) number(name string) (int64, error) {
	var digits string
	switch v := f[name].(type) {
	case nil:
		return 0, nil
	case json.Number:
		digits = v.String()
	case string:
		digits = v
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil {
		return 0, bad("%s: got %.80s, want an integer", name, appendJSON(nil, f[name]))
	}
	return n, nil
}

// raw returns a value as JSON, as it came but for white space.
func (f fields) raw(name string) []byte { return appendJSON(nil, f[name]) }

// tags returns a list of tags: a list, or one string with commas.
func (f fields) tags(name string) ([]string, error) {
	const most = 1000 // far more than the broker accepts; finding repeats takes quadratic time
	if bytes.Count(f.raw(name), []byte(",")) > most {
		return nil, bad("%s: too many", name)
	}
	var list []string
	add := func(tag string) {
		if tag = strings.TrimSpace(tag); tag != "" && !slices.Contains(list, tag) {
			list = append(list, tag)
		}
	}
	switch v := f[name].(type) {
	case string:
		for tag := range strings.SplitSeq(v, ",") {
			add(tag)
		}
		return list, nil
	case []any:
		for _, e := range v {
			tag, ok := e.(string)
			if !ok {
				return nil, bad("%s: want a list of strings", name)
			}
			add(tag)
		}
		return list, nil
	}
	return nil, bad("%s: want a list, or a string with commas", name)
}
