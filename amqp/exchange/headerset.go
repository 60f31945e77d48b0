package exchange

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"slices"
	"sort"
	"sync"

	"github.com/brokerd/brokerd/amqp/wire"
)

// headerSet is the headers of one message, prepared for many comparisons.
type headerSet struct {
	// fields are sorted by hash, those of the same hash in the order of the table: of several
	// fields with the same name only the first counts.
	fields []headerField
	marks  uint64 // Bloom filter of all fields, see pattern.need
}

type headerField struct {
	hash   uint64 // hash of name
	bucket uint64 // see bucketOf; equals hash if only the name is indexed
	index  int    // position in the table
	name   []byte
	value  wire.RawValue
}

// keptFields bounds the memory of a pooled headerSet.
const keptFields = 1024

var headerSets = sync.Pool{New: func() any { return new(headerSet) }}

// readHeaders prepares the content of a field table; nil if it is malformed. The result refers to
// content until release.
func readHeaders(content []byte) *headerSet {
	m := headerSets.Get().(*headerSet)
	sorted := true
	err := wire.WalkTable(content, func(name []byte, v wire.RawValue) bool {
		f := headerField{hash: maphash.Bytes(headerSeed, name), index: len(m.fields), name: name, value: v}
		m.marks |= mark(f.hash)
		f.bucket = f.hash
		if bucket, ok := bucketOf(f.hash, v); ok {
			f.bucket = bucket
			m.marks |= mark(bucket)
		}
		sorted = sorted && (f.index == 0 || m.fields[f.index-1].hash <= f.hash)
		m.fields = append(m.fields, f)
		return true
	})
	if err != nil {
		m.release()
		return nil
	}
	if !sorted {
		slices.SortFunc(m.fields, func(a, b headerField) int {
			return cmp.Or(cmp.Compare(a.hash, b.hash), cmp.Compare(a.index, b.index))
		})
	}
	return m
}

// release returns m to the pool. It must not be used afterwards.
func (m *headerSet) release() {
	if cap(m.fields) > keptFields {
		return
	}
	clear(m.fields) // they refer to the message
	m.fields, m.marks = m.fields[:0], 0
	headerSets.Put(m)
}

// repeats reports whether another field with the same name comes before field i.
func (m *headerSet) repeats(i int) bool {
	return i > 0 && m.fields[i-1].hash == m.fields[i].hash && bytes.Equal(m.fields[i-1].name, m.fields[i].name)
}

// meetsAll reports whether the message has what each criterion asks for.
func (m *headerSet) meetsAll(p *pattern) bool {
	for i := range p.criteria {
		if !m.has(&p.criteria[i]) {
			return false
		}
	}
	return true
}

// firstMet returns the first criterion that the message meets, nil for none.
func (m *headerSet) firstMet(p *pattern) *criterion {
	for i := range p.criteria {
		if m.has(&p.criteria[i]) {
			return &p.criteria[i]
		}
	}
	return nil
}

func (m *headerSet) has(c *criterion) bool {
	i := sort.Search(len(m.fields), func(i int) bool { return m.fields[i].hash >= c.hash })
	for ; i < len(m.fields) && m.fields[i].hash == c.hash; i++ {
		if string(m.fields[i].name) == c.name {
			return c.equals(m.fields[i].value)
		}
	}
	return false
}

// equals reports whether v has the value of c. As in RabbitMQ, all kinds of numbers are one kind,
// timestamps among them, and so are strings and byte arrays.
func (c *criterion) equals(v wire.RawValue) bool {
	text := v.Kind == wire.KindString || v.Kind == wire.KindBinary
	switch c.value.Kind {
	case wire.KindVoid:
		return true
	case wire.KindString, wire.KindBinary:
		return text && string(v.Data) == c.value.Str
	case wire.KindTable, wire.KindArray:
		// Decoding allocates, so the usual case of the same bytes is tried first.
		return v.Kind == c.value.Kind && (bytes.Equal(v.Data, c.raw) || c.value.Equal(v.Value()))
	}
	if text || v.Kind == wire.KindTable || v.Kind == wire.KindArray {
		return false
	}
	value := v.Value()
	if n, ok := number(c.value); ok {
		m, ok := number(value)
		return ok && n == m
	}
	return c.value.Equal(value)
}

// number returns the integer that v is equal to, if there is one.
func number(v wire.Value) (n int64, ok bool) {
	if v.Kind == wire.KindTimestamp {
		return v.Int, true
	}
	return v.Whole()
}
