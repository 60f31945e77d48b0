package exchange

import (
	"encoding/binary"
	"hash/maphash"
	"strings"

	"github.com/brokerd/brokerd/amqp/exchange/pmap"
	"github.com/brokerd/brokerd/amqp/wire"
)

// headers routes by the fields of the message's headers. The binding argument x-match says how many
// of the other arguments must be met: "all" (also without x-match) and "any" leave out arguments
// whose names begin with "x-", "all-with-x" and "any-with-x" leave out x-match alone. An argument
// of type void is met by any value.
type headers struct {
	bindings pmap.Strings[headersBinding] // by identity
	index    headersIndex
	next     uint64 // number of the next pattern
	n        int
}

// headersBinding is one or more bindings that differ in their key only, which does not matter here.
type headersBinding struct {
	pattern *pattern
	count   int
}

// pattern is the compiled form of a binding. It is immutable once a table has it.
type pattern struct {
	to     Destination
	number uint64 // unique in the table
	any    bool
	// need is a Bloom filter with one bit for each criterion, see mark. A message can meet all
	// criteria only if it has all these bits, which decides most comparisons.
	need     uint64
	criteria []criterion
	bucket   uint64 // its index bucket, if all criteria must match
}

// criterion is one binding argument.
type criterion struct {
	hash   uint64 // of name
	bucket uint64 // see bucketOf
	name   string
	value  wire.Value
	raw    []byte // encoded value
}

var headerSeed = maphash.MakeSeed()

func (t headers) Len() int { return t.n }

// identity is the same for bindings that this table need not tell apart.
func identity(b Binding) string {
	id := binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(b.Arguments)), b.To.ID())
	return string(append(id, wire.Canonical(b.Arguments)...))
}

func (t headers) With(b Binding) Table {
	t.n++
	key := identity(b)
	if same, ok := t.bindings.Get(key); ok {
		same.count++
		t.bindings = t.bindings.With(key, same)
		return t
	}
	p := compile(b)
	p.number = t.next
	t.next++
	t.index = t.index.with(p)
	t.bindings = t.bindings.With(key, headersBinding{p, 1})
	return t
}

func (t headers) Without(b Binding) Table {
	key := identity(b)
	same, ok := t.bindings.Get(key)
	if !ok {
		return t
	}
	t.n--
	if same.count > 1 {
		same.count--
		t.bindings = t.bindings.With(key, same)
		return t
	}
	t.bindings = t.bindings.Without(key)
	t.index = t.index.without(same.pattern)
	return t
}

const xMatch = "x-match"

// parseXMatch returns what a value of x-match means. ok is false for values that are not defined.
func parseXMatch(v string) (any, withX, ok bool) {
	switch v {
	case "all":
		return false, false, true
	case "any":
		return true, false, true
	case "all-with-x":
		return false, true, true
	case "any-with-x":
		return true, true, true
	}
	return false, false, false
}

// checkXMatch accepts bindings without x-match or with one that is defined.
func checkXMatch(_ string, arguments wire.Table) error {
	v, ok := arguments.Get(xMatch)
	if !ok {
		return nil
	}
	if v.Kind != wire.KindString {
		return wire.Errorf(wire.PreconditionFailed, "Invalid x-match field type %s (value %s); expected longstr", v.Kind, wire.ErlangTerm(v))
	}
	if _, _, ok := parseXMatch(v.Str); !ok {
		return wire.Errorf(wire.PreconditionFailed,
			"Invalid x-match field value %s; expected all, any, all-with-x, or any-with-x", wire.ErlangTerm(v))
	}
	return nil
}

// compile makes a pattern. Arguments that cannot be read are no criteria: errors are dropped here
// because arguments were decoded once before they came into a Binding.
func compile(b Binding) *pattern {
	p := &pattern{to: b.To}
	withX := false
	if v := fieldOf(b.Arguments, xMatch); v.Kind == wire.KindString {
		p.any, withX, _ = parseXMatch(string(v.Data))
	}
	_ = wire.WalkTable(b.Arguments, func(name []byte, v wire.RawValue) bool {
		s := string(name)
		if s == xMatch || !withX && strings.HasPrefix(s, "x-") {
			return true
		}
		c := criterion{hash: maphash.String(headerSeed, s), name: s, value: v.Value(), raw: append([]byte(nil), v.Data...)}
		c.bucket = c.hash
		if bucket, ok := bucketOf(c.hash, v); ok {
			c.bucket = bucket
		}
		p.need |= mark(c.bucket)
		p.criteria = append(p.criteria, c)
		return true
	})
	return p
}

func (t headers) Basis() Basis { return ByMessage }

func (t headers) Match(buf []Destination, m *Message) []Destination {
	if t.n == 0 {
		return buf
	}
	h := readHeaders(m.Headers)
	if h == nil {
		return buf
	}
	buf = t.index.match(h, buf)
	h.release()
	return buf
}
