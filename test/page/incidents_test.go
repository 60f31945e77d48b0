//go:build page

package page

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

// TestIncidents runs a troubled and a healthy cluster side by side, so that they share the time that
// a diagnosis takes. incidents.test.js has what the page and the doctor must say.
func TestIncidents(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	healthy := newStage(t, 2)
	defer healthy.stop()
	healthy.useEverything()
	troubled := newStage(t, 5)
	defer troubled.stop()
	troubled.breakThings()

	shots, err := filepath.Abs("../../dist/page")
	must(t, err)
	must(t, os.MkdirAll(shots, 0o755))
	c := exec.CommandContext(ctx, "node", "--test", "--test-reporter=spec", "incidents.test.js")
	c.Env = append(os.Environ(), "HEALTHY="+healthy.api.url, "TROUBLED="+troubled.api.url, "SHOTS="+shots)
	out, err := c.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}

// stage is a cluster whose first node leads the queues. Clients use the second, the page the third.
type stage struct {
	*load
	nodes []*testcluster.Node
	api   *broker
	setup *amqp.Channel
	rate  int // messages a second, of each publisher
}

func newStage(t *testing.T, rate int) *stage {
	nodes := testcluster.Start(t, 3, func(c *config.Config) { c.AMQP.Heartbeat = limit }).Nodes
	s := &stage{rate: rate, nodes: nodes, api: &broker{t: t, url: "http://" + nodes[2].HTTP()},
		load: &load{t: t, shop: dial(t, nodes[1].AMQP(), "shop"), other: dial(t, nodes[0].AMQP(), "setup")}}
	s.ctx, s.cancel = context.WithCancel(t.Context())
	s.setup = channel(t, s.other)
	return s
}

func (s *stage) queue(name string, args amqp.Table) {
	_, err := s.setup.QueueDeclare(name, true, false, false, false, args)
	must(s.t, err)
}

// feed publishes on a connection of its own, which may get blocked.
func (s *stage) feed(vhost, exchange, key string) {
	conn := dial(s.t, s.nodes[1].AMQP()+"/"+vhost, key+" publisher")
	context.AfterFunc(s.ctx, func() { _ = conn.CloseDeadline(time.Now().Add(time.Second)) })
	ch := channel(s.t, conn)
	s.pace(s.rate, func(n int) bool {
		id := fmt.Sprint(key, "-", n)
		return ch.Publish(exchange, key, false, false, amqp.Publishing{MessageId: id, Priority: uint8(n % 8), Body: fmt.Appendf(nil, `{"order": %d}`, n),
			Headers: amqp.Table{"customer": fmt.Sprint(n % 5), "x-delay": 500, "x-deduplication-header": id}}) == nil
	})
}

func (s *stage) work(queue string, prefetch int, handle func(amqp.Delivery) error) {
	ch := channel(s.t, s.shop)
	must(s.t, ch.Qos(prefetch, 0, false))
	deliveries, err := ch.Consume(queue, queue+" worker", false, false, false, false, nil)
	must(s.t, err)
	s.clients.Go(func() {
		for d := range deliveries {
			if handle(d) != nil {
				return
			}
		}
	})
}

// service is a queue with a publisher and, unless handle is nil, a consumer.
func (s *stage) service(name string, args amqp.Table, prefetch int, handle func(amqp.Delivery) error) {
	if s.queue(name, args); handle != nil {
		s.work(name, prefetch, handle)
	}
	s.feed("", "", name)
}

func ackAfter(work time.Duration) func(amqp.Delivery) error {
	return func(d amqp.Delivery) error { time.Sleep(work); return d.Ack(false) }
}

func (s *stage) shovel(name, from, uri, to string) {
	s.api.put("parameters/shovel/%2F/"+name, map[string]any{"value": map[string]any{"src-uri": "amqp://", "src-queue": from, "dest-uri": uri, "dest-queue": to}})
}

func (s *stage) breakThings() {
	s.service("orders", amqp.Table{"x-queue-type": "quorum", "x-group-by": "header:customer"}, 10, func(d amqp.Delivery) error {
		if d.Headers["customer"] == "1" {
			return nil
		}
		return d.Ack(false)
	})
	s.service("uploads", amqp.Table{"x-max-length": 5, "x-overflow": "block-publish"}, 1, ackAfter(time.Second))
	s.service("videos", amqp.Table{"x-ack-lease": 500}, 1, ackAfter(1500*time.Millisecond))
	s.service("invoices", nil, 1, ackAfter(500*time.Millisecond))
	s.service("exports", nil, 3, func(amqp.Delivery) error { return nil })
	s.service("webhooks", nil, 10, func(d amqp.Delivery) error { return d.Reject(false) })
	s.service("texts", amqp.Table{"x-max-delivery-rate": "30/m"}, 10, ackAfter(0))
	s.service("mail", nil, 0, nil)
	s.service("refunds", amqp.Table{"x-queue-type": "quorum"}, 10, ackAfter(0))
	_, err := s.nodes[1].Admin().PauseQueue(s.ctx, &adminv1.PauseQueueRequest{Vhost: "/", Name: "refunds"})
	must(s.t, err)

	s.queue("outbox", nil)
	s.shovel("to-warehouse", "outbox", "amqp://guest:guest@"+s.nodes[0].AMQP()+"/warehouse", "inbox") // no such vhost

	s.api.put("vhosts/trial", map[string]any{})
	s.api.put("permissions/trial/guest", map[string]any{"configure": ".*", "write": ".*", "read": ".*"})
	s.api.put("queues/trial/clicks", map[string]any{"durable": true, "arguments": map[string]any{"x-queue-type": "stream", "x-max-age": "1D"}})
	s.api.put("vhost-limits/trial/max-stored-bytes", map[string]any{"value": 2000})
	s.feed("trial", "", "clicks")
}

