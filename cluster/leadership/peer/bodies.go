package peer

import (
	"fmt"
	"time"

	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/internal/budget"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// sentBodies lets a body that several queues share cross one direction of a link once. The last few
// tails are recognized by their address, which needs no copy at either end, and other bodies by their
// content.
type sentBodies struct {
	recent recentBodies
	tally  *budget.Tally // of recent
	used   time.Time     // when the last tail was sent
	packer bodypack.Packer
}

// open counts the bodies in memory, which may be nil, until close.
func (b *sentBodies) open(memory *budget.Budget) {
	b.tally, b.packer.Window.Tally = memory.OpenTally(budget.SentBodies), memory.OpenTally(budget.SentBodies)
}

// close may run while the writer is still at work.
func (b *sentBodies) close() {
	b.tally.Close()
	b.packer.Window.Tally.Close()
}

// expire forgets the bodies by the rules of Packer.Expire, and reports whether the next frame must tell
// the receiver to do the same. Before clearingProtocol, both ends keep the recent tails for good.
func (b *sentBodies) expire(protocol uint32) bool {
	expired := b.packer.Expire()
	if protocol < clearingProtocol || b.recent[0] == nil {
		return expired
	}
	excessive := b.recent[1] != nil && b.tally.Excessive()
	if !expired && !excessive && time.Since(b.used) < bodypack.IdleTime {
		return false
	}
	b.packer.Clear()
	b.recent = recentBodies{}
	b.tally.Set(0)
	return true
}

// sendTail is recentBodies.send.
func (b *sentBodies) sendTail(body []byte) (tail []byte, again uint32) {
	if len(body) == 0 {
		return nil, 0
	}
	tail, again = b.recent.send(body)
	b.used = time.Now()
	b.tally.Set(b.recent.bytes())
	return tail, again
}

// packPublish removes the bodies from p that the other node has.
func (b *sentBodies) packPublish(p *peerv1.Publish, protocol uint32) {
	p.Tail, p.TailAgain = b.sendTail(p.Tail)
	if protocol >= packingProtocol {
		p.Marks, p.TailMarks = b.pack(&p.Records, &p.Tail, p.Count)
	}
}

// packDeliver is the like for a delivery.
func (b *sentBodies) packDeliver(d *peerv1.Deliver, protocol uint32) {
	d.Tail, d.TailAgain = b.sendTail(d.Tail)
	if protocol >= packingProtocol {
		d.Marks, d.TailMarks = b.pack(&d.Records, &d.Tail, d.Count)
	}
}

func (b *sentBodies) pack(records, tail *[]byte, count uint32) (marks, tailMarks []byte) {
	if !bodypack.Likely(len(*records)+len(*tail), int(count)) {
		return nil, nil
	}
	var finder bodypack.Finder
	*records, marks = b.packer.Pack(*records, finder.Append(nil, *records, 0))
	*tail, tailMarks = b.packer.Pack(*tail, finder.Append(nil, *tail, 0))
	return marks, tailMarks
}

// receivedBodies is the other end of sentBodies.
type receivedBodies struct {
	recent recentBodies
	tally  *budget.Tally // of recent
	window bodypack.Window
}

// open counts the bodies in memory, which may be nil, until close.
func (b *receivedBodies) open(memory *budget.Budget) {
	b.tally, b.window.Tally = memory.OpenTally(budget.ReceivedBodies), memory.OpenTally(budget.ReceivedBodies)
}

// close may run while the reader is still at work.
func (b *receivedBodies) close() {
	b.tally.Close()
	b.window.Tally.Close()
}

// clear follows sentBodies.expire.
func (b *receivedBodies) clear(protocol uint32) {
	b.window.Clear()
	if protocol >= clearingProtocol {
		b.recent = recentBodies{}
		b.tally.Set(0)
	}
}

// receiveTail is recentBodies.received.
func (b *receivedBodies) receiveTail(tail []byte, again uint32) ([]byte, error) {
	body, err := b.recent.received(tail, again)
	if len(tail) > 0 {
		b.tally.Set(b.recent.bytes())
	}
	return body, err
}

// unpack puts back the bodies that were recognized by their content. It precedes receiveTail.
func (b *receivedBodies) unpack(records, tail *[]byte, marks, tailMarks []byte) (err error) {
	if len(marks)+len(tailMarks) == 0 {
		return nil
	}
	if *records, err = b.window.Unpack(*records, marks); err != nil {
		return err
	}
	*tail, err = b.window.Unpack(*tail, tailMarks)
	return err
}

// recentBodies lets a large body that several queues share cross a link once, and stay shared on
// the other node. Both ends remember the last bodies of one direction, newest first, in the order of
// the wire. Bodies that travel in chunks do not count, which bounds the memory.
//
// A body is recognized by its address. That is safe because a link never releases its reference to
// a block.Buffer, so the bytes are not reused.
type recentBodies [4][]byte

// send returns what to send for a body: itself, or its place among the recent ones, from 1.
func (r *recentBodies) send(body []byte) (tail []byte, again uint32) {
	if len(body) == 0 {
		return nil, 0
	}
	for i, b := range r {
		if len(b) == len(body) && &b[0] == &body[0] {
			return nil, uint32(i + 1)
		}
	}
	r.add(body)
	return body, 0
}

// received returns the body for the results of send.
func (r *recentBodies) received(tail []byte, again uint32) ([]byte, error) {
	if again == 0 {
		r.add(tail)
		return tail, nil
	}
	if again > uint32(len(r)) || r[again-1] == nil {
		return nil, fmt.Errorf("reference to body %d, which was not sent", again)
	}
	return r[again-1], nil
}

func (r *recentBodies) add(body []byte) {
	if len(body) > 0 {
		copy(r[1:], r[:])
		r[0] = body
	}
}

func (r *recentBodies) bytes() (n int64) {
	for _, b := range r {
		n += int64(len(b))
	}
	return n
}
