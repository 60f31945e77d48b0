package losses

import (
	"fmt"
	"iter"
	"math"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster/meta"
)

// A publisher waits for MismatchOf, so it compares only so many bytes.
const (
	MaxHeaders   = 2 << 10 // of the message
	maxArguments = 8 << 10 // of all bindings
)

// MismatchOf returns Entry.Mismatch for a message with these headers. It is "" if a binding matches, so
// that the fault lies behind it, or if there are too many to tell.
func MismatchOf(bindings iter.Seq[*meta.Binding], headers []byte) (text string) {
	least, compared := math.MaxInt, 0
	for b := range bindings {
		if compared += len(b.Arguments); compared > maxArguments {
			return ""
		}
		list := exchange.Mismatches(b.Arguments, headers)
		if len(list) == 0 {
			return ""
		}
		distance, shown := 0, list[0]
		for _, m := range list {
			if m.OnlyType {
				shown = m
			} else {
				distance++
			}
		}
		if distance < least {
			least, text = distance, fmt.Sprintf("one missed the binding to '%s' because %v", b.Destination, shown)
		}
	}
	return text
}
