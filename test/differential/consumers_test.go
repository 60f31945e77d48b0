//go:build e2e

package differential

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"
)

// The scenes in this file have clients of AMQP 0-9-1 that stay for several steps.

// rivals are the consumers of one queue. Each has a connection of its own.
type rivals struct {
	conns      map[string]*amqp.Connection // by consumer tag
	channels   map[string]*amqp.Channel
	deliveries chan amqp.Delivery // of all
	latest     amqp.Delivery
}

// addRivals starts a consumer for each of the arguments. The tags count from "1".
func (g *generator) addRivals(q queue, arguments ...object) {
	for i, a := range arguments {
		tag := strconv.Itoa(i + 1)
		g.add(fmt.Sprintf("consume %s as %s %s", q.name, tag, show(a)), func(s *side) {
			if i == 0 {
				s.rivals = &rivals{conns: map[string]*amqp.Connection{}, channels: map[string]*amqp.Channel{}, deliveries: make(chan amqp.Delivery, all)}
			}
			r, conn := s.rivals, must(amqp.Dial(s.uri(s.vhost)+"?heartbeat=120"))
			s.later(func(*side) { _ = conn.Close() }) // a step may have closed it
			r.conns[tag], r.channels[tag] = conn, must(conn.Channel())
			deliveries := must(r.channels[tag].Consume(q.name, tag, false, false, false, false, a))
			go func() {
				for d := range deliveries {
					r.deliveries <- d
				}
			}()
		})
	}
}

// receive waits for n deliveries, whose fields name the consumer.
func (g *generator) receive(q queue, n int) {
	g.add(fmt.Sprintf("receive %d from %s", n, q.name), func(s *side) {
		var list []received
		for range n {
			s.rivals.latest = next(s.rivals.deliveries)
			list = append(list, received{string(s.rivals.latest.Body), setFields(s.rivals.latest)})
		}
		s.facts.noteMessages("amqp091 "+q.kind, list)
	})
}

var departures = []string{"cancel", "close the channel", "close the connection"}

func (r *rivals) leave(tag, how string) {
	switch how {
	case "cancel":
		check(r.channels[tag].Cancel(tag, false))
	case "close the channel":
		check(r.channels[tag].Close())
	default:
		check(r.conns[tag].Close())
	}
	delete(r.channels, tag)
}

// singleActive lets the active consumer leave, until none is left.
func (g *generator) singleActive() {
	q := g.newQueue(g.queueKind(), object{"x-single-active-consumer": true})
	arguments := make([]object, 2+g.IntN(2))
	for i := range arguments {
		arguments[i] = g.some(object{"x-priority": int32(g.IntN(3))}, 2)
	}
	g.addRivals(q, arguments...)
	held := 0
	for range arguments {
		if held > 0 {
			g.receive(q, held)
		}
		n, how := g.fill(q), pick(g, departures...)
		g.receive(q, n)
		// A consumer that closes holds its messages, so that their return shows when it has gone.
		held = either(how == "cancel", 0, held+n)
		g.add("let the active consumer "+how, func(s *side) {
			if how == "cancel" {
				check(s.rivals.latest.Ack(true))
			}
			s.rivals.leave(s.rivals.latest.ConsumerTag, how)
		})
	}
	g.expect(q, held)
	g.take(q, pick(g, consumers...), all, "accept") // RabbitMQ refuses a get from such a quorum queue
}

// autoDelete shows that a queue goes with its last consumer and no sooner, and its exchange with it.
func (g *generator) autoDelete() {
	q, x, durable := queue{g.newName("passing"), "classic"}, g.newName("passing"), g.oneIn(2)
	g.own("queues/~/" + q.name)
	g.own("exchanges/~/" + x)
	g.add(fmt.Sprintf("declare %s and %s with auto-delete, durable %t", q.name, x, durable), func(s *side) {
		check(s.channel().ExchangeDeclare(x, "fanout", durable, true, false, false, nil))
		must(s.channel().QueueDeclare(q.name, durable, true, false, false, amqp.Table{"x-queue-type": q.kind}))
	})
	g.bindQueue(q.name, x, "k")
	g.fill(q)
	g.take(q, pick(g, readers[:2]...), all, "accept") // a get is no consumer
	g.addRivals(q, object{}, object{})
	for left := range 2 {
		how, first := pick(g, departures...), g.oneIn(2)
		g.add("let a consumer "+how, func(s *side) {
			tags := slices.Sorted(maps.Keys(s.rivals.channels))
			s.rivals.leave(tags[either(first, 0, len(tags)-1)], how)
			until("departure from "+q.name, func() bool {
				state, err := s.channel().QueueDeclarePassive(q.name, durable, true, false, false, nil)
				s.facts.note("amqp091 queue exists", err == nil)
				return err != nil || left == 0 && state.Consumers == 1
			})
		})
		if left == 0 {
			g.publishTo(target{x, "k"})
			g.receive(q, 1)
		}
	}
	g.add("wait for the end of "+x, func(s *side) {
		until("end of "+x, func() bool {
			return s.channel().ExchangeDeclarePassive(x, "fanout", durable, true, false, false, nil) != nil
		})
	})
}

// transact publishes or settles in transactions.
func (g *generator) transact() {
	if len(g.queues) > 0 && g.oneIn(2) {
		g.readSome(pick(g, g.queues...), reader{"amqp091", "consume in transactions", readInTransactions, outcomes091})
		return
	}
	var rounds []func(*amqp.Channel) error
	text := "publish in transactions"
	for range 2 + g.IntN(2) {
		for range 1 + g.IntN(3) {
			to, m := pick(g, target{"", pick(g, g.inputs...).name}, target{pick(g, g.exchanges...), g.key()}), g.message091()
			text += fmt.Sprintf("\n%v %s", to, show(setFields(m)))
			rounds = append(rounds, func(ch *amqp.Channel) error { return ch.Publish(to.exchange, to.key, true, false, m) })
		}
		if end := pick(g, "commit", "commit", "rollback", ""); end != "" { // closing the channel rolls back, too
			text += "\n" + end
			rounds = append(rounds, either(end == "commit", (*amqp.Channel).TxCommit, (*amqp.Channel).TxRollback))
		}
	}
	g.add(text, func(s *side) {
		ch := s.newChannel()
		returns := ch.NotifyReturn(make(chan amqp.Return, len(rounds)))
		check(ch.Tx())
		for i, call := range rounds {
			s.facts.note(fmt.Sprintf("amqp091 transaction[%d]", i), call(ch))
		}
		check(ch.Close())
		for i := range len(returns) {
			s.facts.note(fmt.Sprintf("amqp091 return[%d]", i), setFields(<-returns))
		}
	})
}

// readInTransactions rolls back a rejection of all messages, commits the real outcomes, and leaves
// an acknowledgement of the abandoned messages uncommitted.
func readInTransactions(s *side, r reading) []received {
	ch := s.newChannel()
	check(ch.Tx())
	list := consume091(ch, r)
	check(ch.Nack(uint64(len(list)), true, false))
	check(ch.TxRollback())
	settle091(ch, r, len(list))
	check(ch.TxCommit())
	check(ch.Ack(0, true))
	check(ch.Close())
	return list
}
