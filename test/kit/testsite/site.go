// Package testsite drives one vhost of a broker, brokerd or RabbitMQ, as one end of federation. It
// has the scenarios that must hold whichever of the two is at which end.
package testsite

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Site is a vhost with a channel in confirm mode. It belongs to the test's goroutine.
type Site struct {
	*amqp.Channel
	VHost, URI string

	t   *testing.T
	api *testrabbit.Server // only a client of the management API
}

// New opens a vhost at the broker with these listeners, and creates it if necessary.
func New(t *testing.T, amqpAddress, httpAddress, vhost string) *Site {
	t.Helper()
	s := &Site{VHost: vhost, t: t, api: &testrabbit.Server{AMQP: amqpAddress, HTTP: httpAddress}}
	s.await("the API answers", nil, func() bool { return s.api.Call("GET", "whoami", nil, nil) == nil })
	s.URI = s.api.AddVHost(t, vhost)
	conn, err := memnet.DialAMQP(s.URI, amqp.Config{Locale: "en_US"})
	testmust.Succeed(t, err)
	t.Cleanup(func() { // errors mean that the broker is gone, or that there was no policy
		_ = s.api.Call("DELETE", "policies/"+vhost+"/federate", nil, nil)
		_ = conn.Close()
	})
	s.Channel, err = conn.Channel()
	testmust.Succeed(t, err)
	testmust.Succeed(t, s.Confirm(false))
	return s
}

// API calls the management API. VHOST in the path stands for the site's.
func (s *Site) API(method, path, body string, answer any) {
	s.t.Helper()
	s.api.API(s.t, method, strings.Replace(path, "VHOST", s.VHost, 1), body, answer)
}

// Upstream defines an upstream. keys are further members of its JSON object.
func (s *Site) Upstream(name, uri string, keys ...string) {
	s.t.Helper()
	members := strings.Join(append(keys, `"reconnect-delay": 1`), ",")
	s.API("PUT", "parameters/federation-upstream/VHOST/"+name, fmt.Sprintf(`{"value": {"uri": %q, %s}}`, uri, members), nil)
}

// Federate sets the policy "federate" for all whose name starts with "fed".
func (s *Site) Federate(key, value string) {
	s.t.Helper()
	s.API("PUT", "policies/VHOST/federate", fmt.Sprintf(`{"pattern": "^fed", "definition": {%q: %q}}`, key, value), nil)
}

// Link is the status of a federation link.
type Link struct{ ID, Node, Type, Upstream, Status, Error string }

// AwaitLinks waits until the site has exactly n links, all with this status.
func (s *Site) AwaitLinks(n int, status string) (links []Link) {
	s.t.Helper()
	s.await(fmt.Sprintf("%d links are %s", n, status), &links, func() bool {
		links = nil
		s.API("GET", "federation-links/VHOST", "", &links)
		return len(links) == n && !slices.ContainsFunc(links, func(l Link) bool { return l.Status != status })
	})
	return links
}

// Binding is a binding of the exchange "fed".
type Binding struct {
	Destination string
	Key         string `json:"routing_key"`
}

// AwaitMirrored waits until links have bound exactly these keys, in sorted order, to "fed".
func (s *Site) AwaitMirrored(keys ...string) (list []Binding) {
	s.t.Helper()
	s.await(fmt.Sprint("the mirrored bindings are ", keys), &list, func() bool {
		s.API("GET", "exchanges/VHOST/fed/bindings/source", "", &list)
		list = slices.DeleteFunc(list, func(b Binding) bool { return !strings.HasPrefix(b.Destination, "federation: ") })
		slices.SortFunc(list, func(a, b Binding) int { return strings.Compare(a.Key, b.Key) })
		return slices.EqualFunc(list, keys, func(b Binding, key string) bool { return b.Key == key })
	})
	return list
}

// AwaitQueue waits until a queue has so many ready messages and consumers.
func (s *Site) AwaitQueue(name string, messages, consumers int) {
	s.t.Helper()
	var q amqp.Queue
	s.await(fmt.Sprintf("%d messages and %d consumers", messages, consumers), &q, func() bool {
		var err error
		q, err = s.QueueDeclarePassive(name, true, false, false, false, nil)
		testmust.Succeed(s.t, err)
		return q.Messages == messages && q.Consumers == consumers
	})
}

// await polls slowly, because RabbitMQ's answers are costly. It shows last if it gives up.
func (s *Site) await(what string, last any, ok func() bool) {
	s.t.Helper()
	for begin, tick := time.Now(), time.Tick(25*time.Millisecond); !ok(); <-tick {
		if time.Since(begin) > 3*testwait.Patience {
			s.t.Fatalf("vhost %s: want that %s, got %+v", s.VHost, what, last)
		}
	}
}

// Queue declares a durable queue of a type. With keys, it binds it to the topic exchange "fed".
func (s *Site) Queue(name, kind string, keys ...string) {
	s.t.Helper()
	_, err := s.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": kind})
	testmust.Succeed(s.t, err)
	for _, key := range keys {
		testmust.Succeed(s.t, s.ExchangeDeclare("fed", "topic", true, false, false, false, nil))
		testmust.Succeed(s.t, s.QueueBind(name, key, "fed", false, nil))
	}
}

// Send publishes persistent messages with a user ID, and waits for their confirms.
func (s *Site) Send(exchange, key string, bodies ...string) {
	s.t.Helper()
	var confirms []*amqp.DeferredConfirmation
	for _, body := range bodies {
		c, err := s.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, UserId: "guest", Body: []byte(body)})
		testmust.Succeed(s.t, err)
		confirms = append(confirms, c)
	}
	for _, c := range confirms {
		if testwait.Closed(s.t, "a confirm", c.Done()); !c.Acked() {
			s.t.Fatal("a message was not accepted")
		}
	}
}

// Numbers returns the bodies "0" to n-1.
func Numbers(n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, fmt.Sprint(i))
	}
	return bodies
}

// Inbox is a consumer whose tag is the name of its queue.
type Inbox struct {
	t          *testing.T
	deliveries <-chan amqp.Delivery
}

// Inbox starts a consumer with a prefetch limit.
func (s *Site) Inbox(queue string, prefetch int) Inbox {
	s.t.Helper()
	testmust.Succeed(s.t, s.Qos(prefetch, 0, false))
	deliveries, err := s.Consume(queue, queue, false, false, false, false, nil)
	testmust.Succeed(s.t, err)
	return Inbox{s.t, deliveries}
}

// Next acknowledges and returns the next delivery.
func (in Inbox) Next() (d amqp.Delivery) {
	in.t.Helper()
	select {
	case d = <-in.deliveries:
		testmust.Succeed(in.t, d.Ack(false))
	case <-time.After(3 * testwait.Patience):
		in.t.Fatal("no message has arrived")
	}
	return d
}

// Expect checks the bodies of the next deliveries, and returns the last delivery.
func (in Inbox) Expect(bodies ...string) (d amqp.Delivery) {
	in.t.Helper()
	for _, want := range bodies {
		if d = in.Next(); string(d.Body) != want {
			in.t.Fatalf("got %q with %v, want %q", d.Body, d.Headers, want)
		}
	}
	return d
}

// Hop returns the latest entry of a delivery's x-received-from, or nil.
func Hop(d amqp.Delivery) (entry amqp.Table) {
	if trail, _ := d.Headers["x-received-from"].([]any); len(trail) > 0 {
		entry, _ = trail[0].(amqp.Table)
	}
	return entry
}
