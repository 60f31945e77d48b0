package management

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// alteration returns a request for a queue. A word is k=v to set an argument, and k to remove one.
func (s *site) alteration(name string, words ...string) *adminv1.AlterArgumentsRequest {
	s.t.Helper()
	r := &adminv1.AlterArgumentsRequest{Vhost: "/", Name: name}
	var pairs []string
	for _, word := range words {
		if strings.Contains(word, "=") {
			pairs = append(pairs, word)
		} else {
			r.Remove = append(r.Remove, word)
		}
	}
	var err error
	r.Set, err = client.ParseArguments(pairs)
	s.must(err)
	return r
}

func (s *site) alter(queue string, words ...string) {
	s.t.Helper()
	s.ok(s.admin.AlterArguments(s.ctx, s.alteration(queue, words...)))
}

func (s *site) alterExchange(name string, words ...string) {
	s.t.Helper()
	r := s.alteration(name, words...)
	r.Exchange = true
	s.ok(s.admin.AlterArguments(s.ctx, r))
}

// foresee returns the effects of a request in words.
func (s *site) foresee(r *adminv1.AlterArgumentsRequest) (text string) {
	s.t.Helper()
	r.DryRun = true
	answer, err := s.admin.AlterArguments(s.ctx, r)
	s.must(err)
	for _, e := range answer.GetEffects().GetItems() {
		text += e.GetName() + ": " + e.GetText() + "\n"
	}
	return text + strings.Join(slices.Concat(answer.GetWarnings(), answer.GetEffects().GetWarnings()), "\n")
}

// accepts reports whether a new connection to the first node can declare a durable queue so.
func (s *site) accepts(queue string, args amqp.Table) bool {
	s.ch = nil
	return errorOf(s.channel().QueueDeclare(queue, true, false, false, false, args)) == nil
}

// A limit and its route come together, on the leader and on a follower that takes over.
func TestAlteredQueuesFollowTheirArguments(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 3)
		s.declare("dead", "classic", nil)
		for _, kind := range queueTypes {
			s.declare(kind, kind, nil)
			s.put(kind, "a", "b", "c", "d")
			words := []string{"x-max-length=2", "x-dead-letter-exchange=", "x-dead-letter-routing-key=dead"}
			settle()
			s.mentions(s.foresee(s.alteration(kind, words[0])), "discards 2 of 4 messages")
			s.mentions(s.foresee(s.alteration(kind, words...)), "dead-letters 2 of 4")
			s.ok(s.Nodes[2].Admin().AlterArguments(s.ctx, s.alteration(kind, words...)))
			s.expect("dead", "a", "b")

			if kind == "quorum" {
				s.ok(s.admin.TransferLeadership(s.ctx, &adminv1.TransferLeadershipRequest{Vhost: "/", Name: kind, Node: s.Nodes[1].Name}))
			} else {
				s.ok(s.admin.MoveQueue(s.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: kind, Node: s.Nodes[1].Name}))
			}
			s.put(kind, "e")
			s.expect("dead", "c")

			s.alter(kind, "x-max-length", "x-message-ttl=1000")
			s.put(kind, "f")
			s.expect(kind, "d", "e", "f")
			s.put(kind, "late")
			s.expect("dead", "late")
		}
	})
}

// The queue's engine keeps running on a node that learns of the alteration from a snapshot.
func TestAlterationArrivesInASnapshot(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 3, testcluster.Patient, func(c *config.Config) { c.Machine.ShortLogs.Commands = 4 })
		time.Sleep(5 * time.Second) // all become voters
		s.declare("q", "classic", nil)
		s.ok(s.admin.MoveQueue(s.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "q", Node: s.Nodes[2].Name}))
		s.put("q", "a", "b", "c")
		s.Isolate(s.Nodes[2])
		time.Sleep(10 * time.Second)
		s.alter("q", "x-max-length=1")
		for i := range 40 {
			s.exchange(fmt.Sprint("x", i), "direct", nil)
			time.Sleep(time.Second)
		}
		s.Heal()
		time.Sleep(30 * time.Second)
		s.mentions(s.Nodes[2].Log(), "snapshot")
		s.expect("q", "c")
	})
}

