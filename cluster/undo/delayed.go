package undo

import (
	"encoding/binary"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
)

// A stream clears the deadline of a record. So the bin of an exchange has the time at which a
// message is due behind its body.

const dueLen = 8

func packDue(r *block.Record) {
	r.Body = binary.BigEndian.AppendUint64(slices.Clip(r.Body), uint64(r.Deadline))
}

func unpackDue(r *block.Record) error {
	end := len(r.Body) - dueLen
	if end < 0 {
		return block.ErrCorrupt
	}
	r.Body, r.Deadline = r.Body[:end], int64(binary.BigEndian.Uint64(r.Body[end:]))
	return nil
}
