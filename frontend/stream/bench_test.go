package stream

import (
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	engine "github.com/brokerd/brokerd/amqp/stream"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/amqp/wirestream/client"
)

// BenchmarkLayout compares two ways to store the entries of a read: as one packed record, or as a
// record each. "store" makes the block, and "chunk" is what every reader of the block costs before
// its bytes can be written. "gzip" has all messages in one sub-batch, which both must decompress
// once, but only a packed record can keep compressed.
func BenchmarkLayout(b *testing.B) {
	const n = 250
	messages := make([][]byte, n)
	var plain []byte
	for i := range messages {
		messages[i] = fmt.Appendf(nil, `{"order":%12d,"customer":"%08x","state":"paid","currency":"EUR","amount":%12d}`, i, crc32.ChecksumIEEE(plain), i*i)
		plain = ws.AppendMessage(plain, messages[i])
	}
	for input, entries := range map[string][]byte{"plain": plain, "gzip": gzipped(messages...).Append(nil)} {
		for name, packed := range map[string]bool{"packed": true, "single": false} {
			l := &layout{packed: packed}
			must(b, l.store(entries))
			for step, run := range map[string]func() error{"store": func() error { return l.store(entries) }, "chunk": l.chunk} {
				b.Run(input+"/"+step+"/"+name, func(b *testing.B) {
					for b.Loop() {
						if err := run(); err != nil {
							b.Fatal(err)
						}
					}
					b.ReportMetric(float64(b.Elapsed())/float64(b.N*n), "ns/msg")
					b.ReportMetric(float64(l.block.Size())/n, "stored-B/msg")
				})
			}
		}
	}
}

type layout struct {
	packed bool
	packer engine.Packer
	block  block.Block
	body   []byte // of the chunk
	crc    uint32
}

func (l *layout) store(entries []byte) (err error) {
	l.block = block.Block{Records: l.block.Records[:0]}
	l.packer.Reset()
	rec := block.Record{Envelope: []byte{0}, Properties: []byte{0, 0}}
	add := func(m []byte) {
		if rec.Body = m; !l.packed {
			l.block.Append(&rec)
		}
	}
	for r := (ws.Reader{Rest: entries}); len(r.Rest) > 0 && err == nil; {
		e := r.Entry()
		if e.IsSubBatch() {
			s := e.SubBatch()
			err = convert.WalkSubBatch(convert.Gzip, s.Data, s.Count, s.Size, add)
		} else {
			add(e.Message())
		}
		if l.packed {
			l.packer.Add(engine.Entry{Wire: e})
		}
	}
	if l.packed {
		l.block.Append(new(l.packer.Record()))
	}
	return err
}

func (l *layout) chunk() error {
	var r block.Record
	l.body = l.body[:0]
	for rest := l.block.Records; len(rest) > 0; {
		n, err := block.Parse(rest, nil, &r)
		if err != nil || l.packed {
			p, _ := engine.ParsePacked(&r)
			l.body, l.crc = p.Body, p.CRC
			return err
		}
		l.body, rest = ws.AppendMessage(l.body, r.Body), rest[n:]
	}
	l.crc = crc32.ChecksumIEEE(l.body)
	return nil
}

// BenchmarkPublishAndReplay sends frames of 100 messages of 100 bytes through a socket, with at most
// 10,000 unconfirmed, and then reads them back. An operation is one frame.
func BenchmarkPublishAndReplay(b *testing.B) {
	const batch, window = 100, 100
	r := start(b, Options{})
	unconfirmed, replayed := make(chan struct{}, window), make(chan struct{})
	var c *client.Conn
	c, err := client.Dial(b.Context(), r.address(), client.Options{
		Confirmed: func(_ uint8, ids []uint64) {
			for _, id := range ids {
				if id == batch {
					<-unconfirmed
				}
			}
		},
		Delivered: func(_ uint8, k ws.Chunk, _ []byte) {
			if err := c.Credit(0, 1); err != nil || int(k.First)+int(k.Messages) == b.N*batch {
				close(replayed)
			}
		},
	})
	must(b, err)
	defer c.Abort()
	must(b, c.DeclarePublisher(0, "", "s"))
	messages := slices.Repeat([][]byte{make([]byte, 100)}, batch)
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N + window {
		if unconfirmed <- struct{}{}; i < b.N {
			must(b, c.Publish(0, 1, messages...))
		}
	}
	b.ReportMetric(float64(b.N*batch)/b.Elapsed().Seconds(), "confirmed/s")
	begin := time.Now()
	must(b, c.Subscribe(0, "s", first, 10, nil))
	<-replayed
	b.ReportMetric(float64(b.N*batch)/time.Since(begin).Seconds(), "replayed/s")
}