// A publisher on another node is blocked by the new limit, and released when it goes.
func TestAlteredLimitBlocksARunningPublisher(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 2)
		s.declare("q", "classic", nil)
		s.ok(s.admin.MoveQueue(s.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "q", Node: s.Nodes[1].Name}))
		s.put("q", "a")
		s.alter("q", "x-max-length=1", "x-overflow=block-publish")
		confirm, err := s.channel().PublishWithDeferredConfirm("", "q", false, false, amqp.Publishing{Body: []byte("b")})
		s.must(err)
		time.Sleep(5 * time.Second)
		s.equal("messages of the full queue", s.queue("q").GetMessagesReady(), 1)
		s.alter("q", "x-max-length", "x-overflow")
		time.Sleep(5 * time.Second)
		s.equal("the confirm", confirm.Acked(), true)
		s.expect("q", "a", "b")
	})
}

func TestAlteredConsumerTimeoutReachesRunningConsumers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1)
		s.declare("q", "classic", nil)
		s.put("q", "m")
		ch, deliveries := s.consumeAt(s.Nodes[0], "q")
		<-deliveries
		time.Sleep(2 * time.Second)
		s.equal("the channel is closed before the alteration", ch.IsClosed(), false)
		s.alter("q", "x-consumer-timeout=1000")
		time.Sleep(5 * time.Second)
		s.equal("the channel is closed", ch.IsClosed(), true)
	})
}

func TestAlteredStreamAndExchange(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 2)
		s.declare("log", "stream", nil)
		s.alter("log", "x-max-age=1h")
		s.equal("the age", s.Nodes[1].Broker().SettingsOf(s.state().Queue("/", "log")).MaxAge, "1h")
		s.refused("a TTL for a stream", codes.FailedPrecondition, errorOf(s.admin.AlterArguments(s.ctx, s.alteration("log", "x-message-ttl=1"))))

		s.exchange("rest", "fanout", nil)
		s.bind("rest")
		s.exchange("x", "direct", nil)
		s.declare("source", "classic", amqp.Table{"x-dead-letter-exchange": "x", "x-dead-letter-routing-key": "k"})
		s.publish("x", "k", "before", amqp.Publishing{})
		s.alterExchange("x", "alternate-exchange=rest")
		s.publish("x", "k", "during", amqp.Publishing{})
		s.exchange("x", "direct", nil)
		s.exchange("x", "direct", amqp.Table{"alternate-exchange": "rest"})
		removal := s.alteration("x", "alternate-exchange")
		removal.Exchange = true
		s.mentions(s.foresee(removal), "source: its dead letters reach no queue")
		s.alterExchange("x", "alternate-exchange")
		s.publish("x", "k", "after", amqp.Publishing{})
		s.expect("rest", "during")
	})
}

func TestFormerDeclarersOfAllNodes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 3)
		old := amqp.Table{"x-message-ttl": 60_000}
		s.equal("the first declare", s.accepts("q", old), true)
		s.alter("q", "x-message-ttl=90000")
		s.equal("new arguments, as a double", s.accepts("q", amqp.Table{"x-message-ttl": 9e4}), true)

		conn, err := s.DialAMQP(s.Nodes[1].URL())
		s.must(err)
		ch, err := conn.Channel()
		s.must(err)
		s.ok(ch.QueueDeclare("q", true, false, false, false, old))
		nc, err := s.Dial(s.ctx, s.Nodes[2].STOMP())
		s.must(err)
		defer nc.Close()
		s.ok(io.WriteString(nc, "CONNECT\naccept-version:1.2\nhost:/\nlogin:guest\npasscode:guest\n\n\x00"+
			"SUBSCRIBE\nid:1\ndestination:/queue/q\nx-message-ttl:60000\n\n\x00"))
		settle()
		s.equal("consumers", s.queue("q").GetConsumers(), 1)

		declarers := func() (list []string) {
			r, err := s.admin.ListFormerArguments(s.ctx, &adminv1.ListFormerArgumentsRequest{Vhost: "/", Name: "q"})
			s.must(err)
			for _, d := range r.GetDeclarers() {
				list = append(list, fmt.Sprint(d.GetProtocol(), d.GetSeries().GetNodes(), d.GetConnected(), client.PlainTable(d.GetArguments())))
			}
			slices.Sort(list)
			return list
		}
		s.must(conn.Close())
		settle()
		s.equal("declarers", declarers(), []string{
			fmt.Sprintf("AMQP 0-9-1[%s] false [{x-message-ttl 60000}]", s.Nodes[1].Name),
			fmt.Sprintf("STOMP 1.2[%s] true [{x-message-ttl 60000}]", s.Nodes[2].Name)})
		s.equal("the TTL", s.queue("q").GetArguments()["x-message-ttl"].GetIntValue(), 90_000)

		s.ok(s.admin.AlterArguments(s.ctx, &adminv1.AlterArgumentsRequest{Vhost: "/", Name: "q", ForgetFormer: true}))
		s.equal("declarers afterwards", declarers(), []string{})
		s.equal("the old arguments afterwards", s.accepts("q", old), false)
	})
}

