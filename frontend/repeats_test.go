package frontend

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// TestExchangeDeduplication publishes what comes again, as clients do.
func TestExchangeDeduplication(t *testing.T) {
	s := startServer(t, Options{})
	conn, err := amqp.Dial("amqp://guest:guest@" + s.Addr)
	check(err)
	defer conn.Close()
	open := func() *amqp.Channel {
		ch, err := conn.Channel()
		check(err)
		return ch
	}
	ch := open()
	const name = "server.once"
	check(ch.ExchangeDeclare(name, "topic", true, false, false, false, amqp.Table{"x-message-deduplication": true}))
	defer func() { check(ch.ExchangeDelete(name, false, false)) }()
	q, err := ch.QueueDeclare("server.once", true, false, true, false, nil)
	check(err)
	for _, key := range []string{"a.*", "*.b"} {
		check(ch.QueueBind(q.Name, key, name, false, nil))
	}
	check(ch.Confirm(false))
	returns := ch.NotifyReturn(make(chan amqp.Return, 10))
	message := func(id any) amqp.Publishing {
		return amqp.Publishing{Headers: amqp.Table{"x-deduplication-header": id}, DeliveryMode: 2, Body: fmt.Append(nil, id)}
	}
	var confirms []*amqp.DeferredConfirmation
	send := func(key string, id any) {
		c, err := ch.PublishWithDeferredConfirm(name, key, true, false, message(id))
		check(err)
		confirms = append(confirms, c)
	}
	send("none", "returned")
	for _, id := range []any{"1", "2", "1", int32(1), int64(1), "returned", "2"} {
		send("a.b", id)
	}
	for _, c := range confirms {
		if !c.Wait() {
			t.Errorf("message %d is refused", c.DeliveryTag)
		}
	}
	if r := <-returns; string(r.Body) != "returned" || len(returns) > 0 {
		t.Errorf("%q came back, and %d more", r.Body, len(returns))
	}

	// Without confirms, and in transactions. What was rolled back is not known.
	plain, tx := open(), open()
	check(tx.Tx())
	check(tx.Publish(name, "a.b", false, false, message("rolled back")))
	check(tx.TxRollback())
	for _, id := range []string{"2", "rolled back", "3", "3"} {
		check(tx.Publish(name, "a.b", false, false, message(id)))
	}
	check(tx.TxCommit())
	check(plain.Publish(name, "a.b", false, false, message("3")))
	check(plain.Publish(name, "a.b", false, false, message("4")))
	check(plain.Publish(name, "a.b", false, false, message("4")))
	check(plain.Publish("", q.Name, false, false, message("4")))
	check(plain.Close())

	for _, want := range []string{"1", "2", "1", "returned", "rolled back", "3", "4", "4"} {
		d, ok, err := ch.Get(q.Name, true)
		check(err)
		if !ok || string(d.Body) != want {
			t.Fatalf("got %q, %t; want %q", d.Body, ok, want)
		}
	}
	if d, ok, err := ch.Get(q.Name, true); ok || err != nil {
		t.Errorf("got %q, %v; want nothing", d.Body, err)
	}
}
