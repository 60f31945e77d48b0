package main

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestAlterAsksBeforeItCosts(t *testing.T) {
	t.Parallel()
	n := newNode(t, "node1")
	check := func(line string, code int, want string) {
		t.Helper()
		if r := runWith("", n.here(strings.Fields(line))...); r.code != code || !strings.Contains(r.out+r.errs, want) {
			t.Errorf("%s: got %+v, want exit code %d and %q", line, r, code, want)
		}
	}
	n.csv(t, "queues declare orders")
	for range 5 {
		n.csv(t, "queues publish orders socks")
	}
	depth := func(want string) { n.says(t, "queues list --columns name,messages_ready --output csv", "orders,"+want) }
	depth("5")
	check("queues alter orders", client.ExitUsage, "say what changes")
	check("queues alter orders --argument x-max-priority=3", client.ExitData, "cannot change in place")
	check("queues alter orders --argument x-max-length=2 --dry-run", 0, "discards 3 of 5 messages")
	check("queues alter orders --argument x-max-length=2", client.ExitUsage, "and discard messages: give --yes")
	check("queues alter orders --argument x-max-length=5", 0, "may still declare")
	depth("5")
	check("queues alter orders --argument x-max-length=2 --yes", 0, "altered")
	depth("2")
	n.says(t, "losses", "max-length=2 (argument)")
	n.says(t, "doctor lost_messages", "queue 'orders' was altered: x-max-length from 5 to 2")

	conn, err := amqp.DialConfig(n.host.URL(), amqp.Config{Properties: amqp.Table{"connection_name": "shop-1"}})
	testmust.Succeed(t, err)
	ch, err := conn.Channel()
	testmust.Succeed(t, err)
	_, err = ch.QueueDeclare("orders", true, false, false, false, nil)
	testmust.Succeed(t, err)
	check("queues show orders", 0, "shop-1")
	check("queues alter orders --forget-former", client.ExitUsage, "shop-1 of user 'guest'")
	testmust.Succeed(t, conn.Close())
	n.says(t, "queues alter orders --forget-former", "clients must declare its present arguments")
}

// refusedArguments is an incident of TestOffers.
func refusedArguments(d *desk) {
	n := d.start()
	n.declare(oddName, amqp.Table{"x-max-length": 5, "x-message-ttl": 1000})
	testmust.Succeed(d.t, n.channel().ExchangeDeclare(oddName, "direct", true, false, false, false, nil))
	queue := func(arguments amqp.Table) error {
		_, err := n.channel().QueueDeclare(oddName, true, false, false, false, arguments)
		return err
	}
	if queue(amqp.Table{"x-max-length": 6, "x-max-priority": 5}) == nil {
		d.t.Fatal("other arguments are accepted")
	}
	n.cured("refused_arguments") // no alteration would help
	for verb, declare := range map[string]func() error{
		"queues alter": func() error {
			return queue(amqp.Table{"x-message-ttl": 6e4, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "007"})
		},
		"exchanges alter": func() error {
			return n.channel().ExchangeDeclare(oddName, "direct", true, false, false, false, amqp.Table{"alternate-exchange": oddName})
		},
	} {
		if declare() == nil {
			d.t.Fatalf("%s: other arguments are accepted", verb)
		}
		n.paste(n.finding("refused_arguments"), verb, "altered")
		testmust.Succeed(d.t, declare())
		n.cured("refused_arguments")
	}
}
