package protocolsuite

import (
	"cmp"
	"math"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/test10"
)

const (
	durableHeader = "\x00\x53\x70\xc0\x02\x01\x41"
	// footer is {x-k: 7}, with the number in a wider encoding than a conversion would choose.
	footer = "\x00\x53\x78\xc1\x0b\x02\xa3\x03x-k\x70\x00\x00\x00\x07"
)

// AMQP10 drives p, which must speak AMQP 1.0, with raw frames. Its envelope is a footer.
func AMQP10(p frontend.Protocol) Driver {
	return Driver{Title: p.Names().Title, Protocol: p, Envelope: []byte(footer), Dial: func(n *Node, user string) (Client, error) {
		nc, err := n.connect(p)
		if err != nil {
			return nil, err
		}
		mechanism, response := sasl(user)
		c, err := test10.Login(nc, mechanism, response)
		return &client10{raw: c}, err
	}}
}

type client10 struct {
	raw                   *test10.Client
	handle, count, credit uint32
}

func (c *client10) Publish(queue string, body []byte, n int) (err error) {
	if c.handle == 0 {
		c.handle, err = c.raw.Attach(wire10.Attach{Target: new(wire10.Terminus)})
	}
	for c.raw.Held && err == nil {
		_, err = c.raw.Next()
	}
	m, start := wire10.Begin(wire10.AppendDescriptor([]byte(durableHeader), wire10.SectionProperties))
	m = wire10.EndFields(wire10.AppendString(wire10.AppendNull(wire10.AppendNull(m)), convert.QueueAddress(queue)), start)
	m = append(wire10.AppendData(m, body), footer...)
	for range n {
		c.raw.Send(wire10.Transfer{Handle: c.handle}, m)
	}
	for d := (wire10.Disposition{}); n > 0 && err == nil; n -= int(d.Last - d.First + 1) {
		if d, err = c.raw.Outcome(); d.State.Error != nil {
			return d.State.Error
		}
	}
	return err
}

func (c *client10) Consume(queue string, prefetch uint16) (err error) {
	if c.handle, err = c.raw.Attach(wire10.Attach{Receiver: true, Source: &wire10.Terminus{Address: convert.QueueAddress(queue)}}); err != nil {
		return err
	}
	c.credit = cmp.Or(uint32(prefetch), math.MaxUint32)
	c.raw.Flow(c.handle, 0, c.credit, false)
	return c.raw.Flush()
}

func (c *client10) Receive() (Message, error) {
	_, b, err := c.raw.Receive()
	var m wire10.Message
	if err = cmp.Or(err, wire10.ParseMessage(b, &m)); err != nil {
		return Message{}, err
	}
	c.count++
	header := m.Header.Items()
	_, _, _, firstAcquirer := header.Next(), header.Next(), header.Next(), header.Next()
	return Message{Body: m.Data, Envelope: b[m.BodyStart+len(m.Body):], Redelivered: !firstAcquirer.Bool()}, nil
}

func (c *client10) Settle(accept bool) error {
	state := wire10.State{Code: wire10.CodeRejected}
	if accept {
		state.Code = wire10.CodeAccepted
	}
	c.raw.Settle(0, c.count-1, state)
	c.raw.Flow(c.handle, c.count, c.credit, false)
	return c.raw.Flush()
}

func (c *client10) Close() { _ = c.raw.Close() }
