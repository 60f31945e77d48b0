package protocolsuite

import (
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

// STOMP drives p, which must speak STOMP 1.2, with raw frames.
func STOMP(p frontend.Protocol) Driver {
	return Driver{Title: p.Names().Title, Protocol: p, Dial: func(n *Node, user string) (Client, error) {
		nc, err := n.connect(p)
		if err != nil {
			return nil, err
		}
		c := &stompClient{raw: teststomp.New(nc)}
		if err := c.raw.Login(user); err != nil {
			c.Close()
			return nil, err
		}
		return c, nil
	}}
}

type stompClient struct {
	raw *teststomp.Client
	ack []byte // of the last message
}

func (c *stompClient) Publish(queue string, body []byte, n int) error {
	head := fmt.Sprintf("SEND|destination:/amq/queue/%s|persistent:true|receipt:r|content-length:%d", queue, len(body))
	err := c.raw.Send(strings.Repeat(teststomp.Frame(head, string(body)), n))
	for ; n > 0 && err == nil; n-- {
		_, err = c.raw.Expect("RECEIPT")
	}
	return err
}

func (c *stompClient) Consume(queue string, prefetch uint16) error {
	err := c.raw.Send(teststomp.Frame(fmt.Sprintf("SUBSCRIBE|id:0|receipt:r|ack:client|destination:/amq/queue/%s|prefetch-count:%d", queue, prefetch), ""))
	if err == nil {
		_, err = c.raw.Expect("RECEIPT")
	}
	return err
}

func (c *stompClient) Receive() (Message, error) {
	f, err := c.raw.Expect("MESSAGE")
	if err != nil {
		return Message{}, err
	}
	c.ack = append(c.ack[:0], f.Get("ack")...)
	return Message{Body: f.Body, Redelivered: f.Bool("redelivered", false)}, nil
}

func (c *stompClient) Settle(accept bool) error {
	head := "NACK|requeue:false|id:"
	if accept {
		head = "ACK|id:"
	}
	return c.raw.Send(teststomp.Frame(head+string(c.ack), ""))
}

func (c *stompClient) Close() { _ = c.raw.Close() }
