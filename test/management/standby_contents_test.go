package management

import (
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// delay is that of retries and delayed messages. It outlasts the switchovers and checks of a test.
const delay = 2 * time.Minute

// phase is a step in the life of a content.
type phase int

const (
	create phase = iota
	change       // the standby may have copied the content by now
	verify       // on the cluster that serves in the end
	due          // there, when the delay has passed
)

// content is a kind of state that must follow. Its objects are called name.
type content func(s *site, p phase, name string)

// play runs phases of all contents, under names with a prefix.
func (s *site) play(prefix string, phases ...phase) {
	for _, p := range phases {
		for _, kind := range queueTypes {
			name := prefix + "-" + kind
			order(s, p, name+"-order", kind)
			priorities(s, p, name+"-priorities", kind)
			largeBody(s, p, name+"-large", kind)
			deliveryCount(s, p, name+"-count", kind)
			retryDelay(s, p, name+"-retry", kind)
			queueKeys(s, p, name+"-keys", kind)
		}
		for _, c := range []struct {
			name string
			play content
		}{{"letters", waitingLetters}, {"delayed", delayedMessages}, {"history", recentHistory}, {"keys", exchangeKeys},
			{"stream", streamOffsets}, {"session", session}, {"qos2", exactlyOnce}, {"retained", retainedMessages}} {
			c.play(s, p, prefix+"-"+c.name)
		}
	}
}

// verifyAll checks the contents with these prefixes, none of which was changed after last.
func (s *site) verifyAll(last time.Time, prefixes ...string) {
	for _, prefix := range prefixes {
		s.play(prefix, verify)
	}
	time.Sleep(time.Until(last.Add(delay)))
	for _, prefix := range prefixes {
		s.play(prefix, due)
	}
}

func TestContentsAfterSwitchover(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1), startSite(t, 1)
		a.play("copied", create, change)
		b.follow(a)
		a.play("followed", create)
		b.awaitCopy()
		a.play("followed", change)
		last := time.Now()
		b.takeOver(a)
		b.verifyAll(last, "copied", "followed")
	})
}

func TestContentsAfterSwitchoverBack(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.play("untouched", create, change)
		a.play("changed", create)
		b.takeOver(a)
		b.play("new", create)
		a.awaitCopy()
		b.play("changed", change)
		b.play("new", change)
		last := time.Now()
		a.takeOver(b)
		a.verifyAll(last, "untouched", "changed", "new")
	})
}

func order(s *site, p phase, name, kind string) {
	switch p {
	case create:
		s.declare(name, kind, nil)
		s.put(name, "held", "acked", "returned", "ready")
	case change:
		s.get(name)
		s.must(s.get(name).Ack(false))
		s.must(s.get(name).Reject(true))
		s.put(name, "later")
	case verify:
		s.put(name, "last")
		s.expectFlags(name, "held*", "returned*", "ready", "later", "last")
	}
}

func priorities(s *site, p phase, name, kind string) {
	switch p {
	case create:
		s.declare(name, kind, amqp.Table{"x-max-priority": 9})
		s.publish("", name, "acked", amqp.Publishing{Priority: 9})
		s.publish("", name, "low", amqp.Publishing{Priority: 1})
	case change:
		s.must(s.get(name).Ack(false))
		s.publish("", name, "high", amqp.Publishing{Priority: 9})
	case verify:
		s.expectFlags(name, "high", "low")
	}
}

func largeBody(s *site, p phase, name, kind string) {
	const size = 1<<20 + 1
	switch p {
	case create:
		s.declare(name, kind, nil)
		s.put(name, "before", noise(0, size), "after")
	case verify:
		s.expect(name, "before", noise(0, size), "after")
	}
}

func deliveryCount(s *site, p phase, name, kind string) {
	switch p {
	case create:
		s.declare(name, kind, amqp.Table{"x-delivery-limit": 2})
		s.put(name, "poison")
		s.must(s.get(name).Reject(true))
	case change:
		s.must(s.get(name).Reject(true))
	case verify:
		d := s.get(name)
		s.equal(name, d.Headers["x-delivery-count"], 2)
		s.must(d.Reject(true))
	case due:
		s.expect(name)
	}
}

