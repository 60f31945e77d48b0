//go:build linux

package chaos

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

const (
	mqttShared  = "shared" // the audience of the shared subscription
	connectTime = 3 * time.Second
	stayTime    = 1500 * time.Millisecond // the longest that a device keeps a connection
	mqttPause   = 5 * time.Millisecond    // between bursts; short, so that faults meet open exchanges
	mqttBurst   = 8                       // also the highest packet id, so that ids are soon reused
)

// connectMQTT connects to a node, and gives up after connectTime.
func connectMQTT(n *node, m mq.Connect) (*testmqtt.Client, error) {
	nc, err := net.Dial("tcp", n.mqtt)
	if err != nil {
		return nil, err
	}
	defer time.AfterFunc(connectTime, func() { _ = nc.Close() }).Stop()
	m.User, m.Password = []byte("guest"), []byte("guest")
	return testmqtt.Connect(nc, m)
}

// device is a client with a persistent session. It cuts its connection at random moments, and
// resumes on any node as the standard says.
type device struct {
	id      string
	version mq.Version
	qos     uint8
	history *History
	node    *node

	// Of a publisher.
	retains bool
	serial  int64
	open    []*exchange

	// Of a subscriber.
	audience   string
	unreleased map[uint16]bool
}

// exchange is a message whose flow is not complete.
type exchange struct {
	op             Op
	id             uint16
	sent, released bool
}

func (d *device) op(k Kind) Op {
	now := d.history.Now()
	return Op{Client: d.id, Node: d.node.index, Kind: k, Name: d.audience, QoS: d.qos, Start: now, End: now, Outcome: OK}
}

func (d *device) connect(n *node) (*testmqtt.Client, error) {
	d.node = n
	return connectMQTT(n, mq.Connect{Version: d.version, ClientID: []byte(d.id), Properties: mq.Properties{}.AddNumber(mq.SessionExpiry, 3600)})
}

// prepare creates the session.
func (d *device) prepare(n *node) error {
	c, err := d.connect(n)
	if err != nil {
		return err
	}
	defer c.Close()
	filter := "devices/+"
	switch d.audience {
	case "":
		return nil
	case mqttShared:
		filter = "$share/all/" + filter
	}
	d.unreleased = map[uint16]bool{}
	d.history.Add(d.op(MQTTSubscribe))
	return c.Subscribe(mq.Options(d.qos), filter)
}

// roam calls serve for one connection after the other, until it returns nil or ctx ends.
func (d *device) roam(ctx context.Context, nodes []*node, rng *rand.Rand, serve func(*testmqtt.Client) error) {
	for ctx.Err() == nil {
		c, err := d.connect(nodes[rng.IntN(len(nodes))])
		op := d.op(MQTTResume)
		if err != nil {
			op.Outcome, op.Error = Fail, err.Error()
		} else if !c.Connack.SessionPresent {
			op.Outcome = Absent
		}
		if d.history.Add(op); err != nil {
			pause(ctx, retryPause)
			continue
		}
		cut := time.AfterFunc(time.Duration(rng.Int64N(int64(stayTime))), func() { _ = c.Close() })
		err = serve(c)
		cut.Stop()
		if _ = c.Close(); err == nil {
			return
		}
	}
}

// publish completes the open exchanges, and begins more until working ends. It begins at least one
// burst, so that there is a retained message even if faults kept the device out until then.
func (d *device) publish(working context.Context, c *testmqtt.Client) error {
	for {
		var b []byte
		for _, x := range d.open {
			if x.released {
				b = mq.Ack{Type: mq.TypePubrel, ID: x.id}.Append(b, d.version)
				continue
			}
			m := mq.Message{Topic: []byte("devices/" + d.id), Payload: append([]byte(x.op.Message+" "), bodyOf(x.op.Message)...), QoS: d.qos, Retain: d.retains}
			b, x.sent = (&mq.Publish{Message: m, ID: x.id, Dup: x.sent}).Append(b, d.version), true
		}
		err := c.Send(b)
		for err == nil && len(d.open) > 0 {
			err = d.readAnswer(c)
		}
		if err != nil || !pause(working, mqttPause) && d.serial > 0 {
			return err
		}
		for id := range uint16(mqttBurst) {
			x := &exchange{op: d.op(MQTTPublish), id: id + 1}
			d.serial++
			x.op.Message, d.open = messageID(d.id, d.serial), append(d.open, x)
		}
	}
}

func (d *device) readAnswer(c *testmqtt.Client) error {
	var a mq.Ack
	p, err := c.Next()
	if err := cmp.Or(err, a.Parse(p, d.version)); err != nil {
		return err
	}
	i := slices.IndexFunc(d.open, func(x *exchange) bool { return x.id == a.ID })
	if i < 0 || a.Reason.Failed() && a.Type != mq.TypePubcomp {
		return fmt.Errorf("got %+v", a)
	}
	x := d.open[i]
	if a.Type != mq.TypePubcomp {
		x.op.End = d.history.Now()
		d.history.Add(x.op)
	}
	if x.released = a.Type == mq.TypePubrec; x.released {
		return c.Send(mq.Ack{Type: mq.TypePubrel, ID: a.ID}.Append(nil, d.version))
	}
	d.open = slices.Delete(d.open, i, i+1)
	return nil
}

// receive serves a subscriber's connection.
func (d *device) receive(c *testmqtt.Client) error {
	for {
		var m mq.Publish
		var a mq.Ack
		switch p, err := c.Next(); {
		case err != nil:
			return err
		case p.Type == mq.TypePubrel && a.Parse(p, d.version) == nil:
			delete(d.unreleased, a.ID)
			a = mq.Ack{Type: mq.TypePubcomp, ID: a.ID}
		case p.Type == mq.TypePublish && m.Parse(p, d.version) == nil:
			if op := d.op(MQTTDeliver); !d.unreleased[m.ID] {
				op.Message = identifyPayload(m.Payload)
				d.history.Add(op)
			}
			if a = (mq.Ack{Type: mq.TypePublish + mq.Type(m.QoS), ID: m.ID}); m.QoS == 2 {
				d.unreleased[m.ID] = true
			}
		default:
			return fmt.Errorf("got %v", p.Type)
		}
		if err := c.Send(a.Append(nil, d.version)); err != nil {
			return err
		}
	}
}

// identifyPayload is identify for MQTT.
func identifyPayload(b []byte) string {
	id, body, _ := bytes.Cut(b, []byte(" "))
	if len(id) == 0 || !bytes.Equal(body, bodyOf(string(id))) {
		return fmt.Sprintf("%.40s, damaged: %d bytes", id, len(b))
	}
	return string(id)
}
