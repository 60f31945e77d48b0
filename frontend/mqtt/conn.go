package mqtt

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/frontend"
)

// conn implements frontend.Client. Most clients idle, so it allocates nothing before it is needed.
type conn struct {
	*frontend.Conn
	frontend.Client
	protocol *Protocol

	// The handshake sets these.
	clientID   string
	origin     uint64 // stands for clientID in envelopes
	maxPacket  int    // the largest packet that the client accepts
	aliasMax   uint16 // the highest alias that it may be sent
	version    wiremqtt.Version
	cleanStart bool
	session    session

	// The reader owns these.
	expiry    uint32     // seconds for which the session outlasts the connection
	publisher *publisher // nil before the first PUBLISH

	// The outbox's lock guards the rest. The reader alone changes subscriptions.
	subscriptions subscriptions
	window        window
	subscribing   bool
	retainedDue   []block.Record
	unanswered    int // messages of the client that count against Options.ReceiveMaximum
	aliases       map[string]uint16
	converted     []byte // backs the result of message
	identifiers   []byte // backs the result of match
}

// pause prepares the reader for a wait. Conn.Resume must follow.
func (c *conn) pause() { c.Suspend() }

type publisher struct{}

func (*publisher) receive(uint16, *block.Record, bool) error { return errPending }
func (*conn) releaseReceived(uint16)                         {}
