package mqtt

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"math"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
)

// maxClientID bounds a client id in bytes. It appears in logs and lists, and travels between nodes.
const maxClientID = 1024

var errTakenOver = wiremqtt.Errorf(wiremqtt.SessionTakenOver, "another connection has taken over the client id")

// Handshake implements frontend.Client.
func (c *conn) Handshake() error {
	var m wiremqtt.Connect
	if err := c.readConnect(&m); err != nil {
		return err
	}
	if err := c.identify(&m); err != nil {
		return err
	}
	if err := c.login(&m); err != nil {
		return err
	}
	if err := c.Metadata().Require(meta.FeatureMQTT); err != nil {
		return err
	}
	if err := c.EnableEnvelopes(); err != nil {
		return err
	}
	keepAlive, granted := c.negotiate(&m)
	// A client that is refused must not end the connection that has its id (MQTT 5, 3.1.4).
	if err := c.vhost().CheckMQTTSession(c.clientID, c.cleanStart, c.expiry > 0); err != nil {
		return err
	}
	old, _ := c.vhost().MQTTSession(c.clientID, false)
	if !c.cleanStart {
		if err := c.mayResume(old); err != nil { // openSession checks the latest state
			return err
		}
	}
	will := c.newWill(&m.Will)
	if will != nil {
		if why := c.RefusesWill(old != nil && !c.cleanStart); why != "" {
			return wiremqtt.Errorf(wiremqtt.QuotaExceeded, "a connection with a will is refused: %s", why)
		}
	}
	claimed, err := c.claim(func(cleanStart bool) {
		will.succeed(cleanStart)
		c.End(errTakenOver)
	})
	if err != nil {
		return err
	}
	c.claimed = claimed
	s, present, err := openSession(c)
	if err != nil {
		return err
	}
	c.session, c.will = s, will
	if err := c.storeWill(old != nil || present, present); err != nil {
		return err
	}
	for _, sub := range c.subscriptions {
		c.countFilter(sub, 1)
	}
	c.Cluster.Charge(cost.TextCopies * (len(c.clientID) + len(m.Will.Topic) + len(m.Will.Properties) + len(m.Will.Payload)))
	c.answer(nil, func(b []byte, _ wiremqtt.Properties) []byte {
		return wiremqtt.Connack{SessionPresent: present, Properties: granted}.Append(b, c.version)
	})
	c.Require(c.checkSubscriptions, c.End)
	err = s.start()
	c.TellsOfSilence = true
	c.StartMonitor(keepAlive, c.silenceFor(keepAlive))
	c.ExpectIdle()
	return err
}

// silenceFor returns how long the client may be silent. The standard demands one and a half intervals
// (MQTT-3.1.2-22). RabbitMQ looks twice in that time, and so notices up to half of it later.
func (c *conn) silenceFor(keepAlive time.Duration) time.Duration {
	if c.LikeRabbitMQ() {
		return keepAlive * 9 / 4
	}
	return keepAlive * 3 / 2
}

// readConnect waits for the CONNECT. m points into a copy, so that the clients of a reconnect storm
// hold no read buffers while they wait for the cluster.
func (c *conn) readConnect(m *wiremqtt.Connect) error {
	for {
		if b := c.In.Unread(); len(b) > 0 && wiremqtt.Type(b[0]>>4) != wiremqtt.TypeConnect {
			return frontend.ErrWrongProtocol
		}
		p, need, err := c.next(c.protocol.opts.MaxConnectSize)
		if need == 0 {
			p.Body = append([]byte(nil), p.Body...)
			c.In.Park()
			err = cmp.Or(err, m.Parse(p)) // even the start of a refused packet tells the version
			c.version, c.maxPacket = m.Version, int(min(m.Properties.Number(wiremqtt.MaximumPacketSize, math.MaxUint32), wiremqtt.MaxPacket))
			return err
		}
		if err := c.In.Fill(need); err != nil {
			return err
		}
	}
}

// identify sets the client id and what operators see of the client.
func (c *conn) identify(m *wiremqtt.Connect) error {
	c.SetNames(namesOf(c.version, c.Web != nil))
	switch c.clientID = string(m.ClientID); {
	case len(c.clientID) > maxClientID:
		return wiremqtt.Errorf(wiremqtt.ClientIDNotValid, "client id of %d bytes is longer than %d", len(c.clientID), maxClientID)
	case c.clientID == "" && c.version < wiremqtt.V5 && !m.CleanStart:
		return wiremqtt.Errorf(wiremqtt.ClientIDNotValid, "a session that is not clean needs a client id")
	case c.clientID == "":
		c.clientID = rand.Text()[:23] // the length that every implementation must accept
	}
	sum := sha256.Sum256([]byte(c.clientID))
	c.origin, c.Name = binary.BigEndian.Uint64(sum[:])|1, c.clientID

	shown := wire.Table{{Name: "client_id", Value: wire.String(c.clientID)}, {Name: "clean_start", Value: wire.Bool(m.CleanStart)}}
	if m.Will.Topic != nil {
		shown = shown.Set("will_topic", wire.String(string(m.Will.Topic)))
	}
	c.SetProperties(shown)
	return nil
}

// negotiate applies the limits of both sides, and returns the properties of the CONNACK.
func (c *conn) negotiate(m *wiremqtt.Connect) (keepAlive time.Duration, p wiremqtt.Properties) {
	o := &c.protocol.opts
	c.cleanStart, c.bridge, c.FrameMax = m.CleanStart, m.Bridge, uint32(o.MaxPacketSize)
	c.terse = m.Properties.Number(wiremqtt.RequestProblemInfo, 1) == 0
	c.window.size = min(o.Prefetch, int(m.Properties.Number(wiremqtt.ReceiveMaximum, math.MaxUint16)))
	c.aliasMax = uint16(min(o.TopicAliases, int(m.Properties.Number(wiremqtt.TopicAliasMaximum, 0))))
	if keepAlive = time.Duration(m.KeepAlive) * time.Second; c.version < wiremqtt.V5 {
		if !m.CleanStart {
			c.setExpiry(neverExpires)
		}
		return keepAlive, nil
	}
	p = p.AddNumber(wiremqtt.MaximumPacketSize, c.FrameMax).AddNumber(wiremqtt.TopicAliasMaximum, uint32(o.TopicAliases))
	p = p.AddNumber(wiremqtt.ReceiveMaximum, uint32(o.ReceiveMaximum))
	wanted := m.Properties.Number(wiremqtt.SessionExpiry, 0)
	if c.setExpiry(wanted); c.expiry != wanted {
		p = p.AddNumber(wiremqtt.SessionExpiry, c.expiry)
	}
	if o.MaxKeepAlive > 0 && (keepAlive == 0 || keepAlive > o.MaxKeepAlive) {
		keepAlive, p = o.MaxKeepAlive, p.AddNumber(wiremqtt.ServerKeepAlive, uint32(o.MaxKeepAlive/time.Second))
	}
	if len(m.ClientID) == 0 {
		p = p.AddData(wiremqtt.AssignedClientID, []byte(c.clientID))
	}
	return keepAlive, p
}
