package block

// The high bits of a State's name, its Desc.Base, say whose it is. They are stored, and never change.
const (
	// A stream has only these kinds, each plus a serial number.
	OffsetState      = 1 << 60 // a reader's stored offset
	SequenceState    = 2 << 60 // a publisher's highest id
	GapState         = 3 << 60 // offsets without messages
	StreamStateKinds = 15 << 60

	// ServiceStates bounds the names of a queue.Service, whose queue has no notes.
	ServiceStates = 1 << 62

	NoteState      = 1 << 61 // the annotations of a message
	InFlightState  = 1 << 62 // dead letters in flight; the other bits are the ID of the target
	OriginState    = 1 << 63 // what a queue has got from the sender that the other bits identify
	PublisherState = 1 << 62 // with OriginState: that sender is a node, not a queue

	// BooksState counts what has entered and left a queue. It is the name of a note that no message
	// can have, so it travels as notes do.
	BooksState = 2*NoteState - 1

	DeliveredState = ReservedState - 1 // which messages may have been delivered
	ReservedState  = ^uint64(0)        // not the engine's: the identity of a copied log, or a seal
)
