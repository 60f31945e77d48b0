package protocols

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// TestLeaseWaitsForABusySession settles behind an attach that takes longer than the limit. All sleeps
// are on fake time.
func TestLeaseWaitsForABusySession(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"x-ack-lease", "x-consumer-timeout"} {
		t.Run(limit, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				nodes := testcluster.Start(t, 3)
				s := simulatedAt(t, nodes, nodes.Nodes[0])
				far := simulatedAt(t, nodes, nodes.Nodes[1]).declare("far", "classic")
				jobs := s.declare("jobs", "classic", wire.Field{Name: limit, Value: wire.Int64(60)})
				s.ok(s.ch.QueueBind("jobs", "t", "amq.direct", false, nil))
				publishBytes(s.ch, "amq.direct", 1)
				publishBytes(s.ch, "amq.direct", 1)
				s.holds("jobs", 2, 0)
				nodes.Slow(nodes.Nodes[0], nodes.Nodes[1], 200*time.Millisecond)

				c := must(test10.Login(must(nodes.Dial(t.Context(), s.host.AMQP())), "PLAIN", []byte("\x00guest\x00guest")))
				defer c.Close()
				link := must(c.Attach(from(jobs)))
				take := func(count uint32) uint32 {
					c.Flow(link, count, 1, false)
					id, _, err := c.Receive()
					s.ok(err)
					return id
				}
				id := take(0)
				slow := from(far)
				slow.Name, slow.Handle = "slow", 10
				c.Out = slow.Append(c.Out, 0)
				c.Settle(id, id, wire10.State{Code: wire10.CodeAccepted})
				s.ok(c.Flush())
				time.Sleep(5 * time.Second)
				s.holds("jobs", 1, 0)

				take(1) // the clock runs again
				time.Sleep(5 * time.Second)
				s.holds("jobs", 1, 0)
			})
		})
	}
}

// TestKeepAliveWaitsForTheStore has a client wait behind the retained messages of others. All sleeps are
// on fake time.
func TestKeepAliveWaitsForTheStore(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		retained := func(topic string, size int) mq.Message {
			return mq.Message{Topic: []byte(topic), Payload: bytes.Repeat([]byte("x"), size), QoS: 1, Retain: true}
		}
		c := s.dial("", func(m *mq.Connect) { m.KeepAlive = 1 })
		c.publish(retained("first", 1))
		var others []mqttClient
		for range 24 {
			others = append(others, s.dial(""))
		}
		s.host.HangDisk()
		for i, other := range others {
			other.send(1, retained(fmt.Sprint(i), 900<<10))
		}
		time.Sleep(100 * time.Millisecond)
		c.send(1, retained("own", 1))
		for range 5 {
			time.Sleep(time.Second)
			s.ok(c.Send(mq.AppendEmpty(nil, mq.TypePingreq)))
		}
		s.host.MendDisk()
		for range 6 { // the PUBACK and the PINGRESPs
			s.equal("the packet is a DISCONNECT", must(c.Next()).Type == mq.TypeDisconnect, false)
		}
	})
}
