package replica

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/internal/budget"
)

// A packed transfer leaves out the shared bodies that it has carried shortly before. Its first number
// has packedFlag set, and from bit halvingsAt how often windowBytes is halved for this transfer. Its
// blocks come in any order (transfer_order.go), and each begins with:
//
//	uint32  its position in state.all
//	uint32  its size
//	uint32  the length of its marks
//
// On the wire the marks follow (package bodypack), and then the block without the bodies left out.
//
// Raft announces the size of a snapshot before it reads any of it. That is the size with all bodies and
// the longest marks. The receiver's transport puts the bodies back and pads the marks before Raft counts
// (transfer_unpack.go). A block's checksum covers its bodies, so a wrong mark fails the transfer.
const (
	packedFlag = 1 << 63
	halvingsAt = 56
	packedHead = 12
	// windowBytes bounds the bodies that both ends remember. It is part of the format.
	windowBytes = 16 << 20
	// maxReferences to one body bound the receiver's work for what the sockets buffer. The sender
	// waits only so long for progress.
	maxReferences = 31
)

// packer is the sender's state of a packed transfer.
type packer struct {
	order  transferOrder
	bodies bodypack.Packer
}

// transferWindow returns the largest window for a new transfer that fits into its share of the memory.
func (g *Group) transferWindow() bodypack.Window {
	o := &g.opts
	w := bodypack.Window{Limit: windowBytes, Tally: o.Budget.OpenTally(budget.Transfers)}
	if o.Budget == nil || (o.FitsWindows != nil && !o.FitsWindows()) {
		return w
	}
	for w.Limit > 1 && int64(w.Limit) > o.Budget.Share(budget.Transfers) {
		w.Limit /= 2
	}
	return w
}

// packedBits returns what a packed transfer with a window of limit bytes sets in its first number.
func packedBits(limit int) uint64 {
	return packedFlag | uint64(bits.TrailingZeros(uint(windowBytes/limit)))<<halvingsAt
}

// windowLimit reads that limit from the head of a packed transfer.
func windowLimit(head []byte) int {
	halvings := binary.LittleEndian.Uint64(head) &^ packedFlag >> halvingsAt
	return max(windowBytes>>halvings, 1)
}

func newPacker(blocks []queueBlock, window bodypack.Window) *packer {
	bodies := bodypack.Packer{Window: window, MaxReferences: maxReferences}
	return &packer{order: newTransferOrder(blocks), bodies: bodies}
}

// pack returns the wire form of the block that is next in the order. plain is its form in a transfer
// that is not packed.
func (p *packer) pack(plain []byte) []byte {
	records := plain[blockHead:]
	carried, marks := p.bodies.Pack(records, bodypack.Find(records))
	head := binary.LittleEndian.AppendUint32(nil, uint32(p.order.next()))
	head = binary.LittleEndian.AppendUint32(head, uint32(len(records)))
	head = binary.LittleEndian.AppendUint32(head, uint32(len(marks)))
	p.order.advance(records)
	return slices.Concat(head, marks, plain[:blockHead], carried)
}
