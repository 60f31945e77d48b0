package exchange

import (
	"hash/maphash"

	"github.com/brokerd/brokerd/amqp/exchange/pmap"
	"github.com/brokerd/brokerd/amqp/wire"
)

// headersIndex is an inverted index from header fields to the patterns that may match them. Each
// criterion hashes to a bucket, by name and value or by name alone. Match looks up both buckets for
// each field of a message.
//
// An "all" pattern is listed under one criterion, the one whose bucket was smallest when the
// pattern was added. Buckets thus stay small as long as some field distinguishes the bindings. An
// "any" pattern is listed under all its criteria.
type headersIndex struct {
	buckets pmap.IDs[pmap.IDs[posting]] // by bucket, then by pattern number
	always  pmap.IDs[posting]           // "all" patterns without criteria
}

// posting lists a pattern in one bucket.
type posting struct {
	need    uint64 // copy of pattern.need; 0 for an "any" pattern
	pattern *pattern
}

// bucketOf returns the bucket for a name's hash and a value. Equal values share a bucket. ok is
// false for values that are indexed by name alone; their bucket is hash itself.
func bucketOf(hash uint64, v wire.RawValue) (bucket uint64, ok bool) {
	const odd = 0x9e3779b97f4a7c15
	switch v.Kind {
	case wire.KindVoid, wire.KindTable, wire.KindArray:
		return 0, false
	case wire.KindString, wire.KindBinary:
		bucket = maphash.Bytes(headerSeed, v.Data)
	default:
		n, ok := number(v.Value())
		if !ok {
			return 0, false
		}
		bucket = uint64(n)
	}
	// Round numbers differ in their upper bits only, the maps look at the lower ones first.
	bucket = (bucket ^ bucket>>32) * odd
	return (bucket ^ bucket>>29) + hash*odd, true
}

// mark returns a bucket's bit in the Bloom filters.
func mark(bucket uint64) uint64 { return 1 << (bucket >> 58) }

func (x headersIndex) with(p *pattern) headersIndex {
	if p.any {
		for i := range p.criteria {
			x.buckets = x.add(p.criteria[i].bucket, posting{0, p})
		}
		return x
	}
	if len(p.criteria) == 0 {
		x.always = x.always.With(p.number, posting{0, p})
		return x
	}
	fewest := -1
	for i := range p.criteria {
		bucket := p.criteria[i].bucket
		here, _ := x.buckets.Get(bucket)
		if fewest < 0 || here.Len() < fewest {
			fewest, p.bucket = here.Len(), bucket
		}
	}
	x.buckets = x.add(p.bucket, posting{p.need, p})
	return x
}

func (x headersIndex) add(bucket uint64, e posting) pmap.IDs[pmap.IDs[posting]] {
	here, _ := x.buckets.Get(bucket)
	return x.buckets.With(bucket, here.With(e.pattern.number, e))
}

func (x headersIndex) without(p *pattern) headersIndex {
	if p.any {
		for i := range p.criteria {
			x.buckets = x.remove(p.criteria[i].bucket, p)
		}
		return x
	}
	if len(p.criteria) == 0 {
		x.always = x.always.Without(p.number)
		return x
	}
	x.buckets = x.remove(p.bucket, p)
	return x
}

func (x headersIndex) remove(bucket uint64, p *pattern) pmap.IDs[pmap.IDs[posting]] {
	here, _ := x.buckets.Get(bucket)
	if here = here.Without(p.number); here.Len() == 0 {
		return x.buckets.Without(bucket)
	}
	return x.buckets.With(bucket, here)
}

// match appends the destinations of all patterns that the message matches, each pattern once.
func (x headersIndex) match(h *headerSet, buf []Destination) []Destination {
	x.always.Each(func(_ uint64, e posting) bool {
		buf = append(buf, e.pattern.to)
		return true
	})
	for i := range h.fields {
		if h.repeats(i) {
			continue // only the first counts
		}
		f := &h.fields[i]
		if f.bucket != f.hash {
			buf = x.matchAt(f.bucket, h, buf)
		}
		buf = x.matchAt(f.hash, h, buf)
	}
	return buf
}

func (x headersIndex) matchAt(bucket uint64, h *headerSet, buf []Destination) []Destination {
	here, ok := x.buckets.Get(bucket)
	if !ok {
		return buf
	}
	here.Each(func(_ uint64, e posting) bool {
		if e.need&^h.marks != 0 {
			return true
		}
		if e.pattern.any {
			// The pattern is in several buckets. Count it only for the first criterion that is met.
			if c := h.firstMet(e.pattern); c == nil || c.bucket != bucket {
				return true
			}
		} else if !h.meetsAll(e.pattern) {
			return true
		}
		buf = append(buf, e.pattern.to)
		return true
	})
	return buf
}