func TestAlterationsAreEvents(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 2)
		s.declare("q", "quorum", nil)
		s.exchange("x", "direct", nil)
		s.declare("events", "classic", nil)
		s.must(s.channel().QueueBind("events", "*.altered", "amq.rabbitmq.event", false, nil))
		s.ok(s.admin.PauseQueue(s.ctx, &adminv1.PauseQueueRequest{Vhost: "/", Name: "q"}))
		s.alter("q", "x-max-length=1")
		s.alterExchange("x", "alternate-exchange=amq.fanout")
		for _, want := range []string{"queue.altered q", "exchange.altered x"} {
			event := s.get("events")
			s.equal("event", fmt.Sprint(event.RoutingKey, " ", event.Headers["name"]), want)
		}
		s.expect("events")
	})
}

func TestAlterationAfterItsDryRun(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1)
		s.declare("q", "classic", nil)
		for what, meanwhile := range map[string]func(){
			"another alteration": func() { s.alter("q", "x-message-ttl=5000") },
			"a new queue": func() {
				args := s.queue("q").GetArguments()
				s.ok(s.admin.DeleteQueue(s.ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: "q"}))
				s.ok(s.admin.DeclareQueue(s.ctx, &adminv1.DeclareQueueRequest{Queue: &adminv1.Queue{Vhost: "/", Name: "q", Durable: true, Arguments: args}}))
			},
		} {
			r := s.alteration("q", "x-max-length=1")
			r.DryRun = true
			plan, err := s.admin.AlterArguments(s.ctx, r)
			s.must(err)
			meanwhile()
			r.DryRun, r.Fingerprint = false, plan.GetFingerprint()
			s.refused(what, codes.FailedPrecondition, errorOf(s.admin.AlterArguments(s.ctx, r)))
		}
		s.define(`{"policies": [{"vhost": "/", "name": "cap", "pattern": "^q$", "definition": {"max-length": 5}}]}`)
		s.mentions(s.foresee(s.alteration("q", "x-max-length=9")), "overruled by policy 'cap'")
		s.mentions(s.foresee(s.alteration("q", "x-max-lenght")), "has no argument x-max-lenght")
	})
}

// An export stays valid although the queue has had another type when it was altered.
func TestAlterationsAndConversions(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1, lastingConfig)
		convert := func(kind string) {
			s.ok(s.admin.ConvertQueue(s.ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: "q", Type: kind}))
		}
		s.declare("q", "classic", nil)
		convert("quorum")
		s.refused("the former type", codes.FailedPrecondition, errorOf(s.admin.AlterArguments(s.ctx, s.alteration("q", "x-queue-type=classic"))))
		s.alter("q", "x-dead-letter-strategy=at-most-once", "x-max-length=7")
		s.equal("the first declaration", s.accepts("q", amqp.Table{"x-queue-type": "classic"}), true)
		convert("classic")
		other := startSite(t, 1)
		other.define(s.export())
		other.equal("arguments", client.PlainTable(other.queue("q").GetArguments()), "[{x-max-length 7} {x-queue-type classic}]")

		s.ok(s.admin.DeleteQueue(s.ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: "q"}))
		time.Sleep(2 * time.Second)
		call, err := s.admin.RestoreKept(s.ctx, &adminv1.RestoreKeptRequest{Vhost: "/", Name: "q", Reasons: []string{"deleted"}})
		for err == nil {
			_, err = call.Recv()
		}
		s.equal("the end of undo", err, io.EOF)
		s.equal("the first declaration after undo", s.accepts("q", amqp.Table{"x-queue-type": "classic"}), true)
	})
}

