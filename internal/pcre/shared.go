package pcre

import (
	"runtime"
	"sync"
	"weak"
)

// Shared is the one Matcher for all users of an expression. They must keep the pointer.
type Shared struct {
	Matcher
	Bytes int // see Size
}

// inUse maps expressions to a weak.Pointer[Shared]. An entry ends with its last user.
var inUse sync.Map

// CompileShared is Compile for an expression that many connections may use at a time. Callers that
// race for a new one may each get a copy.
func CompileShared(expr string) (*Shared, error) {
	if known, ok := inUse.Load(expr); ok {
		if s := known.(weak.Pointer[Shared]).Value(); s != nil {
			return s, nil
		}
	}
	m, err := Compile(expr)
	if err != nil {
		return nil, err
	}
	s := &Shared{m, Size(expr)}
	entry := weak.Make(s)
	inUse.Store(expr, entry)
	runtime.AddCleanup(s, func(expr string) { inUse.CompareAndDelete(expr, entry) }, expr)
	return s, nil
}
