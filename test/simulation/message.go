package simulation

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/brokerd/brokerd/test/contract"
)

// Routing keys.
const (
	keyPrefix  = "lane.v1."
	strayKey   = "stray" // reaches no queue
	groupCount = 3
)

// body repeats the id of a message. A negative size cuts it short.
func body(m contract.Message) []byte {
	head := fmt.Appendf(nil, "%s %d\n", m.ID, m.Size)
	return bytes.Repeat(head, 1+max(m.Size, 0)/len(head))
}

// identify returns the id of the message that has this body, or else a description of the body.
func identify(b []byte) string {
	head, _, _ := bytes.Cut(b, []byte("\n"))
	id, number, _ := bytes.Cut(head, []byte(" "))
	size, err := strconv.Atoi(string(number))
	if err != nil || size < 0 || size > len(b) || !bytes.Equal(b, body(contract.Message{ID: string(id), Size: size})) {
		return fmt.Sprintf("%d damaged bytes %.40q", len(b), b)
	}
	return string(id)
}

// label is identify for a body that may also be a bare id, as those of most workloads are.
func label(b []byte) string {
	if len(b) < 200 && !bytes.Contains(b, []byte("\n")) {
		return string(b)
	}
	return identify(b)
}

// Headers, and the names of properties in STOMP.
const (
	dedupHeader   = "identity"
	shovelMark    = "x-shovel-redelivered"
	noteHeader    = "note"
	contentType   = "content-type"
	correlationID = "correlation-id"
	priority      = "priority"
	persistent    = "persistent"
)

// text returns a string or the bytes of one, and "" for nil.
func text(v any) string {
	if v == nil {
		return ""
	}
	return fmt.Sprintf("%s", v)
}

func headers(m contract.Message) map[string]any {
	h := map[string]any{dedupHeader: m.ID, noteHeader: m.Properties[noteHeader]}
	if m.Delay > 0 {
		h["x-delay"] = m.Delay.Milliseconds()
	}
	return h
}

// expiration returns the property of AMQP 0-9-1.
func expiration(m contract.Message) string {
	if m.TTL == 0 {
		return ""
	}
	return strconv.FormatInt(m.TTL.Milliseconds(), 10)
}