func TestStandbyAltersInPlace(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.delaying("later", true)
		a.publish("later", "", "m", amqp.Publishing{Headers: amqp.Table{"x-delay": time.Hour.Milliseconds()}})
		ids := func() []uint64 {
			b.awaitCopy()
			return []uint64{b.state().Queue("/", "q").ID, b.state().AnyQueue("/", "amq.delayed.later").ID}
		}
		before := ids()
		a.alter("q", "x-max-length=5")
		a.alterExchange("later", "alternate-exchange=amq.fanout")
		b.equal("the IDs of the copies", ids(), before)
		b.equal("definitions", b.export(), a.export())
		b.takeOver(a)
		b.declare("q", "quorum", nil)
		b.delaying("later", true)
		b.expect("q", "old")

		b.ok(b.admin.AlterArguments(b.ctx, &adminv1.AlterArgumentsRequest{Vhost: "/", Name: "later", Exchange: true, ForgetFormer: true}))
		a.awaitCopy()
		a.equal("former arguments of the copy", len(a.state().Exchange("/", "later").Former), 0)
	})
}

// A standby must not lose its way back because the primary has declared an exchange anew.
func TestRedeclaredExchangeKeepsADowngradePossible(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1, testcluster.UpgradedFrom(t, meta.Release07)), startSite(t, 1, testcluster.UpgradedFrom(t, meta.Release07))
		a.exchange("x", "direct", nil)
		b.follow(a)
		b.must(b.Nodes[0].Stop())
		a.must(a.channel().ExchangeDelete("x", false, false))
		a.exchange("x", "direct", amqp.Table{"alternate-exchange": "amq.fanout"})
		b.must(b.StartAll())
		b.awaitCopy()
		b.equal("definitions", b.export(), a.export())
		b.equal("the oldest reader", b.state().OldestReader(), meta.Release07)

		a.declare("q", "classic", nil)
		a.mentions(a.foresee(a.alteration("q", "x-max-length=1")), "ends the possibility of a downgrade")
		a.propose(meta.Hold(true))
		a.refused("during a hold", codes.FailedPrecondition, errorOf(a.admin.AlterArguments(a.ctx, a.alteration("q", "x-max-length=1"))))
	})
}

func TestRestoreOfOneVHostOrQueueKeepsFormerArguments(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1)
		s.declare("q", "classic", nil)
		s.alter("q", "x-max-length=5")
		saved := s.backUp(backup.CreateOptions{})
		s.ok(saved.Restore(s.ctx, s.admin, backup.RestoreOptions{VHost: "/", As: "copy"}))
		s.equal("former arguments in the copy", len(s.state().Queue("copy", "q").Former), 1)
		s.ok(s.admin.DeleteQueue(s.ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: "q"}))
		s.ok(saved.RestoreQueue(s.ctx, s.admin, "q", backup.RestoreOptions{VHost: "/"}))
		s.equal("the old arguments", s.accepts("q", nil), true)
		s.equal("the limit", s.queue("q").GetArguments()["x-max-length"].GetIntValue(), 5)
	})
}

func TestConvertedQueueAcceptsItsDeclarationAfterARestore(t *testing.T) {
	t.Parallel()
	for from, to := range map[string]string{"classic": "quorum", "quorum": "classic"} {
		testcluster.Run(t, func(t *testing.T) {
			s, other := startSite(t, 1, lastingConfig), startSite(t, 1)
			check := func(at *site, after string) {
				at.equal("the type after "+after, at.state().Queue("/", "q").Type, to)
				for _, kind := range []string{from, to} {
					at.equal("the type "+kind+" after "+after, at.accepts("q", amqp.Table{"x-queue-type": kind}), true)
				}
			}
			s.declare("q", from, nil)
			s.ok(s.admin.ConvertQueue(s.ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: "q", Type: to}))
			other.ok(s.backUp(backup.CreateOptions{}).Restore(other.ctx, other.admin, backup.RestoreOptions{}))
			check(other, "a restore")
			other.equal("the oldest reader", other.state().OldestReader(), s.state().OldestReader())

			s.ok(s.admin.DeleteQueue(s.ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: "q"}))
			time.Sleep(2 * time.Second)
			call, err := s.admin.RestoreKept(s.ctx, &adminv1.RestoreKeptRequest{Vhost: "/", Name: "q", Reasons: []string{"deleted"}})
			for err == nil {
				_, err = call.Recv()
			}
			s.equal("the end of undo", err, io.EOF)
			check(s, "undo")
		})
	}
}

