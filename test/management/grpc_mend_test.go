package management

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// desk is three nodes on fake time. Queues are declared on the first, and the operator and the
// clients use the last.
type desk struct {
	*testcluster.Cluster
	*testcluster.Admin
	t        *testing.T
	home, ch *amqp.Channel
}

func atDesk(t *testing.T, f func(*testing.T, *desk), edit ...func(*config.Config)) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, edit...)
		d := &desk{Cluster: c, Admin: c.Nodes[2].Admin(), t: t}
		d.home, d.ch = d.channel(0), d.channel(2)
		f(t, d)
	})
}

func (d *desk) channel(node int) *amqp.Channel {
	conn, err := d.DialAMQP(d.Nodes[node].URL())
	must(d.t, err)
	ch, err := conn.Channel()
	must(d.t, err)
	must(d.t, ch.Confirm(false))
	return ch
}

func (d *desk) ok(_ any, err error) {
	d.t.Helper()
	must(d.t, err)
}

func (d *desk) fails(want codes.Code) func(any, error) {
	return func(_ any, err error) {
		if d.t.Helper(); status.Code(err) != want {
			d.t.Errorf("got %v, want %v", err, want)
		}
	}
}

func (d *desk) declare(name string, args amqp.Table) {
	d.t.Helper()
	d.ok(d.home.QueueDeclare(name, true, false, false, false, args))
}

// send publishes each word, with itself as deduplication key.
func (d *desk) send(exchange, key, words string) {
	d.t.Helper()
	for w := range strings.FieldsSeq(words) {
		c, err := d.ch.PublishWithDeferredConfirm(exchange, key, false, false,
			amqp.Publishing{DeliveryMode: 2, Body: []byte(w), Headers: amqp.Table{"x-deduplication-header": w, "x-delay": 3_600_000}})
		if err != nil || !c.Wait() {
			d.t.Fatalf("no confirm for %s at %v: %v, channel closed: %t", w, time.Now(), err, d.ch.IsClosed())
		}
	}
}

func (d *desk) get(queue string) amqp.Delivery {
	d.t.Helper()
	m, ok, err := d.ch.Get(queue, false)
	if !ok {
		d.t.Fatalf("nothing in %s: %v", queue, err)
	}
	return m
}

func (d *desk) compare(name string, list []*adminv1.Message, want string) []*adminv1.Message {
	d.t.Helper()
	var got []string
	for _, m := range list {
		got = append(got, string(m.GetBody())+strings.Repeat("'", int(m.GetDeliveryCount())))
	}
	if strings.Join(got, " ") != want {
		d.t.Fatalf("%s holds %v, want %s", name, got, want)
	}
	return list
}

// holds checks the ready messages of a queue. An apostrophe is a failed delivery.
func (d *desk) holds(queue, want string) []*adminv1.Message {
	d.t.Helper()
	time.Sleep(200 * time.Millisecond)
	r, err := d.PeekMessages(d.t.Context(), &adminv1.PeekMessagesRequest{Vhost: "/", Name: queue})
	must(d.t, err)
	return d.compare(queue, r.GetMessages(), want)
}

// delays is holds for delayed messages, which it reads one by one.
func (d *desk) delays(name string, exchange bool, want string) (list []*adminv1.Message) {
	d.t.Helper()
	time.Sleep(200 * time.Millisecond)
	for ask := (&adminv1.ListDelayedMessagesRequest{Vhost: "/", Name: name, Exchange: exchange, Count: 1}); ; {
		r, err := d.ListDelayedMessages(d.t.Context(), ask)
		must(d.t, err)
		if list, ask.Offset = append(list, r.Messages...), r.NextOffset; ask.Offset != nil {
			continue
		}
		if len(list) != int(r.GetTotal()) || len(list) > 0 && time.Until(list[0].GetDue().AsTime()).Round(10*time.Minute) != time.Hour {
			d.t.Errorf("%s counts %d and lists %v", name, r.GetTotal(), list)
		}
		return d.compare(name, list, want)
	}
}

// crash restarts the first node after the others have taken over.
func (d *desk) crash() {
	d.Nodes[0].Kill()
	time.Sleep(5 * time.Second)
	must(d.t, d.Nodes[0].Start())
	d.AwaitLinks()
	time.Sleep(2 * time.Second)
}

