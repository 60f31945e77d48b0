package mqtt

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
)

// session brings a connection the messages of its subscriptions. Only the reader calls it, with no
// lock held, and a returned error ends the connection. start, subscribe, unsubscribe and close may
// block.
type session interface {
	// start follows the CONNACK. Nothing may be sent before it.
	start() error
	// subscribe adds or replaces the valid, permitted subscriptions of one packet, and sets err in
	// those that fail. The connection then enters the others in conn.subscriptions. Until it has
	// sent the SUBACK, conn.admit refuses deliveries.
	subscribe(list []*subscription)
	// unsubscribe removes subscriptions that the session has.
	unsubscribe(list []*subscription) error
	// receive takes a permitted PUBLISH of QoS 2, and release a PUBREL. The session publishes and
	// retains the message once, and answers both packets. r is valid during the call.
	receive(id uint16, r *block.Record, retain bool) error
	release(id uint16) error
	// acknowledged takes a PUBACK, PUBREC or PUBCOMP whose packet id conn.deliver has not assigned.
	acknowledged(a wiremqtt.Ack) error
	// flush follows the last packet of each read.
	flush()
	// close returns after the last delivery. The session then lasts for conn.expiry.
	close()
}

// retainedKeeper is a session that delivers retained messages itself.
type retainedKeeper interface {
	// keepRetained takes the retained messages for a subscription, after its SUBACK. It may block.
	keepRetained(s *subscription, records []block.Record) error
}

// receipts implements session.receive and session.release for a session that ends with its
// connection.
type receipts struct {
	conn *conn
}

func (s receipts) receive(id uint16, r *block.Record, retain bool) error {
	return s.conn.publisher.receive(id, r, retain)
}

func (s receipts) release(id uint16) error {
	s.conn.releaseReceived(id)
	return nil
}
