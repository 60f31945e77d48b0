package testfront

import (
	"reflect"

	"github.com/brokerd/brokerd/frontend/transport"
)

// OutboxState describes what an outbox holds. It is zero for one that is idle and empty.
type OutboxState struct {
	Pending, Owed int // bytes
	Segments      int
	ChunkBytes    int // capacity of the chunks that the writer has not taken
	Writing       bool
}

// InspectOutbox reads the private fields of o, which must not be locked. It uses reflection so that
// the product needs no accessors for tests.
func InspectOutbox(o *transport.Outbox) OutboxState {
	o.Lock()
	defer o.UnlockForFlush()
	return InspectLockedOutbox(o)
}

// InspectLockedOutbox is InspectOutbox for a caller that holds the lock, so that nothing is sent
// before it has looked.
func InspectLockedOutbox(o *transport.Outbox) OutboxState {
	field := reflect.ValueOf(o).Elem().FieldByName
	s := OutboxState{
		Pending:    int(field("pending").Int()),
		Owed:       int(field("owed").Int()),
		Segments:   field("sealed").Len(),
		ChunkBytes: field("chunk").Cap(),
		Writing:    field("writing").Bool(),
	}
	for i := range s.Segments {
		s.ChunkBytes += field("sealed").Index(i).FieldByName("chunk").Cap()
	}
	return s
}
