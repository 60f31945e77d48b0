package pubsub

import (
	"encoding/binary"

	"github.com/brokerd/brokerd/amqp/block"
)

// A stamp takes the place of a record's hidden keys, which no message from MQTT has. It is
// stampMark, a sender and a number. No list of keys that begins with that length is so short.
const (
	stampMark = 0xff
	stampLen  = 17
)

// Stamp numbers a record for a tapped queue, so that a sender that moves to another node may repeat
// it. An exchange has one such sender at a time, whose numbers ascend.
func Stamp(r *block.Record, sender, number uint64) {
	r.HiddenKeys = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{stampMark}, sender), number)
}

// stamp is the latest that a space has seen.
type stamp struct{ sender, number uint64 }

// repeats reports whether r has been dispatched before, and notes its stamp.
func (s *stamp) repeats(r *block.Record) bool {
	b := r.HiddenKeys
	if len(b) != stampLen || b[0] != stampMark {
		return false
	}
	next := stamp{binary.BigEndian.Uint64(b[1:]), binary.BigEndian.Uint64(b[9:])}
	if next.sender == s.sender && next.number <= s.number {
		return true
	}
	*s = next
	return false
}