func TestOldDefinitionsFileUndoesNoAlteration(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const file = `{"queues": [{"vhost": "/", "name": "q", "durable": true, "arguments": {"x-max-length": 1}}%s]}`
		path := filepath.Join(t.TempDir(), "definitions.json")
		write := func(more string) {
			if err := os.WriteFile(path, fmt.Appendf(nil, file, more), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write("")
		s := startSite(t, 1, func(c *config.Config) { c.Definitions.Load = path })
		s.alter("q", "x-max-length=5")
		for _, more := range []string{"", `, {"vhost": "/", "name": "new", "durable": true}`} {
			write(more)
			s.stopAndStart()
			s.equal("the limit", s.queue("q").GetArguments()["x-max-length"].GetIntValue(), 5)
		}
		s.queue("new")
	})
}

func TestHTTPAlteration(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	const queue, exchange = "/api/brokerd/queues/%2F/q", "/api/brokerd/exchanges/%2F/x"
	r.expect(step{"PUT", "/api/queues/%2F/q", `{"durable": true}`, 201, ""},
		step{"PUT", "/api/exchanges/%2F/x", `{"type": "direct"}`, 201, ""},
		step{"POST", queue + "/alter", `{"set": {"x-max-length": 3}, "dry_run": true}`, 200, `"text":"gets max-length=3"`},
		step{"POST", queue + "/alter", `{"set": {"x-max-length": 3}, "dryrun": true}`, 400, "unknown field"},
		step{"POST", queue + "/alter", `{}`, 400, "want an argument"},
		step{"POST", queue + "/alter", `{"set": {"x-max-priority": 3}}`, 400, "stored by their priorities"},
		step{"POST", "/api/brokerd/queues/%2F/none/alter", `{"forget_former": true}`, 404, "no queue 'none'"},
		step{"POST", "/api/brokerd/exchanges/%2F/amq.topic/alter", `{"set": {"alternate-exchange": "x"}}`, 400, "use a policy"},
		step{"POST", queue + "/alter", `{"set": {"x-max-length": 3}}`, 200, `"changed":true,"former":1`},
		step{"POST", queue + "/alter", `{"set": {"x-max-length": 3}}`, 200, `"changed":false,"former":1`},
		step{"PUT", "/api/queues/%2F/q", `{"durable": true}`, 204, ""},
		step{"GET", queue, "", 200, `"former":{"arguments":[{}],"declarers":[{"arguments":{},"user":"guest"`},
		step{"POST", exchange + "/alter", `{"set": {"alternate-exchange": "amq.fanout"}}`, 200, `"changed":true`},
		step{"PUT", "/api/exchanges/%2F/x", `{"type": "direct"}`, 204, ""},
		step{"GET", exchange, "", 200, `"protocol":"HTTP"`},
		step{"GET", "/api/brokerd/audit?object=q", "", 200, `"action":"AlterArguments"`})

	// The rights are those of a declaration with the new arguments.
	r.user("ann", "management", "")
	const deadLetters = `{"set": {"x-dead-letter-exchange": "x"}}`
	for _, c := range []struct {
		configure, write, read, body string
		allowed                      bool
	}{
		{"", ".*", ".*", `{"forget_former": true}`, false},
		{"q", "", ".*", deadLetters, false},
		{"q", "x", "", deadLetters, false},
		{"q", "", "", `{"set": {"x-max-length": 4}}`, true},
		{"q", "x", "q", deadLetters, true},
		{"q", "", "q", `{"set": {"x-dead-letter-routing-key": "other"}}`, false},
	} {
		r.ask("", "PUT", "/api/permissions/%2F/ann", fmt.Sprintf(`{"configure": %q, "write": %q, "read": %q}`, c.configure, c.write, c.read))
		if a := r.ask("ann", "POST", queue+"/alter", c.body); (a.status == 200) != c.allowed || (!c.allowed && !strings.Contains(a.body, "refused")) {
			t.Errorf("%+v: got %d %s", c, a.status, a.body)
		}
	}
}