func (s *stage) useEverything() {
	s.api.put("vhosts/%2F", map[string]any{"default_queue_type": "quorum"})
	s.api.put("cluster-name", map[string]any{"name": "healthy"})
	s.api.put("vhost-limits/%2F/max-stored-bytes", map[string]any{"value": 1 << 30})
	s.api.put("policies/%2F/history", map[string]any{"pattern": "^grouped$", "definition": map[string]any{"history": "1h"}})
	for name, args := range map[string]amqp.Table{
		"grouped": {"x-group-by": "header:customer"},
		"bounded": {"x-max-length": 1000, "x-overflow": "block-publish"},
		"leased":  {"x-ack-lease": 60_000, "x-single-active-consumer": true},
		"log":     {"x-queue-type": "stream", "x-max-age": "1D"},
	} {
		s.service(name, args, 100, ackAfter(0))
	}
	s.service("flaky", amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": 500}, 100, func(d amqp.Delivery) error {
		if d.Headers["customer"] == "1" && !d.Redelivered {
			return d.Reject(true)
		}
		return d.Ack(false)
	})
	_, err := channel(s.t, s.shop).QueueDeclare("urgent", false, false, true, false, amqp.Table{"x-queue-type": "classic", "x-max-priority": 7})
	must(s.t, err)
	s.work("urgent", 100, ackAfter(0))
	s.feed("", "", "urgent")

	s.queue("sink", nil)
	s.work("sink", 100, ackAfter(0))
	s.service("retry", amqp.Table{"x-message-ttl": 2000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "sink"}, 0, nil)
	for kind, args := range map[string]amqp.Table{"x-delayed-message": {"x-delayed-type": "direct"}, "direct": {"x-message-deduplication": true, "x-cache-size": 100},
		"x-consistent-hash": nil, "topic": nil} {
		must(s.t, s.setup.ExchangeDeclare(kind, kind, true, false, false, false, args))
		must(s.t, s.setup.QueueBind("sink", "1", kind, false, nil))
		s.feed("", kind, "1")
	}
	s.queue("outbox", nil)
	s.shovel("onward", "outbox", "amqp://", "sink")
	s.feed("", "", "outbox")

	must(s.t, s.setup.ExchangeDeclare("federated", "topic", true, false, false, false, nil))
	must(s.t, s.setup.QueueBind("sink", "#", "federated", false, nil))
	upstream := testcluster.StartOne(s.t)
	s.api.put("parameters/federation-upstream/%2F/branch", map[string]any{"value": map[string]any{"uri": "amqp://guest:guest@" + upstream.AMQP()}})
	s.api.put("policies/%2F/federated", map[string]any{"pattern": "^federated$", "definition": map[string]any{"federation-upstream": "branch"}})
	s.leaveTexts()
}

// leaveTexts leaves messages from each protocol in the retry queue "later", and one for a device
// that sleeps.
func (s *stage) leaveTexts() {
	t, n := s.t, s.nodes[1]
	s.queue("later", amqp.Table{"x-message-ttl": 3_600_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "sink"})
	must(t, s.setup.QueueBind("later", "#", "amq.topic", false, nil))
	leaveMeter(t, n.Node().ProtocolAddrs("mqtt", false)[0])
	must(t, s.setup.Publish("amq.topic", "tariffs.night", false, false, amqp.Publishing{MessageId: "tariff-7", DeliveryMode: 2, Body: []byte("from 0-9-1")}))

	ten, err := test10.Dial(n.AMQP(), "guest")
	must(t, err)
	t.Cleanup(func() { _ = ten.Close() })
	link, err := ten.Attach(wire10.Attach{Name: "texts", Target: &wire10.Terminus{Address: "/queues/later"}})
	must(t, err)
	ten.Send(wire10.Transfer{Handle: link}, []byte("\x00\x53\x77\xa1\x08from 1.0"))
	_, err = ten.Outcome()
	must(t, err)

	socket, err := net.Dial("tcp", n.Node().ProtocolAddrs("stomp", false)[0])
	must(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	stomp := teststomp.New(socket)
	must(t, stomp.Login("guest"))
	must(t, stomp.Send("SEND\ndestination:/amq/queue/later\n\nfrom STOMP\x00"))
}
