package protocolsuite

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
)

// AMQP091 drives p, which must speak AMQP 0-9-1, with raw frames.
func AMQP091(p frontend.Protocol) Driver {
	return Driver{Title: "AMQP 0-9-1", Protocol: p, Dial: func(n *Node, user string) (Client, error) {
		nc, err := n.connect(p)
		if err != nil {
			return nil, err
		}
		c := &amqpClient{nc: nc, r: bufio.NewReaderSize(nc, frameMax)}
		if err := c.call(handshake091(user, frameMax), wire.KeyConfirmSelectOk); err != nil {
			c.Close()
			return nil, err
		}
		return c, nil
	}}
}

// handshake091 logs in and opens a channel in confirm mode.
func handshake091(user string, frameMax uint32) []byte {
	mechanism, response := sasl(user)
	b := wire.AppendMethod([]byte(wire.ProtocolHeader), 0, &wire.ConnectionStartOk{Mechanism: mechanism, Response: response})
	b = wire.AppendMethod(b, 0, &wire.ConnectionTuneOk{ChannelMax: 1, FrameMax: frameMax})
	b = wire.AppendMethod(b, 0, &wire.ConnectionOpen{VirtualHost: "/"})
	b = wire.AppendMethod(b, 1, &wire.ChannelOpen{})
	return wire.AppendMethod(b, 1, &wire.ConfirmSelect{})
}

const frameMax = 4096

type amqpClient struct {
	nc                        net.Conn
	r                         *bufio.Reader
	body                      []byte
	published, confirmed, tag uint64
}

func (c *amqpClient) write(b []byte) error {
	_ = c.nc.SetDeadline(time.Now().Add(Patience)) // a closed socket fails the write, too
	_, err := c.nc.Write(b)
	return err
}

func (c *amqpClient) call(frames []byte, answer wire.MethodKey) error {
	err := c.write(frames)
	if err == nil {
		_, err = c.await(answer)
	}
	return err
}

// payload returns the payload of the next frame, valid until the next call.
func (c *amqpClient) payload() ([]byte, error) {
	b, err := c.r.Peek(wire.FrameHeaderLen)
	if err != nil {
		return nil, err
	}
	_, _, size := wire.ParseFrameHeader(b)
	if b, err = c.r.Peek(int(size) + wire.FrameOverhead); err != nil {
		return nil, err
	}
	_, err = c.r.Discard(len(b))
	return b[wire.FrameHeaderLen : len(b)-1], err
}

// await skips methods up to the wanted one and returns its arguments.
func (c *amqpClient) await(want wire.MethodKey) ([]byte, error) {
	for {
		b, err := c.payload()
		if err != nil {
			return nil, err
		}
		switch key, _ := wire.ParseMethodKey(b); key {
		case want:
			return b[4:], nil
		case wire.KeyConnectionClose:
			c.Close()
			fallthrough
		case wire.KeyChannelClose, wire.KeyBasicNack:
			return nil, fmt.Errorf("%v: %q", key, b)
		}
	}
}

func (c *amqpClient) Publish(queue string, body []byte, n int) error {
	b := wire.AppendPublish(nil, 1, "", queue, false)
	b = wire.AppendContentHeader(b, 1, wire.ClassBasic, uint64(len(body)), persistent)
	err := c.write(bytes.Repeat(wire.AppendBody(b, 1, body, frameMax), n))
	for c.published += uint64(n); err == nil && c.confirmed < c.published; {
		if b, err = c.await(wire.KeyBasicAck); err == nil {
			c.confirmed, _, err = wire.ParseAck(b)
		}
	}
	return err
}

func (c *amqpClient) Consume(queue string, prefetch uint16) error {
	b := wire.AppendMethod(nil, 1, &wire.BasicQos{PrefetchCount: prefetch})
	return c.call(wire.AppendMethod(b, 1, &wire.BasicConsume{Queue: queue}), wire.KeyBasicConsumeOk)
}

func (c *amqpClient) Receive() (m Message, err error) {
	b, err := c.await(wire.KeyBasicDeliver)
	if err != nil {
		return m, err
	}
	b = b[1+b[0]:] // behind the consumer tag
	c.tag, m.Redelivered = binary.BigEndian.Uint64(b), b[8] != 0
	if b, err = c.payload(); err != nil {
		return m, err
	}
	_, _, size, properties, err := wire.ParseContentHeader(b)
	if err == nil {
		err = wire.ScanProperties(properties, new(wire.PropertyView))
	}
	for c.body = c.body[:0]; err == nil && uint64(len(c.body)) < size; {
		b, err = c.payload()
		c.body = append(c.body, b...)
	}
	m.Body = c.body
	return m, err
}

func (c *amqpClient) Settle(accept bool) error {
	if accept {
		return c.write(wire.AppendAck(nil, 1, c.tag, true))
	}
	return c.write(wire.AppendNack(nil, 1, c.tag, true, false))
}

func (c *amqpClient) Close() { _ = c.nc.Close() }
