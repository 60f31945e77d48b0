package frontend

// AMQP10Title is the Names.Title of AMQP 1.0.
const AMQP10Title = "AMQP 1-0"

// SessionClient is a Client of AMQP 1.0. Any goroutine may call its methods.
type SessionClient interface {
	ContainerID() string
	// Sessions returns the sessions by channel, and their links by handle.
	Sessions() []SessionStatus
}

// SessionStatus is a snapshot of a session. Ids and windows count transfer frames.
type SessionStatus struct {
	Channel                                    uint16
	HandleMax                                  uint32
	NextIncomingID, NextOutgoingID             uint32
	IncomingWindow                             uint32
	RemoteIncomingWindow, RemoteOutgoingWindow uint32
	Unsettled                                  uint64 // deliveries to the client
	Links                                      []LinkStatus
}

// LinkStatus is a snapshot of a link of a session.
type LinkStatus struct {
	Handle                uint32
	Name, Address, Queue  string
	Outgoing              bool   // messages go to the client
	SendMode              string // "settled", "unsettled" or "mixed"
	Filters               []string
	MaxMessageSize        uint64 // bytes, 0 for no limit
	DeliveryCount, Credit uint32
	Unconfirmed           uint64
}

// Sessions is SessionClient.Sessions. It returns nothing for other protocols.
func (o *OpenConnection) Sessions() []SessionStatus {
	if s, ok := o.conn.client.(SessionClient); ok {
		return s.Sessions()
	}
	return nil
}

// Unsettled returns the number of deliveries that the client has to settle. Any goroutine may call
// it.
func (d *Deliveries) Unsettled() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.tally.unacked
}
