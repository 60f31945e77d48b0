package simulation

import (
	"bytes"
	"fmt"
	"strconv"
	"time"
)

// A message is what a publisher sends. Its body repeats its id.
type message struct {
	id       string
	size     int
	key      string // the routing key, and the message group
	priority uint8
	ttl      time.Duration
	delay    time.Duration
}

// Routing keys.
const (
	keyPrefix  = "lane.v1."
	strayKey   = "stray" // reaches no queue
	groupCount = 3
)

func (m message) body() []byte {
	head := fmt.Appendf(nil, "%s %d\n", m.id, m.size)
	return bytes.Repeat(head, 1+m.size/len(head))
}

// identify returns the id of the message that has this body, or else a description of the body.
func identify(body []byte) string {
	head, _, _ := bytes.Cut(body, []byte("\n"))
	id, number, _ := bytes.Cut(head, []byte(" "))
	size, err := strconv.Atoi(string(number))
	if err != nil || size < 0 || size > len(body) || !bytes.Equal(body, message{id: string(id), size: size}.body()) {
		return fmt.Sprintf("%d damaged bytes %.40q", len(body), body)
	}
	return string(id)
}

const dedupHeader = "identity"

func (m message) headers() map[string]any {
	h := map[string]any{dedupHeader: m.id}
	if m.delay > 0 {
		h["x-delay"] = m.delay.Milliseconds()
	}
	return h
}

// expiration returns the property of AMQP 0-9-1.
func (m message) expiration() string {
	if m.ttl == 0 {
		return ""
	}
	return strconv.FormatInt(m.ttl.Milliseconds(), 10)
}
