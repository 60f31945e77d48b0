//go:build linux

package chaos

import (
	"context"
	"hash/crc32"
	"math/rand/v2"
	"time"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/amqp/wirestream/client"
)

// namedWriter publishes over the stream protocol under one reference. It repeats each batch on new
// connections until it is confirmed, and always sends the message before it again. The stream must
// store each message once.
type namedWriter struct {
	w            *workers
	node         *node
	stream, name string
	rng          *rand.Rand
	confirmed    int64 // the highest publishing id; they count from 1
	batch        []Op  // the messages after that
}

func (p *namedWriter) run() {
	for pause(p.w.ctx, retryPause) {
		p.write()
	}
	p.record(Unknown)
}

// record adds the batch to the history.
func (p *namedWriter) record(o Outcome) {
	for _, op := range p.batch {
		op.End, op.Outcome = p.w.history.Now(), o
		p.w.history.Add(op)
	}
	p.batch = nil
}

// write publishes on one connection until something fails.
func (p *namedWriter) write() {
	ctx, refused := context.WithCancel(p.w.ctx)
	defer refused()
	confirms := make(chan int, publishBurst+1)
	c, err := client.Dial(ctx, p.node.streams, client.Options{Timeout: patience,
		Confirmed: func(_ uint8, ids []uint64) { confirms <- len(ids) },
		Refused:   func(uint8, uint64, wirestream.Code) { refused() },
		Other: func(f wirestream.Frame) {
			if f.Key == wirestream.MetadataUpdate {
				refused()
			}
		},
	})
	if err != nil {
		return
	}
	defer c.Abort()
	defer context.AfterFunc(ctx, c.Abort)()
	if c.DeclarePublisher(0, p.name, p.stream) != nil {
		return
	}
	for pause(ctx, time.Duration(p.rng.Int64N(int64(3*publishPause)))) {
		first, messages := p.nextBatch()
		if c.Publish(0, uint64(first), messages...) != nil {
			return
		}
		for left := len(messages); left > 0; {
			select {
			case n := <-confirms:
				left -= n
			case <-c.Done():
				return
			}
		}
		p.confirmed += int64(len(p.batch))
		p.record(OK)
	}
}

// nextBatch returns the messages to send, and the publishing id of the first.
func (p *namedWriter) nextBatch() (first int64, messages [][]byte) {
	if p.batch == nil {
		for i := range 1 + p.rng.Int64N(publishBurst) {
			p.batch = append(p.batch, Op{Client: p.name, Node: p.node.index, Kind: Append, Name: p.stream,
				Message: messageID(p.name, p.confirmed+1+i), Start: p.w.history.Now()})
		}
	}
	first = max(p.confirmed, 1)
	for id := first; id <= p.confirmed+int64(len(p.batch)); id++ {
		messages = append(messages, wire10.AppendData(nil, bodyOf(messageID(p.name, id))))
	}
	return first, messages
}

// readChunks is read over the stream protocol.
func (r *streamReader) readChunks(ctx context.Context) (err error) {
	const credit = 2
	read := make(chan struct{}, credit)
	c, err := client.Dial(ctx, r.s.node.streams, client.Options{Timeout: patience,
		Delivered: func(_ uint8, chunk wirestream.Chunk, entries []byte) {
			r.recordChunk(chunk, entries)
			read <- struct{}{}
		},
		Other: func(f wirestream.Frame) {
			if f.Key == wirestream.MetadataUpdate {
				r.s.recordInterrupt(r.stream, "metadata update")
			}
		},
	})
	if err != nil {
		return err
	}
	defer c.Abort()
	defer context.AfterFunc(ctx, c.Abort)()
	err = c.Subscribe(0, r.stream, wirestream.Start{Kind: wirestream.FromOffset, Value: int64(r.next)}, credit, nil)
	for err == nil {
		select {
		case <-read:
			err = c.Credit(0, 1)
		case <-c.Done():
			err = c.Err()
		}
	}
	return err
}

// recordChunk records the messages of a chunk. Those of a malformed one have no body.
func (r *streamReader) recordChunk(chunk wirestream.Chunk, entries []byte) {
	in, intact := wirestream.Reader{Rest: entries}, crc32.ChecksumIEEE(entries) == chunk.CRC
	for i := range uint64(chunk.Entries) {
		var m wire10.Message
		if e := in.Entry(); !intact || e == nil || wire10.ParseMessage(e.Message(), &m) != nil {
			m.Data = nil
		}
		r.record(chunk.First+i, m.Data, false)
	}
}
