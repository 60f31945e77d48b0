package protocols

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// take10 receives a message over AMQP 1.0, and settles it.
func (s upgradedSite) take10(address string, outcome wire10.State) (m wire10.Message) {
	c := s.raw()
	link := must(c.Attach(from(address)))
	c.Flow(link, 0, 1, false)
	_, encoded, err := c.Receive()
	s.ok(err)
	s.ok(wire10.ParseMessage(append([]byte{}, encoded...), &m))
	c.Settle(0, 0, outcome)
	c.Out = (&wire10.Detach{Handle: link, Closed: true}).Append(c.Out, 0)
	must(c.Await(wire10.CodeDetach))
	return m
}

// take091 waits for a message, and leaves it unsettled and the queue without a consumer.
func (s upgradedSite) take091(queue string, arguments amqp.Table) (d amqp.Delivery) {
	ch := s.channel()
	s.ok(ch.Qos(1, 0, false))
	select {
	case d = <-must(ch.Consume(queue, "one", false, false, false, false, arguments)):
	case <-time.After(time.Minute):
		s.Fatalf("no message in %s", queue)
	}
	s.ok(ch.Cancel("one", false))
	return d
}

func TestDeadLetterShowsCCWithoutRoutingByIt(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		s.declare("work", "classic", deadLettersTo("letters")...)
		s.declare("letters", "classic", wire.Field{Name: "x-dead-letter-exchange", Value: wire.String("")})
		s.declare("copies", "classic")
		s.ok(s.channel().Publish("", "work", false, false, amqp.Publishing{Headers: amqp.Table{"CC": []any{"copies"}}}))
		d := s.take091("work", nil)
		for range 2 {
			s.ok(d.Reject(false))
			d = s.take091("letters", nil)
			s.changes("CC", fmt.Sprint(d.Headers["CC"]), "<nil>", "[copies]")
		}
		time.Sleep(time.Second) // for a wrong copy
		s.equal("copies", must(s.channel().QueuePurge("copies", false)), 1)

		delete(d.Headers, "CC")
		s.ok(s.channel().Publish("", "work", false, false, amqp.Publishing{Headers: d.Headers}))
		s.ok(s.take091("work", nil).Reject(false))
		s.equal("CC that the client has removed", fmt.Sprint(s.take091("letters", nil).Headers["CC"]), "<nil>")
	})
}

func TestDeliveryCountLikeRabbitMQ(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		failed := wire10.State{Code: wire10.CodeModified, Failed: true}
		for kind, want := range map[string][2]int{"classic": {1, 1}, "quorum": {3, 1}} {
			address := s.declare(kind, kind)
			s.publish(address, data("m"))
			s.ok(s.take091(kind, nil).Nack(false, true))
			s.ok(s.take091(kind, nil).Reject(true))
			s.take10(address, failed)
			header := s.take10(address, failed).Header.Items()
			for range 4 {
				header.Next()
			}
			s.changes("delivery-count of "+kind, int(header.Next().Uint()), want[0], want[1])
		}
		s.equal("x-delivery-count", s.take091("quorum", nil).Headers["x-delivery-count"], int64(4))
	})
}

func TestLastTimeOfRepeatedDeath(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		address := s.declare("loop", "classic", deadLettersTo("loop")...)
		s.publish(address, data("m"))
		for range 2 {
			s.ok(s.take091("loop", nil).Reject(false))
			time.Sleep(5 * time.Second)
		}
		deaths := s.take10(address, wire10.State{Code: wire10.CodeAccepted}).Annotations.Lookup("x-opt-deaths").Items()
		death := deaths.Next()
		s.changes("the times differ", death.Lookup("last-time").Int()-death.Lookup("first-time").Int() > 4000, false, true)
	})
}

func TestStreamMarksTransientMessages(t *testing.T) {
	aroundFinish(t, func(s upgradedSite) {
		s.declare("log", "stream")
		s.ok(s.channel().Publish("", "log", false, false, amqp.Publishing{ContentType: "a", ContentEncoding: "b", Priority: 3}))
		d := s.take091("log", amqp.Table{"x-stream-offset": "first"})
		s.changes("mode and priority", fmt.Sprint(d.DeliveryMode, d.Priority), "0 3", "1 3")
	})
}
