//go:build page

package page

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Names as users choose them.
var strange = []string{`<img src=x onerror="document.title='broken'">`, "طلبات.جديدة (2)", strings.Repeat("long-name.", 25) + "12345"}

var must = testmust.Succeed

func dial(t *testing.T, address, name string) *amqp.Connection {
	t.Helper()
	conn, err := amqp.DialConfig("amqp://guest:guest@"+address, amqp.Config{Properties: amqp.Table{"connection_name": name}})
	must(t, err)
	return conn
}

func channel(t *testing.T, conn *amqp.Connection) *amqp.Channel {
	t.Helper()
	ch, err := conn.Channel()
	must(t, err)
	return ch
}

// declare makes the topology. Each queue is led by the node through which it is declared.
func declare(t *testing.T, north, south, west string) {
	deadTo := func(queue string) amqp.Table {
		return amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
	}
	queues := map[string]map[string]amqp.Table{
		north: {"orders.mail": deadTo("mail.failed"), "mail.failed": nil, "audit.log": {"x-max-length": 50}, "archive": nil,
			"imports": deadTo("imports.failed"), "exports": nil, strange[0]: nil, strange[1]: nil, strange[2]: nil},
		south: {"orders.invoices": nil, "reports": {"x-ack-lease": 90_000}, "webhooks": nil, "webhooks.failed": nil, "imports.failed": nil,
			"prices": {"x-message-ttl": 2000}},
		west: {"payments": {"x-queue-type": "quorum"}},
	}
	for i := range 7 {
		queues[west][fmt.Sprint("stock.", i)] = nil
	}
	var ch *amqp.Channel
	for address, list := range queues {
		conn := dial(t, address, "setup")
		defer conn.Close()
		ch = channel(t, conn)
		for name, args := range list {
			_, err := ch.QueueDeclare(name, true, false, false, false, args)
			must(t, err)
		}
	}
	for name, kind := range map[string]string{"orders": "topic", "audit": "fanout", "dead": "direct"} {
		must(t, ch.ExchangeDeclare(name, kind, true, false, false, false, nil))
	}
	must(t, ch.ExchangeBind("audit", "#", "orders", false, nil))
	must(t, ch.QueueBind("orders.invoices", "order.*.paid", "orders", false, nil))
	must(t, ch.QueueBind("orders.mail", "order.#", "orders", false, nil))
	must(t, ch.QueueBind("audit.log", "", "audit", false, nil))
	must(t, ch.QueueBind("webhooks.failed", "webhooks", "dead", false, nil))
	must(t, ch.QueueBind("webhooks", "retry", "dead", false, nil)) // a cycle for the topology
	must(t, ch.QueueBind("reports", strange[0], "orders", false, nil))
}

// load is the clients of the test. They ignore errors, which show as wrong rates.
type load struct {
	t           *testing.T
	ctx         context.Context
	cancel      func()
	shop, other *amqp.Connection
	clients     sync.WaitGroup
}

const unlimited = math.MaxInt32

// startLoad starts the load whose figures page.test.js expects.
func startLoad(t *testing.T, address string) *load {
	l := &load{t: t, shop: dial(t, address, "shop"), other: dial(t, address, strange[0])}
	l.ctx, l.cancel = context.WithCancel(t.Context())
	l.consume(l.shop, "orders.invoices", 10, unlimited)
	l.consume(l.shop, "orders.mail", unlimited, 50)
	l.consume(l.shop, "payments", unlimited, unlimited)
	l.consume(l.shop, "webhooks", unlimited, 1)
	l.consume(l.shop, "prices", 5, unlimited)
	l.consume(l.shop, "exports", 0, unlimited)
	l.consume(l.other, "reports", unlimited, unlimited)
	for _, s := range []stream{
		{exchange: "orders", key: "order.web.paid", rate: 50},
		{key: "payments", rate: 20},
		{key: "webhooks", rate: 10},
		{key: "prices", rate: 20},
		{key: "archive", rate: 20, total: 240}, // grows for several samples, then stays
		{key: "exports", rate: 25, total: 25},
		{key: "imports", rate: 12, total: 12, expiration: "0"},
		{key: "imports.failed", rate: 1, total: 1}, // no dead letter
		{key: "nowhere", rate: 8},
		{key: "nowhere", rate: 4, mandatory: true},
	} {
		l.publish(s)
	}
	l.pace(5, func(int) bool {
		ch, err := l.other.Channel()
		return err == nil && ch.Close() == nil
	})
	return l
}

func (l *load) stop() {
	l.cancel()
	_, _ = l.shop.Close(), l.other.Close() // so that deliveries end
	testwait.Returned(l.t, "the clients", l.clients.Wait)
}

// pace calls step so many times a second until it returns false. It catches up after a delay, so
// that the rate holds on a busy machine.
func (l *load) pace(rate int, step func(n int) bool) {
	l.clients.Go(func() {
		for n, begin := 1, time.Now(); step(n); n++ {
			select {
			case <-time.After(time.Until(begin.Add(time.Duration(n) * time.Second / time.Duration(rate)))):
			case <-l.ctx.Done():
				return
			}
		}
	})
}

// consume settles up to rate messages a second, with a prefetch count of 10.
func (l *load) consume(conn *amqp.Connection, queue string, rate, rejectEvery int) {
	ch := channel(l.t, conn)
	must(l.t, ch.Qos(10, 0, false))
	deliveries, err := ch.Consume(queue, queue+" worker", false, false, false, false, nil)
	must(l.t, err)
	if rate == 0 {
		return
	}
	l.pace(rate, func(n int) bool {
		d, open := <-deliveries
		if n%rejectEvery == 0 {
			return open && d.Reject(false) == nil
		}
		return open && d.Ack(false) == nil
	})
}

// stream is what one publisher sends.
type stream struct {
	exchange, key, expiration string
	rate, total               int // a total of 0 means no end
	mandatory                 bool
}

func (l *load) publish(s stream) {
	ch := channel(l.t, l.shop)
	l.pace(s.rate, func(n int) bool {
		body := fmt.Sprintf(`{"order": %d, "customer": "Zoë", "total": %d.50}`, n, 10+n%90)
		err := ch.PublishWithContext(l.ctx, s.exchange, s.key, s.mandatory, false, amqp.Publishing{ContentType: "application/json",
			DeliveryMode: 2, Expiration: s.expiration, MessageId: fmt.Sprint("order-", n), Headers: amqp.Table{"attempt": int32(1)}, Body: []byte(body)})
		return err == nil && n != s.total
	})
}