// ask makes an HTTP request of the last node, for a user whose password is its name.
func (d *desk) ask(user, request, body string, want int) string {
	d.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequest(method, "http://"+d.Nodes[2].HTTP()+"/api/"+path, strings.NewReader(body))
	must(d.t, err)
	r.SetBasicAuth(user, user)
	answer, err := d.HTTPClient().Do(r)
	must(d.t, err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil || answer.StatusCode != want {
		d.t.Errorf("%s by %s: got %s %.300s (%v), want %d", request, user, answer.Status, text, err, want)
	}
	return string(text)
}

func (d *desk) addUser(name, configure, write, read string) {
	d.ask("guest", "PUT users/"+name, fmt.Sprintf(`{"password":%q,"tags":"management"}`, name), 201)
	d.ask("guest", "PUT permissions/%2F/"+name, fmt.Sprintf(`{"configure":%q,"write":%q,"read":%q}`, configure, write, read), 201)
}

func (d *desk) device(node int, m wiremqtt.Connect) *testmqtt.Client {
	nc, err := d.Dial(d.t.Context(), d.Nodes[node].MQTT())
	must(d.t, err)
	m.User, m.Password = []byte("guest"), []byte("guest")
	c, err := testmqtt.Connect(nc, m)
	must(d.t, err)
	return c
}

func TestRedriveReachesOnlyItsQueue(t *testing.T) {
	atDesk(t, func(t *testing.T, d *desk) {
		redrive := func(r *adminv1.RedriveMessagesRequest) {
			time.Sleep(time.Second)
			r.Vhost, r.Name = "/", "dead"
			steps, err := d.RedriveMessages(t.Context(), r)
			must(t, err)
			must(t, paging.Each(steps.Recv, func(*adminv1.RedriveMessagesResponse) error { return nil }))
		}
		// The message expires on its way to mail and again after it, and mail remembers its key.
		d.declare("before", amqp.Table{"x-message-ttl": 1, "x-dead-letter-exchange": "amq.fanout"})
		d.declare("mail", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "after", "x-message-deduplication": true, "x-cache-size": 10})
		d.declare("after", amqp.Table{"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
		d.declare("dead", nil)
		d.declare("billing", nil)
		for _, q := range []string{"mail", "billing"} {
			must(t, d.ch.QueueBind(q, "", "amq.fanout", false, nil))
		}
		d.send("", "before", "a")
		d.holds("mail", "a")
		must(t, d.get("mail").Reject(false))
		redrive(&adminv1.RedriveMessagesRequest{})
		if m := d.holds("mail", "a")[0]; m.GetExchange() != "amq.fanout" || m.GetRoutingKey() != "before" || m.GetProperties().GetHeaders()["x-death"] != nil {
			t.Errorf("redriven as %v", m)
		}
		d.holds("billing", "a")

		must(t, d.get("mail").Reject(false))
		redrive(&adminv1.RedriveMessagesRequest{OriginalExchange: true})
		d.holds("billing", "a a")

		// A user who may write only to the exchange redrives through it.
		must(t, d.get("mail").Reject(false))
		d.holds("dead", "a")
		d.addUser("app", "", `^amq\.fanout$`, ".*")
		d.ask("app", "POST brokerd/queues/%2F/dead/redrive", `{"count":1}`, 200)
		d.holds("billing", "a a a")

		must(t, d.get("mail").Reject(false))
		d.ok(d.MoveMessage(t.Context(), &adminv1.MoveMessageRequest{Vhost: "/", Name: "dead", Ref: d.holds("dead", "a")[0].GetRef(), Body: []byte("b")}))
		must(t, d.get("mail").Reject(false))
		d.holds("dead", "b")
		d.ok(d.ch.QueueDelete("mail", false, false, false))
		redrive(&adminv1.RedriveMessagesRequest{})
		d.holds("dead", "b")
	})
}

func TestPauseOutlastsItsLeader(t *testing.T) {
	atDesk(t, func(t *testing.T, d *desk) {
		ctx, consumers := t.Context(), map[string]<-chan amqp.Delivery{}
		must(t, d.ch.Qos(10, 0, false))
		for _, kind := range []string{"classic", "quorum", "stream"} {
			d.declare(kind, amqp.Table{"x-queue-type": kind})
			must(t, d.ch.QueueBind(kind, "", "amq.fanout", false, nil))
			var err error
			consumers[kind], err = d.ch.Consume(kind, "", false, false, false, false, nil)
			must(t, err)
			d.ok(d.PauseQueue(ctx, &adminv1.PauseQueueRequest{Vhost: "/", Name: kind}))
		}
		d.send("amq.fanout", "", "a b")
		if _, ok, err := d.ch.Get("quorum", true); ok || err != nil {
			t.Errorf("basic.get: %t, %v", ok, err)
		}
		d.fails(codes.FailedPrecondition)(d.GetMessages(ctx, &adminv1.GetMessagesRequest{Vhost: "/", Name: "classic"}))
		d.ok(d.MoveQueue(ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "classic", Node: "n2"}))
		d.crash()
		d.ok(d.ConvertQueue(ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: "classic", Type: "quorum"}))
		d.ok(d.ConvertQueue(ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: "quorum", Type: "classic"}))
		dir := t.TempDir()
		d.ok(backup.Create(ctx, d.Admin, dir, backup.CreateOptions{}))
		saved, err := backup.Open(dir)
		must(t, err)
		d.ok(saved.Restore(ctx, d.Admin, backup.RestoreOptions{VHost: "/", As: "copy"}))
		for name, c := range consumers {
			if r, err := d.GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: "copy", Name: name}); !r.GetQueue().GetPaused() {
				t.Errorf("restored as %v, %v", r, err)
			}
			next := func() string {
				select {
				case m := <-c:
					return fmt.Sprintf("%s %t", m.Body, m.Redelivered)
				case <-time.After(2 * time.Second):
					return "nothing"
				}
			}
			got := next()
			d.ok(d.ResumeQueue(ctx, &adminv1.ResumeQueueRequest{Vhost: "/", Name: name}))
			if got += ", " + next() + ", " + next(); got != "nothing, a false, b false" {
				t.Errorf("the consumer of %s got %s", name, got)
			}
		}
	})
}

