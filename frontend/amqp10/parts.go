package amqp10

import (
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/internal/budget"
)

const (
	// partCopies is how often an assembled message is in memory: its body is copied for the queues.
	partCopies = 2
	// footerRoom is the room for what follows a body of known size, in bytes.
	footerRoom = 512
)

// addPart adds a transfer to a message that has several. It may wait for the memory budget.
func (in *inbound) addPart(b []byte) error {
	c := in.s.conn
	if size := len(in.parts) + len(b); size > cap(in.parts) {
		room := min(2*size, in.limit)
		// Messages that get all their memory at once do not fill the budget with their halves.
		if in.parts == nil {
			if all := min(wire10.BodyEnd(b)+footerRoom, int64(in.limit)); all >= int64(size) && c.Trusts(partCopies*all) {
				room = int(all)
			}
		}
		if err := c.Reserve(budget.Arriving, partCopies*int64(room-cap(in.parts)), in.s.Waiting); err != nil {
			return err
		}
		in.parts = append(make([]byte, 0, room), in.parts...)
	}
	in.parts = append(in.parts, b...)
	c.Account.Arrived(len(b))
	return nil
}

func (in *inbound) dropParts() {
	in.s.conn.Account.Release(budget.Arriving, partCopies*int64(cap(in.parts)))
	in.parts = nil
}
