//go:build e2e

package differential

import (
	"context"
	"fmt"
	"reflect"

	amqp "github.com/rabbitmq/amqp091-go"
)

// channel returns a channel in confirm mode. It replaces one that an error has closed.
func (s *side) channel() *amqp.Channel {
	if s.conn == nil || s.conn.IsClosed() {
		s.conn = must(amqp.Dial(s.uri(s.vhost) + "?heartbeat=120"))
	}
	if s.ch == nil || s.ch.IsClosed() {
		s.ch = must(s.conn.Channel())
		s.returns = s.ch.NotifyReturn(make(chan amqp.Return, 64))
		check(s.ch.Confirm(false))
	}
	return s.ch
}

func (s *side) newChannel() *amqp.Channel {
	s.channel()
	return must(s.conn.Channel())
}

// depth returns the ready messages of a queue once its consumers have gone. A quorum queue of
// RabbitMQ counts a consumer until all its deliveries are settled, so this is a barrier.
func (s *side) depth(queue string) int {
	var q amqp.Queue
	until("end of the consumers of "+queue, func() bool {
		q = must(s.channel().QueueDeclarePassive(queue, true, false, false, false, nil))
		return q.Consumers == 0
	})
	return q.Messages
}

// routed publishes one message, and reports whether it has reached a queue.
func (s *side) routed(to target, m amqp.Publishing) bool {
	confirmed(must(s.channel().PublishWithDeferredConfirm(to.exchange, to.key, true, false, m)))
	if len(s.returns) == 0 {
		return true
	}
	<-s.returns
	return false
}

// setFields returns the exported fields of a struct that are not zero.
func setFields(v any) object {
	o := object{}
	for field, value := range reflect.ValueOf(v).Fields() {
		if field.IsExported() && !value.IsZero() && field.Name != "Acknowledger" && (value.Kind() != reflect.Map || value.Len() > 0) {
			o[field.Name] = value.Interface()
		}
	}
	return o
}

func (g *generator) message091() amqp.Publishing {
	m := amqp.Publishing{Body: g.body("amqp091"), DeliveryMode: pick[uint8](g, 0, 1, 2, 2), Priority: g.priority(),
		ContentType: maybe(g, "text/plain"), ContentEncoding: maybe(g, "gzip"), Type: maybe(g, "order"),
		CorrelationId: maybe(g, "c1", urn), MessageId: maybe(g, "id1", urn), ReplyTo: maybe(g, "answers", "my q/1"),
		Expiration: maybe(g, "36000000"), Timestamp: maybe(g, longAgo), UserId: maybe(g, "guest"), AppId: maybe(g, "shop"),
		Headers: g.headers(object{"byte": int8(-3), "short": int16(-300), "int": int32(7), "long": int64(1) << 50, "float": float32(1.5),
			"double": 2.25, "flag": true, "time": longAgo, "bytes": []byte("raw"),
			"table": amqp.Table{"k": "v"}, "array": []any{"a", int32(1)}})}
	if g.oneIn(6) {
		m.Headers[pick(g, "CC", "BCC")] = []any{g.key()}
	}
	return m
}

func (g *generator) publish091(targets []target) {
	text, list := "publish over amqp091", []amqp.Publishing{}
	for _, to := range targets {
		m := g.message091()
		text, list = fmt.Sprintf("%s\n%v %s", text, to, show(setFields(m))), append(list, m)
	}
	g.add(text, func(s *side) {
		var confirms []*amqp.DeferredConfirmation
		for i, to := range targets {
			confirms = append(confirms, must(s.channel().PublishWithDeferredConfirm(to.exchange, to.key, true, false, list[i])))
		}
		for i, c := range confirms {
			s.facts.note(fmt.Sprintf("amqp091 confirm[%d]", i), confirmed(c))
		}
		for i := range len(s.returns) {
			s.facts.note(fmt.Sprintf("amqp091 return[%d]", i), setFields(<-s.returns))
		}
	})
}

// read091 cancels its consumer before it settles, so that no further message comes.
func read091(s *side, r reading) []received {
	ch := s.newChannel()
	list := consume091(ch, r)
	settle091(ch, r, len(list))
	check(ch.Close())
	return list
}

func consume091(ch *amqp.Channel, r reading) (list []received) {
	arguments := amqp.Table{}
	if r.marker != "" {
		arguments["x-stream-offset"] = "first"
	}
	check(ch.Qos(r.count, 0, false))
	for deliveries := must(ch.Consume(r.queue, "reader", false, false, false, false, arguments)); r.wantsMore(list); {
		d := next(deliveries)
		list = append(list, received{string(d.Body), setFields(d)})
	}
	check(ch.Cancel("reader", false))
	return list
}

func get091(s *side, r reading) (list []received) {
	ch := s.newChannel()
	for r.wantsMore(list) {
		d, _, err := ch.Get(r.queue, false)
		check(err)
		list = append(list, received{string(d.Body), setFields(d)})
	}
	settle091(ch, r, len(list))
	check(ch.Close())
	return list
}

func settle091(ch *amqp.Channel, r reading, n int) {
	for i := range n {
		switch tag := uint64(i + 1); r.outcome(i) {
		case "accept":
			check(ch.Ack(tag, false))
		case "reject":
			check(ch.Reject(tag, false))
		case "release":
			check(ch.Nack(tag, false, true))
		case "fail":
			check(ch.Reject(tag, true))
		}
	}
}

func confirmed(c *amqp.DeferredConfirmation) bool {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return must(c.WaitContext(ctx))
}
