package wire

import (
	"bytes"
	"hash/maphash"
	"testing"
)

// These benchmarks compare the broker's parsing with the alternatives that were rejected.

// BenchmarkFrameHeader reads frame headers with one 8-byte load, as the broker does, and byte by
// byte. Both take the same time. The parser uses no vector instructions because they could replace
// only this load: the position of each header depends on the previous one.
func BenchmarkFrameHeader(b *testing.B) {
	frames := bytes.Repeat(benchPublish, 100)
	for _, way := range []struct {
		name  string
		parse func(b []byte) (typ byte, channel uint16, size uint32)
	}{
		{"one-load", ParseFrameHeader},
		{"bytes", func(b []byte) (byte, uint16, uint32) {
			return b[0], uint16(b[1])<<8 | uint16(b[2]), uint32(b[3])<<24 | uint32(b[4])<<16 | uint32(b[5])<<8 | uint32(b[6])
		}},
	} {
		b.Run(way.name, func(b *testing.B) {
			rest := frames
			for b.Loop() {
				if len(rest) < 8 {
					rest = frames
				}
				_, _, size := way.parse(rest)
				rest = rest[FrameOverhead+size:]
			}
		})
	}
}

// BenchmarkMethodCache obtains the arguments of basic.publish by parsing, by comparing with the
// previous publish, and from a hash table of the last 256. The broker compares with the previous
// publish, which halves the cost and also yields the route. The table is slower, and would help
// only where routing keys alternate.
func BenchmarkMethodCache(b *testing.B) {
	var payloads [8][]byte
	for i := range payloads {
		frame := AppendPublish(nil, 1, "amq.direct", "some.routing.key."+string(rune('a'+i)), false)
		payloads[i] = args(frame)
	}
	exchanges := 0
	for _, keys := range []struct {
		name string
		mask int
	}{{"1-key", 0}, {"8-keys", 7}} {
		run := func(name string, get func(payload []byte) PublishArgs) {
			b.Run(keys.name+"/"+name, func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					p := get(payloads[i&keys.mask])
					exchanges += len(p.Exchange)
				}
			})
		}
		parse := func(payload []byte) PublishArgs {
			p, err := ParsePublish(payload)
			if err != nil {
				b.Fatal(err)
			}
			return p
		}
		run("parse", parse)
		var last []byte
		var parsed PublishArgs
		run("compare", func(payload []byte) PublishArgs {
			if !bytes.Equal(payload, last) {
				last = append(last[:0], payload...)
				parsed = parse(last)
			}
			return parsed
		})
		var cache [256]struct {
			payload []byte
			parsed  PublishArgs
		}
		seed := maphash.MakeSeed()
		run("hash", func(payload []byte) PublishArgs {
			e := &cache[maphash.Bytes(seed, payload)%uint64(len(cache))]
			if !bytes.Equal(payload, e.payload) {
				e.payload = bytes.Clone(payload)
				e.parsed = parse(e.payload)
			}
			return e.parsed
		})
	}
	if exchanges == 0 {
		b.Error("nothing was parsed")
	}
}
