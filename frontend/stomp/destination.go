package stomp

import (
	"bytes"
	"math"
	"strings"

	"github.com/brokerd/brokerd/amqp/wirestomp"
)

// kind is the type of a destination.
type kind uint8

const (
	toTemporary kind = iota // only in reply-to
	toExchange
	toTopic
	toQueue    // declared on first use
	toExisting // a queue that is never declared
	toReply    // likewise, and its name has no escapes
)

var prefixes = [...]string{"/temp-queue", "/exchange", "/topic", "/queue", "/amq/queue", "/reply-queue"}

const temporaryPrefix = "/temp-queue/"

// destination is a parsed destination header. It may point into the frame.
type destination struct {
	kind
	exchange []byte // empty for a queue
	key      []byte // the routing key, the binding key or the queue's name
}

// destination parses the destination of the current frame.
func (c *conn) destination() (destination, error) {
	s := c.frame.Get("destination")
	if s == nil {
		return destination{}, invalid("Missing destination", "%q must include a 'destination' header\n", c.frame.Command)
	}
	d, err := parseDestination(s)
	switch {
	case err != nil:
	case d.kind == toTemporary:
		err = invalid("Invalid destination", "'%s' is not a valid destination for '%s'\n", s, c.frame.Command)
	case max(len(d.exchange), len(d.key)) > math.MaxUint8:
		err = invalid("Invalid destination", "A name or routing key is longer than 255 bytes")
	case d.kind >= toQueue && (len(d.key) == 0 || bytes.ContainsAny(d.key, "\r\n")):
		err = invalid("Invalid destination", "The name of a queue cannot be blank or have line breaks")
	case d.kind == toTopic:
		d.exchange = c.opts.topics
	}
	return d, err
}

func parseDestination(s []byte) (destination, error) {
	slash := []byte{'/'}
	if !bytes.Contains(s, slash) {
		return destination{kind: toQueue, key: unescape(s)}, nil
	}
	for i, prefix := range &prefixes {
		rest, ok := bytes.CutPrefix(s, []byte(prefix))
		if !ok || len(rest) > 0 && rest[0] != '/' {
			continue
		}
		name, key, two := bytes.Cut(bytes.TrimPrefix(rest, slash), slash)
		switch k := kind(i); {
		case k == toReply && len(rest) > 1:
			return destination{kind: k, key: rest[1:]}, nil
		case len(name) == 0:
		case k == toExchange && !bytes.Contains(key, slash):
			return destination{k, unescape(name), unescape(key)}, nil
		case !two:
			return destination{kind: k, key: unescape(name)}, nil
		}
		return destination{}, invalid("Invalid destination", "'%s' is not a valid %s destination\n", rest, prefix[1:])
	}
	return destination{}, invalid("Unknown destination", "'%s' is not a valid destination.\nValid destination types are: %s.\n",
		s, strings.Join(prefixes[:], ", "))
}

// unescape decodes %2F, the only escape that RabbitMQ accepts in a name.
func unescape(name []byte) []byte {
	if bytes.IndexByte(name, '%') < 0 {
		return name
	}
	return bytes.ReplaceAll(name, []byte("%2F"), []byte{'/'})
}

// appendDestination appends the destination header of a delivery.
func (c *conn) appendDestination(b, exchange, key []byte) []byte {
	switch {
	case len(exchange) == 0:
		b = c.appendName(append(b, "destination:/queue"...), key)
	case bytes.Equal(exchange, c.opts.topics):
		b = c.appendName(append(b, "destination:/topic"...), key)
	default:
		if b = c.appendName(append(b, "destination:/exchange"...), exchange); len(key) > 0 {
			b = c.appendName(b, key)
		}
	}
	return append(b, '\n')
}

// appendName appends a slash and a name, percent-encoded as RabbitMQ does.
func (c *conn) appendName(b, name []byte) []byte {
	const hex = "0123456789ABCDEF"
	b = append(b, '/')
	from := 0
	for i, x := range name {
		if x == '/' || x == '%' || x < ' ' || x > math.MaxInt8 {
			b, from = append(wirestomp.AppendEscaped(b, c.frame.Version, name[from:i]), '%', hex[x>>4], hex[x&15]), i+1
		}
	}
	return wirestomp.AppendEscaped(b, c.frame.Version, name[from:])
}
