package standby

import (
	"bufio"
	"bytes"
	"encoding/gob"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/amqp/block/bodypack"
	"github.com/brokerd/brokerd/cluster/meta"
)

// The cargo of a request or reply is its messages. gob would copy them several times on each side, so
// they follow the other fields as they are:
//
//	cargoMark | the other fields | the lengths of the cargo's pieces | the pieces
//
// If queues share bodies, the pieces have each of those once (package bodypack):
//
//	packedMark | the other fields | the lengths of the pieces | their marks | the pieces
//
// No gob begins with either byte. A release that does not know the form therefore refuses it.
const (
	cargoMark  = 0x80
	packedMark = 0x81
	// maxPiece exceeds the largest message.
	maxPiece = 1 << 30
)

// form is the latest encoding that a receiver can read.
type form int

const (
	gobForm form = iota
	cargoForm
	packedForm
)

// formFor returns the form for nodes that know the features for which knows is true.
func formFor(knows func(meta.Feature) bool) form {
	switch {
	case knows(meta.FeaturePacking):
		return packedForm
	case knows(meta.FeatureCargo):
		return cargoForm
	}
	return gobForm
}

// carrier is a request or a reply.
type carrier interface {
	// cargo lists the pieces. Their order is a part of the protocol.
	cargo() []*[]byte
}

func (r *request) cargo() (list []*[]byte) {
	for _, id := range slices.Sorted(maps.Keys(r.Parcels)) {
		list = r.Parcels[id].Content.appendCargo(list)
	}
	return list
}

func (a *reply) cargo() []*[]byte {
	list := a.Part.appendCargo(nil)
	for _, node := range slices.Sorted(maps.Keys(a.Round.Parts)) {
		list = a.Round.Parts[node].appendCargo(list)
	}
	return list
}

func (p *part) appendCargo(list []*[]byte) []*[]byte {
	for _, id := range slices.Sorted(maps.Keys(p.Updates)) {
		list = p.Updates[id].Content.appendCargo(list)
	}
	return list
}

func (c content) appendCargo(list []*[]byte) []*[]byte {
	switch {
	case c.Queue != nil:
		for i := range c.Queue.Blocks {
			list = append(list, &c.Queue.Blocks[i].Records, &c.Queue.Blocks[i].Tail)
		}
	case c.Stream != nil:
		for i := range c.Stream.Runs {
			list = append(list, &c.Stream.Runs[i].Records)
		}
	case c.Store != nil:
		for i := range c.Store.Retained {
			list = append(list, &c.Store.Retained[i].Record)
		}
		for i := range c.Store.Waiting {
			list = append(list, &c.Store.Waiting[i].Data)
		}
	}
	return list
}

// encoded is a request or reply as it travels. It shares the memory of the messages.
type encoded [][]byte

// encode uses the given form or an earlier one. No other goroutine may use the cargo of v meanwhile.
func encode(v carrier, latest form) (encoded, error) {
	var head bytes.Buffer
	fields := gob.NewEncoder(&head)
	var cargo []*[]byte
	if latest >= cargoForm {
		cargo = v.cargo()
	}
	if len(cargo) == 0 {
		err := fields.Encode(v)
		return encoded{head.Bytes()}, err
	}
	pieces := make([][]byte, len(cargo))
	for i, piece := range cargo {
		pieces[i], *piece = *piece, nil
	}
	defer func() {
		for i, piece := range cargo {
			*piece = pieces[i]
		}
	}()
	out := append(encoded{nil}, pieces...)
	var marks [][]byte
	if latest >= packedForm {
		marks = pack(out[1:])
	}
	lengths := make([]uint32, len(pieces))
	for i, piece := range out[1:] {
		lengths[i] = uint32(len(piece))
	}
	first, values := byte(cargoMark), []any{v, lengths}
	if marks != nil {
		first, values = packedMark, append(values, marks)
	}
	head.WriteByte(first)
	for _, value := range values {
		if err := fields.Encode(value); err != nil {
			return nil, err
		}
	}
	out[0] = head.Bytes()
	return out, nil
}

// pack replaces the pieces that repeat a shared body. It returns the marks of all, or nil if none does.
func pack(pieces [][]byte) [][]byte {
	packer := bodypack.Packer{Window: bodypack.Borrowing()}
	marks, repeats := make([][]byte, len(pieces)), false
	var finder bodypack.Finder
	for i, piece := range pieces {
		if isTail := len(piece) == finder.Rest; !isTail {
			finder.Rest = 0
		}
		pieces[i], marks[i] = packer.Pack(piece, finder.Append(nil, piece, 0))
		repeats = repeats || len(pieces[i]) < len(piece)
	}
	if !repeats {
		return nil
	}
	return marks
}

// cargoSize returns the bytes of the messages in v, with each copy of a shared body.
func cargoSize(v carrier) (n int) {
	for _, piece := range v.cargo() {
		n += len(*piece)
	}
	return n
}

func (e encoded) size() (n int) {
	for _, b := range e {
		n += len(b)
	}
	return n
}

// send passes on the bytes from an offset on, at most pieceLen at a time. It reuses their buffer.
func (e encoded) send(offset uint64, to func([]byte) error) error {
	buffer := make([]byte, 0, min(e.size(), pieceLen))
	for _, b := range e {
		skipped := min(offset, uint64(len(b)))
		b, offset = b[skipped:], offset-skipped
		for len(b) > 0 {
			if len(buffer) == cap(buffer) {
				if err := to(buffer); err != nil {
					return err
				}
				buffer = buffer[:0]
			}
			n := min(len(b), cap(buffer)-len(buffer))
			buffer, b = append(buffer, b[:n]...), b[n:]
		}
	}
	return to(buffer)
}

var errCargo = errors.New("its messages do not match its other fields")

// decode reads any form.
func decode(from io.Reader, v carrier) error {
	r := bufio.NewReader(from) // gob does not read ahead in this
	first, err := r.Peek(1)
	if err != nil {
		return err
	}
	fields := gob.NewDecoder(r)
	packed := first[0] == packedMark
	if first[0] != cargoMark && !packed {
		return fields.Decode(v)
	}
	_, _ = r.Discard(1) // it is buffered
	if err := fields.Decode(v); err != nil {
		return err
	}
	var lengths []uint32
	if err := fields.Decode(&lengths); err != nil {
		return err
	}
	marks := make([][]byte, len(lengths))
	if packed {
		if err := fields.Decode(&marks); err != nil {
			return err
		}
	}
	cargo := v.cargo()
	if len(cargo) != len(lengths) || len(cargo) != len(marks) {
		return errCargo
	}
	bodies := bodypack.Borrowing()
	for i, n := range lengths {
		if n > maxPiece {
			return errCargo
		}
		if n > 0 { // a block without a tail has nil
			*cargo[i] = make([]byte, n)
		}
		if _, err := io.ReadFull(r, *cargo[i]); err != nil {
			return err
		}
		if *cargo[i], err = bodies.Unpack(*cargo[i], marks[i]); err != nil {
			return err
		}
	}
	return nil
}
