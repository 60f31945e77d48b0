//go:build e2e

package differential

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

type object = map[string]any

// verbatim is a value that note does not format.
type verbatim string

// volatile matches the parts of a text that differ between two runs on one broker.
var volatile = regexp.MustCompile(`127\.0\.0\.1:\d+|(rabbit|member\d)@localhost|session-[\w-]+|amq\.(gen|ctag)-[\w-]+`)

// note adds a fact for each leaf of v, with its type.
func (f facts) note(path string, v any) {
	switch v := v.(type) {
	case verbatim:
		f[path] = string(v)
	case amqp.Table:
		f.note(path, object(v))
	case object:
		for name, inner := range v {
			f.note(path+"."+name, inner)
		}
		if len(v) == 0 {
			f[path] = "{}"
		}
	case []any:
		for i, inner := range v {
			f.note(fmt.Sprintf("%s[%d]", path, i), inner)
		}
		if len(v) == 0 {
			f[path] = "[]"
		}
	case string:
		if len(v) > 400 {
			v = fmt.Sprintf("%.40s... %d bytes, CRC %x", v, len(v), crc32.ChecksumIEEE([]byte(v)))
		}
		if n, err := strconv.ParseInt(v, 10, 64); err == nil {
			v = number(n)
		}
		f[path] = strconv.Quote(volatile.ReplaceAllString(v, "*"))
	case []byte:
		f.note(path, string(v))
		f[path] = "bytes" + f[path]
	case error:
		f.note(path, v.Error())
	case time.Time:
		f[path] = "time(" + number(v.UnixMilli()) + ")"
	case int64:
		f[path] = "int64(" + number(v) + ")"
	case json.Number:
		if f[path] = string(v); len(v) >= 10 && !strings.ContainsAny(string(v), ".e") {
			n, _ := v.Int64() // saturates
			f[path] = number(n)
		}
	case nil:
		f[path] = "null"
	case bool, int:
		f[path] = fmt.Sprint(v)
	default:
		f[path] = fmt.Sprintf("%T(%v)", v, v)
	}
}

// number hides a reading of the clock, but not its unit.
func number(n int64) string {
	const day = 24 * 60 * 60
	switch now := time.Now().Unix(); {
	case now-day < n && n < now+day:
		return "now in s"
	case now-day < n/1000 && n/1000 < now+day:
		return "now in ms"
	}
	return strconv.FormatInt(n, 10)
}

// show formats v for the listing of a program.
func show(v any) string {
	f, parts := facts{}, []string{}
	f.note("", v)
	for _, path := range slices.Sorted(maps.Keys(f)) {
		parts = append(parts, strings.TrimLeft(path+"="+f[path], ".="))
	}
	return strings.Join(parts, " ")
}

// Each body holds a label: the message's number, and the protocol that has published it.
var label = regexp.MustCompile(`<(\d+) (\w+)>`)

// received is a message as a client gets it.
type received struct {
	body   string
	fields object
}

// noteMessages adds the order of the messages, and their fields.
func (f facts) noteMessages(reader string, list []received) {
	order := ""
	for i, m := range list {
		found := label.FindStringSubmatch(m.body)
		if found == nil {
			found = []string{"<?>", "", "unknown"}
		}
		order += found[0]
		f.note(fmt.Sprintf("%s from %s[%d]", reader, found[2], i), m.fields)
	}
	f["messages "+reader] = "[" + order + "]"
}
