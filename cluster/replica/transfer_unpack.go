package replica

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/internal/budget"
)

// unpacker puts the bodies back into a packed transfer (transfer_pack.go), and pads the marks.
// Any other transfer passes unchanged.
type unpacker struct {
	wire     io.Reader
	left     int64  // of the announced size; the wire itself has no end
	begun    bool   // the first number was read
	rest     []byte // to be returned next
	records  []byte // to be returned after rest
	verbatim int64  // bytes to pass on after rest
	window   bodypack.Window
	err      error // sticky, because Raft tries to drain a failed snapshot
}

// newUnpacker returns a reader that closes tally at the end of the transfer, to which Raft always reads.
func newUnpacker(wire io.Reader, size int64, tally *budget.Tally) *unpacker {
	return &unpacker{wire: wire, left: size, window: bodypack.Window{Tally: tally}}
}

func (u *unpacker) Read(b []byte) (n int, err error) {
	if u.left <= 0 {
		return 0, io.EOF
	}
	if len(u.rest) == 0 {
		u.rest, u.records = u.records, nil
	}
	if u.err == nil && len(u.rest) == 0 && u.verbatim == 0 {
		u.err = u.refill()
	}
	switch {
	case u.err != nil:
	case len(u.rest) > 0:
		n = copy(b, u.rest)
		u.rest = u.rest[n:]
	default:
		n, u.err = u.wire.Read(b[:min(int64(len(b)), u.verbatim)])
		u.verbatim -= int64(n)
	}
	u.left -= int64(n)
	if u.left <= 0 || u.err != nil {
		u.window.Tally.Close()
	}
	return n, u.err
}

func (u *unpacker) refill() error {
	if !u.begun {
		return u.readHead()
	}
	err := u.readBlock()
	if errors.Is(err, errTransfer) {
		// Raft's transport would take the remaining bytes for requests. It ends a stalled connection.
		_, _ = io.Copy(io.Discard, u.wire)
	}
	return err
}

func (u *unpacker) readHead() error {
	u.begun = true
	u.rest = make([]byte, transferHead)
	if _, err := io.ReadFull(u.wire, u.rest); err != nil {
		return err
	}
	u.verbatim = u.left - transferHead
	if length, packed := parseTransferHead(u.rest); packed {
		u.verbatim, u.window.Limit = length, windowLimit(u.rest)
	}
	return nil
}

func (u *unpacker) readBlock() error {
	var head [packedHead]byte
	if _, err := io.ReadFull(u.wire, head[:]); err != nil {
		return err
	}
	size := int64(binary.LittleEndian.Uint32(head[4:]))
	marksLen, room := int64(binary.LittleEndian.Uint32(head[8:])), bodypack.MaxMarksLen(size)
	if packedHead+room+blockHead+size > u.left || marksLen > room {
		return errTransfer
	}
	u.rest = make([]byte, packedHead+room+blockHead)
	copy(u.rest, head[:])
	marks := u.rest[packedHead:][:marksLen]
	if _, err := io.ReadFull(u.wire, marks); err != nil {
		return err
	}
	if _, err := io.ReadFull(u.wire, u.rest[packedHead+room:]); err != nil {
		return err
	}
	return u.readRecords(size, marks)
}

// readRecords sets records from the wire and the window.
func (u *unpacker) readRecords(size int64, marks []byte) error {
	omitted, err := bodypack.Omitted(marks)
	if err != nil || int64(omitted) > size {
		return errTransfer
	}
	carried := make([]byte, size-int64(omitted))
	if _, err := io.ReadFull(u.wire, carried); err != nil {
		return err
	}
	if u.records, err = u.window.Unpack(carried, marks); err != nil {
		return errTransfer
	}
	return nil
}
