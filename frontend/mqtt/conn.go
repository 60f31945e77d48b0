package mqtt

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/pubsub"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/transport"
)

// conn implements frontend.Client. Most clients idle, so it allocates nothing before it is needed.
type conn struct {
	*frontend.Conn
	protocol *Protocol
	warned   atomic.Bool // see warn

	// The handshake sets these.
	clientID   string
	origin     uint64 // stands for clientID in envelopes
	maxPacket  int    // the largest packet that the client accepts
	aliasMax   uint16 // the highest alias that it may be sent
	version    wiremqtt.Version
	rules      convert.TopicRules // for subscription.keyFilter; the end of an upgrade may outdate them
	cleanStart bool
	bridge     bool // see wiremqtt.Connect
	terse      bool // the client wants no reason strings in acknowledgements
	session    session
	claimed    *pubsub.Claim // on the client id

	// The reader owns these.
	expiry       uint32     // seconds for which the session outlasts the connection
	filterBytes  int        // of subscriptions
	acknowledged uint64     // deliveries of deliver, since the last Flush
	publisher    *publisher // nil before the first PUBLISH
	will         *will      // nil if the client has none

	// The outbox's lock guards the rest. The reader alone changes subscriptions and retainedDue.
	subscriptions subscriptions
	keyFilters    subscriptions // those of subscriptions, as texts
	matches       uint64        // counts the calls of match
	window        window
	subscribing   bool
	retainedDue   []*subscription // whose retained messages are not all sent
	retainedRest  []block.Record  // of retainedDue[0]; nil before they are fetched
	retainedNext  string          // the topic at which the next page begins; empty after the last
	retainedHeld  bool            // the outbox will call Wake
	unanswered    int             // messages of the client that count against Options.ReceiveMaximum
	aliases       map[string]uint16
	converted     []byte // backs the result of message
	identifiers   []byte // backs the result of match
}

// next consumes the next packet, of at most limit bytes. If that is incomplete, need is its size.
func (c *conn) next(limit int) (p wiremqtt.Packet, need int, err error) {
	have := c.In.Unread()
	p, size, err := wiremqtt.Split(have)
	if size > transport.SmallInput {
		limit = min(limit, c.largest(p.Type))
	}
	switch {
	case size > limit:
		return p, 0, wiremqtt.Errorf(wiremqtt.PacketTooLarge, "%v of %d bytes is larger than the limit of %d", p.Type, size, limit)
	case size > len(have):
		return p, size, nil
	}
	c.In.Consume(size)
	return p, 0, err
}

// largest returns how many bytes a packet of a type can need. One that fits the read buffer anyway is
// left to its parser, which knows better what is wrong with it.
func (c *conn) largest(t wiremqtt.Type) int {
	switch t {
	case wiremqtt.TypePublish, wiremqtt.TypeSubscribe, wiremqtt.TypeUnsubscribe:
		return wiremqtt.MaxPacket
	case wiremqtt.TypeConnect:
		return c.protocol.opts.MaxConnectSize
	case wiremqtt.TypePuback, wiremqtt.TypePubrec, wiremqtt.TypePubrel, wiremqtt.TypePubcomp, wiremqtt.TypeDisconnect:
		if c.version == wiremqtt.V5 {
			return maxProperties
		}
	}
	return transport.SmallInput
}

// Parse implements frontend.Client.
func (c *conn) Parse() (int, error) {
	need, err := c.handleAll()
	if earlier := c.publisher.passHeld(); earlier != nil {
		err = earlier
	}
	if errors.Is(err, frontend.ErrEnding) && c.Interrupted() {
		err = c.Cause()
	}
	return need, err
}

// handleAll handles the complete packets of the input.
func (c *conn) handleAll() (int, error) {
	for {
		p, need, err := c.next(c.protocol.opts.MaxPacketSize)
		if need > 0 || err != nil {
			return need, err
		}
		if err = c.handle(p); err != nil {
			c.In.Park() // thousands may leave at once
			return 0, err
		}
	}
}

func (c *conn) handle(p wiremqtt.Packet) error {
	switch p.Type {
	case wiremqtt.TypePublish:
		return c.publish(p)
	case wiremqtt.TypePuback, wiremqtt.TypePubrec, wiremqtt.TypePubrel, wiremqtt.TypePubcomp, wiremqtt.TypeDisconnect:
		return c.handleAck(p)
	case wiremqtt.TypeSubscribe, wiremqtt.TypeUnsubscribe:
		c.ExpectIdle()
		return c.changeSubscriptions(p)
	case wiremqtt.TypePingreq:
		c.ExpectIdle()
		err := wiremqtt.ParseEmpty(p)
		if err == nil {
			c.answer(nil, func(b []byte, _ wiremqtt.Properties) []byte { return wiremqtt.AppendEmpty(b, wiremqtt.TypePingresp) })
		}
		return err
	}
	return wiremqtt.Errorf(wiremqtt.ProtocolError, "%v is not expected from a connected client", p.Type)
}

