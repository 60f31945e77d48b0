package replica

import (
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block/bodypack"
)

// A packed transfer leaves out the shared bodies that it has carried shortly before. Its first number
// has packedFlag set. Its blocks come in any order (transfer_order.go), and each begins with:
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

func newPacker(blocks []queueBlock) *packer {
	bodies := bodypack.Packer{Window: bodypack.Window{Limit: windowBytes}, MaxReferences: maxReferences}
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
