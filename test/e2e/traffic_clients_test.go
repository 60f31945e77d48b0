//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"net"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire10"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

// This file has a sender and a receiver for each protocol. A sender publishes to amq.topic with the
// key "traffic." and the name of its protocol. That of the stream protocol writes to trafficStream.

const trafficStream = "log"

var errTurnedAway = errors.New("the broker has refused a message or ended a subscription")

func channelOn(nc net.Conn) (*amqp.Channel, error) {
	conn, err := amqp.DialConfig("amqp://guest:guest@localhost/", amqp.Config{Dial: func(_, _ string) (net.Conn, error) { return nc, nil }})
	if err != nil {
		return nil, err
	}
	return conn.Channel()
}

func sendBy091(ctx context.Context, nc net.Conn, bodies iter.Seq[[]byte]) error {
	ch, err := channelOn(nc)
	if err != nil {
		return err
	}
	if err := ch.Confirm(false); err != nil {
		return err
	}
	for body := range bodies {
		c, err := ch.PublishWithDeferredConfirm("amq.topic", "traffic.amqp091", false, false,
			amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-delay": 2000}, Body: body})
		if err != nil {
			return err
		}
		if acked, err := c.WaitContext(ctx); !acked {
			return cmp.Or(err, errTurnedAway)
		}
	}
	return nil
}

func receiveBy091(queue string) receiver {
	return func(_ context.Context, nc net.Conn, got func([]byte)) error {
		ch, err := channelOn(nc)
		if err != nil {
			return err
		}
		deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for d := range deliveries {
			got(d.Body)
			err = cmp.Or(err, d.Ack(false))
		}
		return cmp.Or(err, errTurnedAway)
	}
}

func sessionOn(ctx context.Context, nc net.Conn) (*amqp10.Session, error) {
	conn, err := amqp10.NewConn(ctx, nc, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	if err != nil {
		return nil, err
	}
	return conn.NewSession(ctx, nil)
}

func sendBy10(ctx context.Context, nc net.Conn, bodies iter.Seq[[]byte]) error {
	session, err := sessionOn(ctx, nc)
	if err != nil {
		return err
	}
	link, err := session.NewSender(ctx, "/exchanges/amq.topic/traffic.amqp10", nil)
	if err != nil {
		return err
	}
	for body := range bodies {
		receipt, err := link.SendWithReceipt(ctx, &amqp10.Message{Header: &amqp10.MessageHeader{Durable: true}, Data: [][]byte{body}}, nil)
		if err != nil {
			return err
		}
		state, err := receipt.Wait(ctx)
		if _, accepted := state.(*amqp10.StateAccepted); !accepted {
			return cmp.Or(err, errTurnedAway)
		}
	}
	return nil
}

// receiveBy10 gives some messages back with an annotation, which the queue has to store.
func receiveBy10(queue string) receiver {
	return func(ctx context.Context, nc net.Conn, got func([]byte)) error {
		session, err := sessionOn(ctx, nc)
		if err != nil {
			return err
		}
		link, err := session.NewReceiver(ctx, "/queues/"+queue, &amqp10.ReceiverOptions{Credit: 50})
		for n := 1; err == nil; n++ {
			var m *amqp10.Message
			switch m, err = link.Receive(ctx, nil); {
			case err != nil:
			case n%10 == 0:
				err = link.ModifyMessage(ctx, m, &amqp10.ModifyMessageOptions{Annotations: amqp10.Annotations{"x-opt-note": "later"}})
			default:
				got(m.GetData())
				err = link.AcceptMessage(ctx, m)
			}
		}
		return err
	}
}

func deviceOn(nc net.Conn, id string) (*testmqtt.Client, error) {
	connect := mq.Connect{Version: mq.V5, ClientID: []byte(id), User: []byte("guest"), Password: []byte("guest")}
	resumingSession(&connect)
	retainingWill(&connect)
	return testmqtt.Connect(nc, connect)
}

func sendByMQTT(_ context.Context, nc net.Conn, bodies iter.Seq[[]byte]) error {
	c, err := deviceOn(nc, "sender")
	if err != nil {
		return err
	}
	for body := range bodies {
		m := mq.Publish{ID: 1, Message: mq.Message{Topic: []byte("traffic/mqtt"), QoS: 1, Payload: body, Retain: true}}
		if err := c.Send(m.Append(nil, mq.V5)); err != nil {
			return err
		}
		if a, err := c.Await(mq.TypePuback); err != nil || a.Reason.Failed() {
			return cmp.Or(err, errTurnedAway)
		}
	}
	return nil
}

// receiveByMQTT resumes a session, which must have its subscription already.
func receiveByMQTT(id string) receiver {
	return func(_ context.Context, nc net.Conn, got func([]byte)) error {
		c, err := deviceOn(nc, id)
		for err == nil {
			var m mq.Publish
			if m, err = c.Receive(); err == nil {
				got(m.Payload)
				err = c.Send(mq.Ack{Type: mq.TypePuback, ID: m.ID}.Append(nil, mq.V5))
			}
		}
		return err
	}
}

func sendBySTOMP(_ context.Context, nc net.Conn, bodies iter.Seq[[]byte]) error {
	c := teststomp.New(nc)
	if err := c.Login("guest"); err != nil {
		return err
	}
	for body := range bodies {
		if err := c.Send(teststomp.Frame("SEND|destination:/topic/traffic.stomp|persistent:true|receipt:1", string(body))); err != nil {
			return err
		}
		if _, err := c.Expect("RECEIPT"); err != nil {
			return err
		}
	}
	return nil
}

func receiveBySTOMP(queue string) receiver {
	return func(_ context.Context, nc net.Conn, got func([]byte)) error {
		c := teststomp.New(nc)
		if err := c.Login("guest"); err != nil {
			return err
		}
		for head := "SUBSCRIBE|id:1|ack:client-individual|destination:/amq/queue/" + queue; ; {
			if err := c.Send(teststomp.Frame(head, "")); err != nil {
				return err
			}
			f, err := c.Expect("MESSAGE")
			if err != nil {
				return err
			}
			got(f.Body)
			head = "ACK|id:" + string(f.Get("ack"))
		}
	}
}

// streamOn returns a connection that ends at a refusal or a metadata update.
func streamOn(ctx context.Context, nc net.Conn, o streamclient.Options) (*streamclient.Conn, error) {
	o.Refused, o.Other = func(uint8, uint64, ws.Code) { _ = nc.Close() }, func(ws.Frame) { _ = nc.Close() }
	return streamclient.Open(ctx, nc, o)
}

func sendByStream(ctx context.Context, nc net.Conn, bodies iter.Seq[[]byte]) error {
	confirms := make(chan struct{}, 1)
	c, err := streamOn(ctx, nc, streamclient.Options{Confirmed: func(uint8, []uint64) { confirms <- struct{}{} }})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.DeclarePublisher(0, "", trafficStream); err != nil {
		return err
	}
	for body := range bodies {
		if err := c.Publish(0, 1, wire10.AppendData(nil, body)); err != nil {
			return err
		}
		select {
		case <-confirms:
		case <-c.Done():
			return c.Err()
		}
	}
	return nil
}

// receiveByStream reads trafficStream from its start.
func receiveByStream(ctx context.Context, nc net.Conn, got func([]byte)) (err error) {
	var c *streamclient.Conn
	c, err = streamOn(ctx, nc, streamclient.Options{Delivered: func(id uint8, _ ws.Chunk, entries []byte) {
		for r := (ws.Reader{Rest: entries}); len(r.Rest) > 0; {
			var m amqp10.Message
			if m.UnmarshalBinary(r.Entry().Message()) == nil { // otherwise it counts as lost
				got(m.GetData())
			}
		}
		_ = c.Credit(id, 1) // a broken connection also ends the reader
	}})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Subscribe(0, trafficStream, ws.Start{Kind: ws.FromFirst}, 100, nil); err != nil {
		return err
	}
	<-c.Done()
	return c.Err()
}
