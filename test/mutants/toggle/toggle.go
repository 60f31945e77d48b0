// Package toggle replaces the operators of the code that test/mutants measures. Each function takes
// the number of a mutant, and computes the original result unless the environment has chosen it.
package toggle

import (
	"cmp"
	"encoding/binary"
	"os"
	"strconv"
	"sync/atomic"
)

const (
	// Chosen is the environment variable with the number of the active mutant. Numbers begin at 1.
	Chosen = "MUTANT"
	// Trace is the environment variable that names an existing file. The process appends the number
	// of each mutant that would have changed a result, in two bytes, big endian.
	Trace = "MUTANT_TRACE"
)

var (
	chosen, _ = strconv.Atoi(os.Getenv(Chosen))
	trace, _  = os.OpenFile(os.Getenv(Trace), os.O_WRONLY|os.O_APPEND, 0) // nil without the variable
	traced    [1 << 16]atomic.Bool
)

// on is called where the mutant would change a result, and reports whether it is active.
func on(id uint16) bool {
	if trace != nil && !traced[id].Load() {
		traced[id].Store(true)
		var b [2]byte
		binary.BigEndian.PutUint16(b[:], id)
		_, _ = trace.Write(b[:]) // at worst, a test that could catch the mutant is not run
	}
	return int(id) == chosen
}

type integer interface {
	~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~uintptr
}

type number interface {
	integer | ~float32 | ~float64
}

func pick[T number](id uint16, original, mutated T) T {
	if original != mutated && on(id) {
		return mutated
	}
	return original
}

// Holds is the result of a comparison, or its negation.
func Holds(id uint16, result bool) bool { return result != on(id) }

// Less is a < b, or a <= b.
func Less[T cmp.Ordered](id uint16, a, b T) bool { return a < b || (a == b && on(id)) }

// AtMost is a <= b, or a < b.
func AtMost[T cmp.Ordered](id uint16, a, b T) bool { return a < b || (a == b && !on(id)) }

// Greater is a > b, or a >= b.
func Greater[T cmp.Ordered](id uint16, a, b T) bool { return a > b || (a == b && on(id)) }

// AtLeast is a >= b, or a > b.
func AtLeast[T cmp.Ordered](id uint16, a, b T) bool { return a > b || (a == b && !on(id)) }

// Add is a + b, or a - b.
func Add[T number](id uint16, a, b T) T { return pick(id, a+b, a-b) }

// Sub is a - b, or a + b.
func Sub[T number](id uint16, a, b T) T { return pick(id, a-b, a+b) }

// Quo is a / b, or a * b.
func Quo[T number](id uint16, a, b T) T { return pick(id, a/b, a*b) }

// Rem is a % b, or a * b.
func Rem[T integer](id uint16, a, b T) T { return pick(id, a%b, a*b) }

// Mul is a * b, or a / b.
func Mul[T number](id uint16, a, b T) T {
	if (b == 0 || a*b != a/b) && on(id) {
		return a / b
	}
	return a * b
}