func (c *conn) handleAck(p wiremqtt.Packet) error {
	var a wiremqtt.Ack
	switch err := a.Parse(p, c.version); {
	case err != nil:
		return err
	case a.Type == wiremqtt.TypeDisconnect:
		return c.disconnect(&a)
	case a.Type == wiremqtt.TypePubrel:
		return c.session.release(a.ID)
	}
	c.Out.Lock()
	known := c.window.acknowledge(&a)
	if known && a.Type == wiremqtt.TypePubrec && !a.Reason.Failed() {
		c.ack(wiremqtt.TypePubrel, a.ID, wiremqtt.Success)
	} else if known {
		c.acknowledged++
	}
	c.Out.UnlockForFlush()
	if known {
		return nil
	}
	return c.session.acknowledged(a)
}

func (c *conn) disconnect(a *wiremqtt.Ack) error {
	expiry := a.Properties.Number(wiremqtt.SessionExpiry, c.expiry)
	if c.expiry == 0 && expiry != 0 {
		return wiremqtt.Errorf(wiremqtt.ProtocolError, "DISCONNECT cannot prolong a session that has the expiry interval 0")
	}
	if c.setExpiry(expiry); a.Reason == wiremqtt.Success && c.will != nil {
		c.will.revoked = true
	}
	return frontend.ErrClosedByClient
}

func (c *conn) setExpiry(seconds uint32) {
	c.expiry = min(seconds, uint32(c.protocol.opts.MaxSessionExpiry/time.Second))
}

// Flush implements frontend.Client.
func (c *conn) Flush() {
	if c.publisher != nil {
		c.publisher.channel.Flush(!c.In.Full())
	}
	if c.acknowledged > 0 {
		c.CountDirect(msgstat.Counts{msgstat.Acknowledged: c.acknowledged})
		c.acknowledged = 0
	}
	c.session.flush()
	c.sendRetained()
	c.Out.Lock()
	waiting, overflows := len(c.window.waiting) > 0, c.Out.Overflows()
	c.Out.UnlockForFlush()
	if waiting {
		c.wake()
	}
	c.Out.Flush(true)
	if overflows { // the client asks, but reads no answers
		c.pause()
		c.Out.WaitForRoom(c.Ending())
		c.Resume()
	}
}

// pause prepares the reader for a wait. Conn.Resume must follow.
func (c *conn) pause() {
	if c.publisher != nil {
		c.publisher.Push(false)
	}
	c.Out.Flush(true)
	c.Suspend()
}

// answer queues the packet that encode appends. It passes the text of cause, which may be nil, as a
// reason string, unless that makes the packet too large for the client. Outbox.Flush must follow.
func (c *conn) answer(cause error, encode func([]byte, wiremqtt.Properties) []byte) {
	c.Out.Lock()
	defer c.Out.UnlockForFlush()
	c.Out.Append(func(b []byte) []byte {
		if with := encode(b, reasonString(cause)); len(with)-len(b) <= c.maxPacket {
			return with
		}
		return encode(b, nil)
	})
}

// warn logs the first refusal that leaves the connection open.
func (c *conn) warn(what string, cause error) {
	c.Failed(cause)
	if !c.warned.Swap(true) {
		c.Log.Warn(what, "user", c.UserName(), "vhost", c.VHost, "name", c.clientID, "cause", cause)
	}
}

// Release implements frontend.Client.
func (c *conn) Release() {
	if c.session != nil {
		c.session.close()
	}
	if c.publisher != nil {
		c.publisher.channel.Stop()
		c.publisher.channel.Close()
	}
	if c.will != nil {
		c.bequeath()
	} else if c.claimed != nil {
		c.claimed.Release()
	}
}

// Goodbye implements frontend.Client.
func (c *conn) Goodbye(cause error) {
	reason := reasonOf(cause)
	switch {
	case !tellsClient(cause) || c.version == 0:
		return
	case c.session != nil && c.version == wiremqtt.V5:
		c.answer(cause, func(b []byte, p wiremqtt.Properties) []byte {
			return wiremqtt.Ack{Type: wiremqtt.TypeDisconnect, Reason: reason.For(wiremqtt.TypeDisconnect), Properties: p}.Append(b, c.version)
		})
	case c.session == nil && (c.version == wiremqtt.V5 || reason != wiremqtt.MalformedPacket && reason != wiremqtt.TopicInvalid):
		c.answer(cause, func(b []byte, p wiremqtt.Properties) []byte {
			return wiremqtt.Connack{Reason: reason.For(wiremqtt.TypeConnack), Properties: p}.Append(b, c.version)
		})
	default:
		return // version 3 has no packet for this
	}
	c.Linger()
}

// Blocked and SendHeartbeat implement frontend.Client. MQTT has no packet for either.
func (*conn) Blocked(string) {}
func (*conn) SendHeartbeat() {}