func TestChangesToSingleMessages(t *testing.T) {
	for _, kind := range []string{"classic", "quorum"} {
		atDesk(t, func(t *testing.T, d *desk) {
			t.Log(kind)
			ctx := t.Context()
			remove := func(name string, m *adminv1.Message) (any, error) {
				return d.DeleteMessage(ctx, &adminv1.DeleteMessageRequest{Vhost: "/", Name: name, Exchange: name == "later", Ref: m.GetRef()})
			}
			release := func(name string, m *adminv1.Message) (any, error) {
				return d.ReleaseMessage(ctx, &adminv1.ReleaseMessageRequest{Vhost: "/", Name: name, Exchange: name == "later", Ref: m.GetRef()})
			}
			move := func(m *adminv1.Message, to string, body []byte) (any, error) {
				return d.MoveMessage(ctx, &adminv1.MoveMessageRequest{Vhost: "/", Name: "q", Ref: m.GetRef(), ToQueue: to, Body: body})
			}
			d.declare("q", amqp.Table{"x-queue-type": kind, "x-max-length": 7, "x-message-deduplication": true, "x-dead-letter-exchange": "amq.fanout",
				"x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000})
			d.declare("one", amqp.Table{"x-queue-type": kind, "x-max-length": 1})
			d.declare("out", nil)
			must(t, d.ch.QueueBind("out", "", "amq.fanout", false, nil))
			d.send("", "q", "a b c d e f g")
			m := d.holds("q", "a b c d e f g")
			d.ok(move(m[3], "q", []byte("D"))) // although the queue is full and knows the key
			d.ok(move(m[4], "one", nil))
			d.fails(codes.NotFound)(move(m[4], "out", nil))
			d.fails(codes.FailedPrecondition)(move(m[5], "one", nil))
			d.fails(codes.FailedPrecondition)(move(m[5], "", nil))
			d.fails(codes.NotFound)(move(m[5], "none", nil))
			d.fails(codes.FailedPrecondition)(release("q", m[5]))
			d.fails(codes.NotFound)(remove("one", m[0])) // the same offset
			d.fails(codes.InvalidArgument)(remove("q", &adminv1.Message{Ref: "0"}))
			d.ok(remove("q", m[6]))
			held := d.get("q")
			d.fails(codes.NotFound)(remove("q", m[0]))
			must(t, held.Reject(true))
			must(t, d.get("q").Reject(true))
			must(t, d.get("q").Reject(true))
			m = d.delays("q", false, "a' b' c'")
			d.ok(remove("q", m[0]))

			// A replicated store joins the running group of q, and first hears from another node.
			must(t, d.home.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout", "x-queue-type": kind}))
			must(t, d.ch.QueueBind("out", "", "later", false, nil))
			d.send("later", "", "w x y z")
			later := d.delays("later", true, "w x y z")
			d.ok(release("later", later[2]))
			d.holds("out", "y")
			d.ok(remove("later", later[0]))

			d.crash() // the refs stay valid, and the messages are no longer in memory
			d.ok(release("later", later[3]))
			d.ok(release("q", m[2]))
			d.holds("q", "c' f D")
			d.delays("q", false, "b'")
			d.delays("later", true, "x")
			d.holds("one", "e")
			d.holds("out", "y z")
		})
	}
}

// The leader trusts other nodes, so the node that is asked has to check every right.
func TestRightsToMend(t *testing.T) {
	atDesk(t, func(t *testing.T, d *desk) {
		d.addUser("reader", "", "", ".*")
		d.addUser("blind", ".*", ".*", "")
		d.declare("q", nil)
		must(t, d.home.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
		d.send("", "q", "a b")
		d.send("later", "", "x y")
		const queue, exchange = " brokerd/queues/%2F/q/", " brokerd/exchanges/%2F/later/"
		m, later := d.holds("q", "a b"), d.delays("later", true, "x y")
		for _, c := range []struct {
			request, refused, allowed string
			status                    int
		}{
			{"POST" + queue + "pause", "reader", "blind", 204},
			{"GET" + queue + "delayed", "blind", "reader", 200},
			{"DELETE" + queue + "messages/" + m[0].Ref, "blind", "reader", 204},
			{"POST" + queue + "messages/" + m[1].Ref + "/move", "blind reader", "guest", 200},
			{"POST" + queue + "resume", "reader", "blind", 204},
			{"POST" + queue + "redrive", "blind", "reader", 200},
			{"GET" + exchange + "delayed", "blind", "reader", 200},
			{"DELETE" + exchange + "messages/" + later[0].Ref, "blind reader", "guest", 204},
			{"POST" + exchange + "messages/" + later[1].Ref + "/release", "blind reader", "guest", 204},
		} {
			const body = `{"count":1,"queue":"q","payload":"","headers":{"x-delay":null,"by":"ann"}}`
			for user := range strings.FieldsSeq(c.refused) {
				d.ask(user, c.request, body, 401)
			}
			d.ask(c.allowed, c.request, body, c.status)
		}
		if got := d.get("q"); len(got.Body) > 0 || len(got.Headers) != 2 || got.Headers["by"] != "ann" {
			t.Errorf("edited to %+v", got)
		}
	})
}

func TestAnyMQTTClientIsFound(t *testing.T) {
	atDesk(t, func(t *testing.T, d *desk) {
		shows := func(user, id string, status int, want ...string) {
			t.Helper()
			got := d.ask(user, "GET brokerd/mqtt/clients/%2F/"+id, "", status)
			for _, w := range want {
				if !strings.Contains(got, w) {
					t.Errorf("%s lacks %s", got, w)
				}
			}
		}
		clean := d.device(0, wiremqtt.Connect{Version: wiremqtt.V5, ClientID: []byte("clean"), CleanStart: true})
		must(t, clean.Subscribe(1|wiremqtt.NoLocal, "a/+"))
		must(t, clean.Subscribe(0, "$share/g/b"))
		shows("guest", "clean", 200, `"node":"n1"`, `"queue":null`, `[{"filter":"$share/g/b","qos":0},{"filter":"a/+","qos":1,"options":["no-local"]}]`)
		d.addUser("other", ".*", ".*", ".*")
		shows("other", "clean", 404)

		hello := wiremqtt.Connect{Version: wiremqtt.V311, ClientID: []byte("kept")}
		kept := d.device(1, hello)
		must(t, kept.Subscribe(2, "c/#"))
		kept.Close()
		time.Sleep(time.Second)
		shows("guest", "kept", 200, `"connected":false`, `[{"filter":"c/#","qos":2}]`)
		d.device(2, hello)
		shows("guest", "kept", 200, `"node":"n3"`, `[{"filter":"c/#","qos":2}]`)
		d.Nodes[0].Kill()
		shows("guest", "clean", 503, "n1")
	})
}
