package filter

import (
	"bytes"
	"cmp"
	"math"

	"github.com/brokerd/brokerd/amqp/wire10"
)

type kind uint8

const (
	unknown kind = iota // null, or the result of an invalid operation
	boolean
	integer  // also a timestamp, in milliseconds
	unsigned // an integer above math.MaxInt64
	float
	text  // also binary data
	other // a list, map or array, which equals nothing
)

// value is an operand. The zero value is unknown.
type value struct {
	kind kind
	n    int64 // of a boolean or an integer; the bits of an unsigned
	f    float64
	text []byte
}

func truth(b bool) value {
	if b {
		return value{kind: boolean, n: 1}
	}
	return value{kind: boolean}
}

func intValue(n int64) value   { return value{kind: integer, n: n, f: float64(n)} }
func textValue(s string) value { return value{kind: text, text: []byte(s)} }

func uintValue(n uint64) value {
	if n > math.MaxInt64 {
		return value{kind: unsigned, n: int64(n), f: float64(n)}
	}
	return intValue(int64(n))
}

func floatValue(f float64) value {
	if math.IsNaN(f) {
		return value{}
	}
	return value{kind: float, f: f}
}

func valueOf(v wire10.Value) value {
	switch k := v.Kind(); {
	case k == wire10.Null:
		return value{}
	case k == wire10.Bool:
		return truth(v.Bool())
	case k <= wire10.Ulong || k == wire10.Char:
		return uintValue(v.Uint())
	case k <= wire10.Long || k == wire10.Timestamp:
		return intValue(v.Int())
	case k <= wire10.Double:
		return floatValue(v.Float())
	case k < wire10.List:
		return value{kind: text, text: v.Bytes()}
	}
	return value{kind: other}
}

func (v value) is(b bool) bool { return v.kind == boolean && (v.n != 0) == b }
func (v value) isNumber() bool { return v.kind >= integer && v.kind <= float }

// compare applies a comparison operator. Values of different types are unequal and have no order.
func compare(op string, a, b value) value {
	var order int
	switch {
	case a.kind == unknown || b.kind == unknown:
		return value{}
	case a.kind == b.kind && (a.kind == integer || a.kind == unsigned):
		order = cmp.Compare(a.n, b.n)
	case a.isNumber() && b.isNumber():
		order = cmp.Compare(a.f, b.f)
	case a.kind == text && b.kind == text:
		order = bytes.Compare(a.text, b.text)
	case a.kind == boolean && b.is(a.n != 0):
		return truth(op == "=")
	default:
		return truth(op == "<>")
	}
	// An operator is spelled with the relations that it accepts.
	relation := "<=>"[order+1]
	return truth(op[0] == relation || op[len(op)-1] == relation)
}

// calculate applies an arithmetic operator. Integers that would overflow become floats. With whole,
// the quotient of integers is an integer, as in Java.
func calculate(op byte, a, b value, whole bool) value {
	exact := a.kind == integer && b.kind == integer
	var n int64
	var f float64
	switch {
	case !a.isNumber() || !b.isNumber():
		return value{}
	case op == '+':
		n, f = a.n+b.n, a.f+b.f
	case op == '-':
		n, f = a.n-b.n, a.f-b.f
	case op == '*':
		n, f = a.n*b.n, a.f*b.f
	case b.f == 0 || op == '%' && !exact:
		return value{}
	case op == '%':
		return intValue(a.n % b.n)
	case whole && exact:
		n, f = a.n/b.n, a.f/b.f
	default:
		return floatValue(a.f / b.f)
	}
	if exact && math.Abs(f-float64(n)) < 1<<32 { // an overflow is off by at least 2^64
		return intValue(n)
	}
	return floatValue(f)
}
