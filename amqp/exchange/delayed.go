package exchange

import (
	"strconv"

	"github.com/brokerd/brokerd/amqp/wire"
)

// An x-delayed-message exchange (docs/behaviour.md 3.16) routes like the type in its argument
// x-delayed-type, and its bindings are those of that type. Messages with a header x-delay are kept
// back first; this package only says for how long.

// DelayedTypeArgument names the type that an x-delayed-message exchange routes like.
const DelayedTypeArgument = "x-delayed-type"

// DelayHeader is the header that holds a message's delay in milliseconds.
const DelayHeader = "x-delay"

// maxDelay is the longest delay in milliseconds, ten years as for other times; longer ones count as
// that. RabbitMQ's plugin routes a message at once if its delay is above 2^32-1.
const maxDelay = 315_360_000_000

func init() { // Lookup refers to types
	types[Delayed] = &Type{Name: Delayed, table: newDelayed, ReadsArguments: true, Repeats: true, checkExchange: checkDelayedType}
}

// TypeOf returns the type that governs an exchange's bindings: the named type, or the underlying
// type of an x-delayed-message exchange. It returns nil for an unknown type.
func TypeOf(name string, arguments []byte) *Type {
	if name == Delayed {
		return innerType(arguments)
	}
	return Lookup(name)
}

// innerType returns the type that an x-delayed-message exchange routes like, nil if the arguments
// name none.
func innerType(arguments []byte) *Type {
	v := fieldOf(arguments, DelayedTypeArgument)
	if v.Kind != wire.KindString || string(v.Data) == Delayed {
		return nil
	}
	return Lookup(string(v.Data))
}

func newDelayed(arguments []byte) Table {
	if inner := innerType(arguments); inner != nil {
		return inner.New(arguments)
	}
	return direct{}
}

func checkDelayedType(arguments wire.Table) error {
	inner := innerType(arguments.Encode())
	if inner == nil {
		return wire.Errorf(wire.PreconditionFailed, "Invalid argument, '%s' must be an existing exchange type", DelayedTypeArgument)
	}
	return inner.CheckExchange(arguments)
}

// Delay returns the x-delay in encoded headers, in milliseconds. It returns 0 if the header is
// missing, not a number or not positive. Decimal strings are accepted, and fractions are truncated.
func Delay(headers []byte) (ms int64) {
	switch v := fieldOf(headers, DelayHeader); v.Kind {
	case wire.KindString:
		ms, _ = strconv.ParseInt(string(v.Data), 10, 64) // saturates on overflow
	case wire.KindFloat, wire.KindDouble:
		if f := v.Value().Float; f > 0 { // not NaN
			ms = int64(min(f, maxDelay))
		}
	default:
		ms, _ = v.Int()
	}
	return max(0, min(ms, maxDelay))
}
