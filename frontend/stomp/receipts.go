package stomp

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wirestomp"
	"github.com/brokerd/brokerd/frontend"
)

// maxReceipts is the size of receipts.due, in bytes, at which the reader waits for all of them.
const maxReceipts = 4 << 20

// receipts are those of SEND frames whose messages are not confirmed yet.
type receipts struct {
	// due has, for each in order: the sequence number in 8 bytes, the id's length in 4, the id.
	due     []byte
	drained chan struct{} // closed when due becomes empty; nil unless the reader waits
	failed  bool          // a message was refused, so a later receipt would wrongly cover it
}

// expectConfirm notes the receipt of a message before it is published, and returns the size of all.
func (c *conn) expectConfirm(seq uint64, id []byte) int {
	c.Out.Lock()
	defer c.Out.UnlockForFlush()
	r := &c.receipts
	r.due = append(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(r.due, seq), uint32(len(id))), id...)
	return len(r.due)
}

// Confirm implements frontend.Confirmer.
func (c *conn) Confirm(_, last uint64, refused []uint64, _ bool) {
	r := &c.receipts
	for len(r.due) > 0 {
		seq, id := binary.BigEndian.Uint64(r.due), r.due[12:][:binary.BigEndian.Uint32(r.due[8:])]
		if seq > last || r.failed {
			return
		}
		if _, r.failed = slices.BinarySearch(refused, seq); r.failed {
			p := fatal("Message refused", "A queue is full or unavailable, and has not accepted the message")
			p.receipt = bytes.Clone(id)
			go c.End(p) // not under the outbox's lock
			return
		}
		c.appendReceipt(id)
		r.due = r.due[12+len(id):]
	}
	if r.drained != nil {
		close(r.drained)
	}
	*r = receipts{}
}

// Return implements frontend.Confirmer. No message is mandatory.
func (c *conn) Return(uint64, block.Record) {}

// awaitReceipts blocks until all receipts of SEND frames are in the outbox.
func (c *conn) awaitReceipts() error {
	drained := make(chan struct{})
	if c.Out.Lock(); len(c.receipts.due) == 0 {
		close(drained)
	} else {
		c.receipts.drained = drained
	}
	c.Out.UnlockAndWrite()
	select {
	case <-drained:
		return nil
	case <-c.Ending():
		return frontend.ErrEnding
	}
}

func (c *conn) sendReceipt(id []byte) {
	c.Out.Lock()
	c.appendReceipt(id)
	c.Out.UnlockAndWrite()
}

// appendReceipt is called with the outbox locked.
func (c *conn) appendReceipt(id []byte) {
	c.Out.AppendOwed(func(b []byte) []byte {
		head := wirestomp.AppendHeader(append(b, "RECEIPT\n"...), c.frame.Version, "receipt-id", id)
		return append(c.endHead(head, len(b), nil), frameEnd...)
	})
}
