package queue

import (
	"bytes"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
)

// holder keeps the pieces that it gets.
type holder struct {
	sink
	pieces []Piece
}

func (h *holder) Deliver(_ *Consumer, pieces []Piece) { h.pieces = append(h.pieces, pieces...) }

// TestBufferOfBody publishes a message whose body is in a buffer: this is for another one when log,
// queue and consumer are done with it.
func TestBufferOfBody(t *testing.T) {
	const size = 555_555
	for _, persistent := range []bool{false, true} {
		log := newScriptLog()
		q := newQueue(log, NewMemory(1<<30, 0))
		h := &holder{sink: sink{room: -1}}
		c := consume(t, q, h)
		buffer := block.NewBuffer(size)
		body := append(buffer.Bytes(), bytes.Repeat([]byte{7}, size)...)
		r := *rec(1, 16, persistent)
		r.Body = body
		p := &Publication{Buffer: buffer}
		p.Block.Append(&r)
		q.Publish(p)
		settled(q)
		if len(h.pieces) != 1 || h.pieces[0].Buffer != buffer {
			t.Fatalf("persistent %v: got %d pieces", persistent, len(h.pieces))
		}
		free := func() bool {
			b := block.NewBuffer(size)
			defer b.Done()
			return b == buffer
		}
		ack(q, c, h.pieces[0].First, h.pieces[0].First)
		settled(q)
		log.flush(q)
		if free() {
			t.Fatalf("persistent %v: the buffer was given away while the consumer has it", persistent)
		}
		if got := h.pieces[0].Tail; !bytes.Equal(got, bytes.Repeat([]byte{7}, size)) {
			t.Errorf("persistent %v: the body has changed", persistent)
		}
		h.pieces[0].Buffer.Done()
		if !free() {
			t.Errorf("persistent %v: nobody has the buffer, and it is not used again", persistent)
		}
		q.Drop()
		settled(q)
	}
}
