package perf

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
)

// Over MQTT 3.1.1 a connection has one producer or consumer, with a clean session. The names of the
// queues are topics, of which each consumer receives all messages. Nothing is declared.

const (
	// defaultMQTTWindow is the number of unacknowledged messages at QoS 1 and 2. It is mosquitto's
	// limit for QoS 2.
	defaultMQTTWindow = 20
	// packetIDs is how many packet ids a producer uses in turn. A window spans at most twice
	// maxMQTTWindow tags, so that an id names one.
	packetIDs     = 1 << 15
	maxMQTTWindow = packetIDs / 2
	// filtersPerPacket bounds a SUBSCRIBE.
	filtersPerPacket = 100
)

func (o *Options) usesMQTT() bool {
	return len(o.URIs) > 0 && strings.HasPrefix(strings.ToLower(o.URIs[0]), "mqtt")
}

// broadcasts reports whether each consumer of a queue receives all of its messages.
func (o *Options) broadcasts() bool { return o.Stream || o.usesMQTT() }

// nextMQTT is next for MQTT. It makes room for an incomplete packet.
func (c *conn) nextMQTT() (p mq.Packet, ok bool, err error) {
	p, n, err := mq.Split(c.buf[c.start:c.end])
	if err != nil || n > c.end-c.start {
		c.growFor(n)
		return p, false, err
	}
	c.start += n
	return p, true, nil
}

func (c *conn) handshakeMQTT(e endpoint) error {
	_ = c.socket.SetReadDeadline(time.Now().Add(handshakeTimeout))
	defer func() { _ = c.socket.SetReadDeadline(time.Time{}) }()
	// Every broker accepts ids of 23 letters and digits.
	connect := mq.Connect{Version: mq.V311, CleanStart: true, ClientID: []byte("perf" + rand.Text()[:19])}
	if !e.anonymous {
		connect.User, connect.Password = []byte(e.user), []byte(e.password)
	}
	if e.vhost != "/" {
		connect.User, connect.Password = []byte(e.vhost+":"+e.user), []byte(e.password)
	}
	var p mq.Packet
	err := c.send(connect.Append(nil))
	for ok := false; err == nil && !ok; {
		if err = c.fill(); err == nil {
			p, ok, err = c.nextMQTT()
		}
	}
	var answer mq.Connack
	switch {
	case err != nil:
		return fmt.Errorf("waiting for CONNACK: %w", err)
	case p.Type != mq.TypeConnack || answer.Parse(p, mq.V311) != nil:
		return errors.New("no MQTT broker: the answer is no CONNACK")
	case answer.Reason.Failed():
		return fmt.Errorf("logging in as %q: refused with return code %d", connect.User, p.Body[1])
	}
	return nil
}

// newPublishTemplate returns the template of a PUBLISH. Its packet id precedes the stamp.
func newPublishTemplate(o *Options, topic string) template {
	t, body := newBody(o.Size)
	p := mq.Publish{Message: mq.Message{Topic: []byte(topic), QoS: uint8(o.QoS), Payload: body}}
	t.frames, t.hasPacketID = p.Append(nil, mq.V311), o.QoS > 0
	t.stamp = len(t.frames) - o.Size
	return t
}

// setPacketID numbers the template for the message with this tag.
func (t *template) setPacketID(tag int64) {
	binary.BigEndian.PutUint16(t.frames[t.stamp-2:], uint16((tag-1)%packetIDs+1))
}

// readMQTT is read for MQTT. The answer to the final PINGREQ proves that the broker has read all.
func (b *publishing) readMQTT() error {
	w := b.producers[0].window
	var runs []sentRun
	var releases []byte
	for confirmed := int64(0); ; {
		p, ok, err := b.c.nextMQTT()
		if confirmed > 0 && (!ok || p.Type == mq.TypePingresp) {
			now := b.run.clock.now()
			b.latency.record(now, runs)
			b.counters.addConfirmed(confirmed, now)
			if runs, confirmed = runs[:0], 0; !b.publishNext() {
				b.signal()
			}
		}
		var a mq.Ack
		switch {
		case err != nil:
		case !ok && len(releases) > 0:
			err, releases = b.c.send(releases), releases[:0]
		case !ok:
			if err = b.c.fill(); errors.Is(err, os.ErrDeadlineExceeded) {
				b.cut.Store(true)
			}
		case p.Type == mq.TypePingresp:
			b.counters.lastPublished.Store(b.run.clock.now())
			return b.c.send(mq.AppendEmpty(nil, mq.TypeDisconnect))
		case w == nil || a.Parse(p, mq.V311) != nil:
			err = fmt.Errorf("unexpected %v", p.Type)
		case p.Type == mq.TypePubrec:
			releases = mq.Ack{Type: mq.TypePubrel, ID: a.ID}.Append(releases, mq.V311)
		default:
			next := uint64(w.low.Load()) + 1
			runs, err = w.settle(next+(uint64(a.ID)-next)%packetIDs, false, runs)
			confirmed++
		}
		if err != nil {
			return err
		}
	}
}

// subscribeMQTT is subscribe for MQTT.
func (b *consuming) subscribeMQTT(k *consumer) {
	slices.SortFunc(k.subscriptions, func(a, b subscription) int { return cmp.Compare(a.queue, b.queue) })
	k.from = &k.subscriptions[0]
	for some := range slices.Chunk(k.subscriptions, filtersPerPacket) {
		k.consumed++
		p := mq.Subscribe{Type: mq.TypeSubscribe, ID: uint16(k.consumed)}
		for _, s := range some {
			p.Add(s.queue, mq.Options(b.run.o.QoS))
		}
		b.out = p.Append(b.out, mq.V311)
	}
}

// packets is frames for MQTT.
func (b *consuming) packets() error {
	for {
		p, ok, err := b.c.nextMQTT()
		switch {
		case !ok:
			return err
		case p.Type == mq.TypePublish:
			err = b.receiveMQTT(p)
		case p.Type == mq.TypePubrel:
			b.out = append(append(b.out, byte(mq.TypePubcomp)<<4, 2), p.Body...)
		case p.Type == mq.TypeSuback && b.pending > 0:
			var s mq.Suback
			if err = s.Parse(p, mq.V311); slices.ContainsFunc(s.Reasons, func(r byte) bool { return int(r) != b.run.o.QoS }) {
				return fmt.Errorf("the broker does not grant a subscription with QoS %d", b.run.o.QoS)
			}
			if b.pending -= len(s.Reasons); b.pending <= 0 {
				close(b.ready)
			}
		}
		if err != nil {
			return err
		}
	}
}

func (b *consuming) receiveMQTT(p mq.Packet) error {
	var m mq.Publish
	if err := m.Parse(p, mq.V311); err != nil {
		return err
	}
	k := b.consumers[0]
	if k.from.check != nil && k.from.queue != string(m.Topic) {
		i, ok := slices.BinarySearchFunc(k.subscriptions, string(m.Topic), func(s subscription, topic string) int { return cmp.Compare(s.queue, topic) })
		if !ok {
			return fmt.Errorf("the broker delivered the unknown topic %q", m.Topic)
		}
		k.from = &k.subscriptions[i]
	}
	k.message.size, k.redelivered = uint64(copy(k.message.head[:], m.Payload)), m.Dup
	err := b.receive(k)
	if m.QoS > 0 { // PUBACK or PUBREC
		b.out = mq.Ack{Type: mq.TypePublish + mq.Type(m.QoS), ID: m.ID}.Append(b.out, mq.V311)
	}
	return err
}
