package amqp10

import (
	"bytes"
	"strconv"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/block"
)

// address is a parsed address of either of RabbitMQ's two formats.
type address struct {
	exchange, key []byte // a queue is a key of the default exchange
	form
}

// form says how the rest of an address is read.
type form struct {
	prefix    string
	queue     bool // it names a queue
	escaped   bool // version 2: percent-encoded
	declares  bool // a missing queue is made
	bySubject bool // the subject of each message is the key
	jmsTopic  bool // a message without subscribers is accepted, as JMS requires
}

var forms = [...]form{
	{prefix: "/queues/", queue: true, escaped: true},
	{prefix: "/exchanges/", escaped: true},
	{prefix: "/amq/queue/", queue: true},
	{prefix: "/queue/", queue: true, declares: true},
	{prefix: "/exchange/"},
	{prefix: "/topic/"},
	{queue: true, declares: true},
}

// parseDestination is parse for an address that a JMS client may have marked as a topic.
func (a *address) parseDestination(text []byte, topic bool) error {
	if !topic || bytes.HasPrefix(text, []byte("/")) {
		return a.parse(text)
	}
	err := a.parse(append([]byte("/topic/"), text...))
	a.jmsTopic = true
	return err
}

// parse copies the names into the buffers that a already has.
func (a *address) parse(text []byte) error {
	for _, a.form = range forms {
		if len(text) >= len(a.prefix) && string(text[:len(a.prefix)]) == a.prefix {
			break
		}
	}
	var exchange []byte
	key, valid := text[len(a.prefix):], len(text) <= maxName && utf8.Valid(text)
	switch {
	case string(text) == "/queue":
		a.form, key = form{prefix: "/queue", bySubject: true}, nil
	case a.queue:
		valid = valid && len(key) > 0 && (a.prefix != "" || key[0] != '/')
	case a.prefix == "/topic/":
		exchange = []byte("amq.topic")
	default:
		var keyed bool
		exchange, key, keyed = bytes.Cut(key, []byte("/"))
		if a.bySubject = !keyed && !a.escaped; string(exchange) == "amq.default" {
			exchange = nil
		}
		valid = valid && (len(exchange) > 0 || !a.escaped)
	}
	valid = valid && a.decode(&a.exchange, exchange) && a.decode(&a.key, key)
	if !valid {
		return failure(invalidField, "invalid address '%.200s': expected /queues/NAME, /exchanges/NAME or /exchanges/NAME/KEY, "+
			"with percent-encoded names of at most %d bytes", string(text), block.MaxNameLen)
	}
	return nil
}

// decode stores one name. Version 1 escapes only the slash.
func (f *form) decode(to *[]byte, name []byte) bool {
	b := (*to)[:0]
	for i := 0; i < len(name); i++ {
		c := name[i]
		if digits := name[i+1 : min(i+3, len(name))]; c == '%' && (f.escaped || string(digits) == "2F") {
			n, err := strconv.ParseUint(string(digits), 16, 8)
			if err != nil || len(digits) < 2 {
				return false
			}
			c, i = byte(n), i+2
		} else if c == '/' && f.escaped {
			return false
		}
		b = append(b, c)
	}
	*to = b
	return len(b) <= block.MaxNameLen
}