func retryDelay(s *site, p phase, name, kind string) {
	switch p {
	case create:
		s.declare(name, kind, amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": delay.Milliseconds()})
		s.put(name, "failed", "ready")
	case change:
		s.must(s.get(name).Reject(true))
	case verify:
		s.expectFlags(name, "ready")
	case due:
		s.expectFlags(name, "failed*")
	}
}

var deduplicating = amqp.Table{"x-message-deduplication": true, "x-deduplication-header": "message_id", "x-cache-size": 100}

func queueKeys(s *site, p phase, name, kind string) {
	if p == create {
		s.declare(name, kind, deduplicating)
	}
	duplicates(s, p, "", name)
}

func exchangeKeys(s *site, p phase, name string) {
	if p == create {
		s.exchange(name, "fanout", deduplicating)
		s.bind(name)
	}
	duplicates(s, p, name, name)
}

// duplicates checks the keys of a consumed message, of one that never travels, and of a ready one.
func duplicates(s *site, p phase, exchange, queue string) {
	send := func(ids ...string) {
		for _, id := range ids {
			s.publish(exchange, queue, id, amqp.Publishing{MessageId: id})
		}
	}
	switch p {
	case create:
		send("consumed")
	case change:
		send("brief")
		s.expect(queue, "consumed", "brief")
		send("ready")
	case verify:
		send("consumed", "brief", "ready", "new")
		s.expect(queue, "ready", "new")
	}
}

func waitingLetters(s *site, p phase, name string) {
	switch p {
	case create:
		s.exchange(name, "fanout", nil)
		s.declare(name+"-source", "quorum", amqp.Table{"x-dead-letter-exchange": name,
			"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"})
		s.put(name+"-source", "dead", "alive")
	case change:
		s.must(s.get(name + "-source").Reject(false))
	case verify:
		s.expect(name+"-source", "alive")
		s.bind(name)
	case due:
		d := s.get(name)
		s.equal(name, []any{string(d.Body), d.Headers["x-first-death-reason"]}, "[dead rejected]")
		s.expect(name)
	}
}

func delayedMessages(s *site, p phase, name string) {
	send := func(body string, after time.Duration) {
		s.publish(name, "", body, amqp.Publishing{Headers: amqp.Table{"x-delay": after.Milliseconds()}})
	}
	switch p {
	case create:
		s.exchange(name, "x-delayed-message", amqp.Table{"x-delayed-type": "fanout"})
		s.bind(name)
		send("tomorrow", 24*time.Hour)
		send("first", delay)
		send("soon", 2*time.Second)
	case change:
		send("second", delay)
	case verify:
		s.expect(name, "soon")
	case due:
		s.expect(name, "first", "second")
	}
}

func recentHistory(s *site, p phase, name string) {
	switch p {
	case create:
		s.exchange(name, "x-recent-history", amqp.Table{"x-recent-history-length": 2})
		s.publish(name, "", "1", amqp.Publishing{})
		s.publish(name, "", "2", amqp.Publishing{})
	case change:
		s.publish(name, "", "3", amqp.Publishing{})
	case verify:
		s.bind(name)
		s.expect(name, "2", "3")
	}
}

func streamOffsets(s *site, p phase, name string) {
	resumeAt := func(consumer, offset string) {
		s.ok(s.admin.ResetOffset(s.ctx, &adminv1.ResetOffsetRequest{Vhost: "/", Name: name, Consumer: consumer, To: offset}))
	}
	switch p {
	case create:
		s.declare(name, "stream", nil)
		s.appendAs(name, 10, "a", "b")
		resumeAt("reader", "1")
		resumeAt("retired", "1")
	case change:
		s.appendAs(name, 12, "c")
		resumeAt("reader", "2")
		s.ok(s.admin.DeleteOffset(s.ctx, &adminv1.DeleteOffsetRequest{Vhost: "/", Name: name, Consumer: "retired"}))
		s.ok(s.admin.TrimStream(s.ctx, &adminv1.TrimStreamRequest{Vhost: "/", Name: name, Before: "1"}))
	case verify:
		s.appendAs(name, 12, "repeated", "d")
		s.equal(name, s.read(name), "[1=b 2=c 3=d]")
		c, err := s.dialStream()
		s.must(err)
		defer c.Abort()
		r, err := c.Call(ws.QueryOffset, "reader", name)
		s.must(err)
		s.equal(name+": the stored offset", r.Uint64(), 1)
		s.equal(name+": the deleted offset", c.Do(ws.QueryOffset, "retired", name), ws.NoOffset)
	}
}

func session(s *site, p phase, name string) {
	switch p {
	case create:
		for _, id := range []string{name, name + "-deleted"} {
			s.device(id, func(c *testmqtt.Client) { s.must(c.Subscribe(1, name+"/+")) })
		}
		s.publishMQTT(name+"/t", "1", false)
	case change:
		s.publishMQTT(name+"/t", "2", false)
		s.ok(s.admin.DeleteMQTTSession(s.ctx, &adminv1.DeleteMQTTSessionRequest{Vhost: "/", ClientId: name + "-deleted"}))
	case verify:
		s.publishMQTT(name+"/t", "3", false)
		s.device(name, func(c *testmqtt.Client) {
			s.equal(name+" is present", c.Connack.SessionPresent, true)
			s.equal(name, s.received(c), "[1 2 3]")
		})
		s.device(name+"-deleted", func(c *testmqtt.Client) { s.equal(name+"-deleted is present", c.Connack.SessionPresent, false) })
	}
}

// exactlyOnce repeats a publish with QoS 2 that was not released before the switchover.
func exactlyOnce(s *site, p phase, name string) {
	switch p {
	case create:
		s.declare(name, "quorum", nil)
		s.must(s.channel().QueueBind(name, name, "amq.topic", false, nil))
	case change, verify:
		s.device(name, func(c *testmqtt.Client) {
			m := wiremqtt.Publish{ID: 7, Dup: p == verify, Message: wiremqtt.Message{Topic: []byte(name), Payload: []byte("once"), QoS: 2}}
			s.must(c.Send(m.Append(nil, c.Version)))
			s.ok(c.Await(wiremqtt.TypePubrec))
			if p == verify {
				s.must(c.Send(wiremqtt.Ack{Type: wiremqtt.TypePubrel, ID: m.ID}.Append(nil, c.Version)))
				s.ok(c.Await(wiremqtt.TypePubcomp))
			}
		})
	case due:
		s.expect(name, "once")
	}
}

func retainedMessages(s *site, p phase, name string) {
	switch p {
	case create:
		for _, topic := range []string{"kept", "replaced", "cleared", "deleted"} {
			s.publishMQTT(name+"/"+topic, topic, true)
		}
	case change:
		s.publishMQTT(name+"/replaced", "new", true)
		s.publishMQTT(name+"/cleared", "", true)
		s.ok(s.admin.DeleteRetained(s.ctx, &adminv1.DeleteRetainedRequest{Vhost: "/", Filter: name + "/deleted"}))
	case verify:
		s.equal(name, s.retained(name+"/#"), "[kept new]")
	}
}

// The shovel reads from a third cluster, which would see a consumer of the standby.
func TestShovelRunsOnlyOnPrimary(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		far := startSite(t, 1)
		far.declare("out", "classic", nil)
		a.expect("q", "old")
		a.ok(a.admin.PutParameter(a.ctx, &adminv1.PutParameterRequest{Parameter: &adminv1.Parameter{Vhost: "/", Component: "shovel", Name: "in",
			Value: `{"src-uri": "amqp://guest:guest@` + far.Nodes[0].AMQP() + `", "src-queue": "out", "dest-uri": "amqp://", "dest-queue": "q"}`}}))
		for turn := range 3 {
			if turn > 0 {
				b.takeOver(a)
				a, b = b, a
			}
			time.Sleep(10 * time.Second)
			far.equal("consumers", far.queue("out").GetConsumers(), 1)
			far.put("out", "1", "2")
			a.expect("q", "1", "2")
			r, err := b.admin.ListLinks(b.ctx, &adminv1.ListLinksRequest{})
			b.must(err)
			if slices.ContainsFunc(r.GetLinks(), func(l *adminv1.Link) bool { return l.GetState() == adminv1.LinkState_LINK_STATE_RUNNING }) {
				t.Errorf("the standby runs %v", r)
			}
		}
	})
}
