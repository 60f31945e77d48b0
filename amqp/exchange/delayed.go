package exchange

import (
	"strconv"

	"github.com/brokerd/brokerd/amqp/wire"
)

// An x-delayed-message exchange (docs/behaviour.md 3.16) routes like the type in its argument x-delayed-type, and its bindings are those
// of that type. Messages with a header x-delay are kept back first; this package only says for how long.

// DelayedTypeArgument names the type that an x-delayed-message exchange routes like.
const DelayedTypeArgument = "x-delayed-type"

// DelayHeader is the header that holds a message's delay in milliseconds.
const DelayHeader = "x-delay"

// maxDelay is the longest delay in milliseconds, ten years as for other times; longer ones count as that. RabbitMQ's plugin routes a message
// at once if its delay is above 2^32-1.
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

// innerType returns the type that an x-delayed-message exchange routes like, nil if the arguments name none.
func innerType(arguments []byte) (inner *Type) {
	_ = wire.WalkTable(arguments, func(name []byte, v wire.RawValue) bool {
		if string(name) != DelayedTypeArgument {
			return true
		}
		if v.Kind == wire.KindString && string(v.Data) != Delayed {
			inner = Lookup(string(v.Data))
		}
		return false
	})
	return inner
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
	_ = wire.WalkTable(headers, func(name []byte, v wire.RawValue) bool {
		if string(name) != DelayHeader {
			return true
		}
		var n int64
		switch v.Kind {
		case wire.KindString:
			n, _ = strconv.ParseInt(string(v.Data), 10, 64) // one that is too large counts as the largest
		case wire.KindFloat, wire.KindDouble:
			if f := v.Value().Float; f > 0 { // not NaN
				n = int64(min(f, maxDelay))
			}
		default:
			n, _ = v.Int()
		}
		ms = max(0, min(n, maxDelay))
		return false
	})
	return ms
}
