package management

import (
	"context"
	"fmt"
	"slices"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster/meta"
)

// engineBookkeeping are the messageFields that hold no state of a message, or only a derived one.
const engineBookkeeping = `memBlock: subqueue buffer packed lengths timed overdue reclaimed owed taken segs folded open spill sent
	death: lo hi
	SavedRun: First Last
	Update: Whole End Window Behind Busy`

var (
	likeHistory = lastsAlways.but(secondTry, "undo")
	onlyQuorum  = []string{"quorum"}
)

// lastingStates are the states of a message, as clients can tell them.
var lastingStates = []specimen{
	{title: "body, properties, route and order", fates: lastsAlways, types: queueTypes,
		covers: "Record: Exchange RoutingKey Properties Body Priority memBlock: buf tail Update: Blocks",
		set: func(s *site, name, kind string) {
			s.declare(name, kind, amqp.Table{"x-max-priority": 5})
			s.must(s.channel().QueueBind(name, name, "amq.direct", false, nil))
			s.put(name, "1", noise(0, 300_000), "2")
			s.publish("amq.direct", name, "urgent", amqp.Publishing{Priority: 5, AppId: "app"})
		},
		now: func(s *site, name string) bool {
			d := s.get(name)
			return d.Exchange == "amq.direct" && d.RoutingKey == name && d.AppId == "app" && yields("1", noise(0, 300_000), "2")(s, name)
		}},
	{title: "the sections of AMQP 1.0", fates: lastsAlways, types: queueTypes, covers: "Record: Envelope",
		set: func(s *site, name, kind string) {
			s.declare(name, kind, nil)
			s.session10(func(ctx context.Context, session *amqp10.Session) {
				to, err := session.NewSender(ctx, "/queues/"+name, nil)
				s.must(err)
				s.must(to.Send(ctx, &amqp10.Message{Header: &amqp10.MessageHeader{Durable: true}, Value: "m", Footer: amqp10.Annotations{"x-sum": "7"}}, nil))
			})
		},
		now: func(s *site, name string) bool { return s.receive10(name, nil).Footer["x-sum"] == "7" }},
	{title: "`BCC` keys", fates: lastsAlways, types: queueTypes, covers: "Record: HiddenKeys",
		set: func(s *site, name, kind string) {
			s.declare(name, kind, amqp.Table{"x-dead-letter-exchange": "amq.direct"})
			s.publish("", name, "m", amqp.Publishing{Headers: amqp.Table{"BCC": []any{name + "-dead"}}})
		},
		now: func(s *site, name string) bool {
			target := s.letterTarget(name)
			s.must(s.get(name).Reject(false))
			return len(s.take(target, 1, "")) == 1
		}},
	{title: "transient messages in classic queues", fates: lastsAlways.but(askedTransient, "restart", "rescue", "rejoin"), covers: "Record: Flags",
		set: func(s *site, name, kind string) {
			withOne(nil)(s, name, kind)
			s.must(s.channel().Publish("", name, false, false, amqp.Publishing{Body: []byte("transient")}))
		},
		now: yields("m", "transient")},
	{title: "that a message was never delivered", fates: lastsAlways.but(mayBeSeen, "rescue", "hand back", "undo"), types: queueTypes, set: withOne(nil),
		now: func(s *site, name string) bool { return !s.get(name).Redelivered }},
	{title: "that it was delivered and requeued", fates: lastsAlways, types: queueTypes, set: requeuedOnce(nil),
		covers: "memBlock: redelivered back SavedRun: Redelivered Update: States",
		now:    func(s *site, name string) bool { return s.get(name).Redelivered }},
	{title: "that it was delivered and not acknowledged", fates: lastsAlways, types: queueTypes,
		set: func(s *site, name, kind string) {
			withOne(nil)(s, name, kind)
			s.get(name)
		},
		now: func(s *site, name string) bool { return s.get(name).Redelivered }},
	{title: "that it was acknowledged", fates: lastsAlways, types: queueTypes, covers: "memBlock: acked Update: Gone",
		set: func(s *site, name, kind string) {
			s.declare(name, kind, nil)
			s.put(name, "done", "m")
			s.must(s.get(name).Ack(false))
		},
		now: yields("m")},
	{title: "deliveries that count for a limit", fates: likeHistory, types: queueTypes,
		covers: "memBlock: failures attempts: failed SavedRun: Failures",
		set:    requeuedOnce(amqp.Table{"x-delivery-limit": 5}), now: countedOnce},
	{title: "that a message is to be delivered alone", types: queueTypes, covers: "attempts: lost",
		fates: likeHistory.but(oneMoreTry, "backup", "switchover", "rescue", "hand back", "rejoin"),
		set: func(s *site, name, kind string) {
			s.declare(name, kind, amqp.Table{"x-delivery-limit": 1})
			s.put(name, "1", "2")
			s.consumeAndLeave(name)
		},
		now: func(s *site, name string) bool { return s.consumeAndLeave(name) == 1 }},
	{title: "returns that count for no delivery limit", fates: likeHistory.but(notForClassic, "conversion"), types: onlyQuorum,
		covers: "attempts: free SavedRun: Returns", set: requeuedOnce(amqp.Table{"x-delivery-limit": -1}), now: countedOnce},
	{title: "`delivery-count` of AMQP 1.0", fates: likeHistory, types: queueTypes, covers: "attempts: correction SavedRun: Correction",
		set: func(s *site, name, kind string) {
			withOne(amqp.Table{"x-delivery-limit": 5})(s, name, kind)
			s.receive10(name, &amqp10.ModifyMessageOptions{DeliveryFailed: true})
			s.receive10(name, &amqp10.ModifyMessageOptions{}) // only x-delivery-count counts this
		},
		now: func(s *site, name string) bool { return s.receive10(name, nil).Header.DeliveryCount == 1 }},
	{title: "annotations of `modified`", fates: likeHistory, types: queueTypes, covers: "memBlock: annotations Update: Notes",
		set: func(s *site, name, kind string) {
			withOne(nil)(s, name, kind)
			s.receive10(name, annotating)
		},
		now: func(s *site, name string) bool { return s.receive10(name, nil).Annotations["x-opt-note"] == "later" }},
	{title: "the place of a message that was requeued to the back", types: onlyQuorum, covers: "memBlock: places Update: Places",
		fates: lastsAlways.but(publishOrder, "backup", "rescue", "hand back", "rejoin", "undo"),
		set: func(s *site, name, kind string) {
			s.declare(name, kind, amqp.Table{"x-delivery-limit": -1})
			s.put(name, "1", "2")
			s.must(s.get(name).Reject(true))
		},
		now: func(s *site, name string) bool { return string(s.get(name).Body) == "2" && yields("1")(s, name) }},
	{title: "the time of a retry", fates: likeHistory, types: queueTypes, covers: "memBlock: retries SavedRun: RetryDelay",
		set: requeuedOnce(amqp.Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": lastingDelay.Milliseconds()}),
		now: yields(), due: yields("m")},
	{title: "the age for the queue's TTL", fates: likeHistory, types: queueTypes, covers: "Record: Arrived",
		set: withOne(amqp.Table{"x-message-ttl": lastingDelay.Milliseconds()}), now: holdsOne, due: yields()},
	{title: "the age for `expiration`", fates: likeHistory, types: queueTypes, covers: "Record: Deadline",
		set: func(s *site, name, kind string) {
			s.declare(name, kind, nil)
			s.publish("", name, "m", amqp.Publishing{Expiration: fmt.Sprint(lastingDelay.Milliseconds())})
		},
		now: holdsOne, due: yields()},
	{title: "the deaths of a dead letter, and its count", fates: lastsAlways, types: onlyQuorum, covers: "Record: DeliveryCount",
		set: func(s *site, name, kind string) {
			s.letterTarget(name)
			withOne(letterSource(name))(s, name, kind)
			s.must(s.get(name).Reject(false))
		},
		now: func(s *site, name string) bool {
			m := s.receive10(name+"-dead", nil)
			return m.Annotations["x-first-death-reason"] == "rejected" && m.Header.DeliveryCount == 1
		}},
	{title: "that dead letters wait for their target, with order and annotations", fates: likeHistory, types: onlyQuorum,
		covers: "memBlock: deadLettering deaths death: reason order SavedRun: Reason Order",
		set: func(s *site, name, kind string) {
			withOne(letterSource(name))(s, name, kind)
			s.receive10(name, annotating)
			older := s.get(name)
			s.put(name, "dies first")
			s.must(s.get(name).Reject(false))
			settle()
			s.must(older.Reject(false))
		},
		now: func(s *site, name string) bool {
			s.letterTarget(name)
			return yields()(s, name)
		},
		due: func(s *site, name string) bool {
			first, second := s.get(name+"-dead"), s.get(name+"-dead")
			return first.Headers["x-first-death-reason"] == "rejected" && second.Headers["x-opt-note"] == "later"
		}},
	{title: "the deduplication keys of consumed messages", fates: likeTopology.but(declaredAnew, "undo"), types: queueTypes, covers: "Update: Keys",
		set: func(s *site, name, kind string) {
			s.declare(name, kind, deduplicating)
			s.publish("", name, "done", amqp.Publishing{MessageId: "1"})
			s.publish("", name, "m", amqp.Publishing{MessageId: "2"})
			s.must(s.get(name).Ack(false))
		},
		now: func(s *site, name string) bool {
			s.publish("", name, "again", amqp.Publishing{MessageId: "1"})
			return yields("m")(s, name)
		}},
}

// withOne declares a queue, and gives it the message "m".
func withOne(args amqp.Table) func(s *site, name, kind string) {
	return func(s *site, name, kind string) {
		s.declare(name, kind, args)
		s.put(name, "m")
	}
}

func requeuedOnce(args amqp.Table) func(s *site, name, kind string) {
	return func(s *site, name, kind string) {
		withOne(args)(s, name, kind)
		s.must(s.get(name).Reject(true))
	}
}

// yields empties a queue, and reports whether it had these bodies.
func yields(bodies ...string) func(s *site, name string) bool {
	return func(s *site, name string) bool { return slices.Equal(s.take(name, 0, ""), bodies) }
}

// consumeAndLeave returns how many messages a consumer without a prefetch limit gets. It settles none.
// Meanwhile the site has the newest behaviour, unlike the one that prepareSpecimens sets.
func (s *site) consumeAndLeave(name string) int {
	defer s.propose(meta.SetBehaviour{Release: s.state().Behaviour()})
	s.propose(meta.SetBehaviour{Release: meta.NewestRelease})
	conn, err := s.DialAMQP(s.Nodes[0].URL())
	s.must(err)
	defer settle()
	defer conn.Close()
	ch, err := conn.Channel()
	s.must(err)
	s.ok(ch.Consume(name, "", false, false, false, false, nil))
	settle()
	return s.counts(s.state().Queue("/", name)).Unacked
}

func holdsOne(s *site, name string) bool { return s.counts(s.state().Queue("/", name)).Ready == 1 }

func countedOnce(s *site, name string) bool {
	return fmt.Sprint(s.get(name).Headers["x-delivery-count"]) == "1"
}

// letterSource returns the arguments of a queue whose dead letters wait for its letterTarget.
func letterSource(name string) amqp.Table {
	return amqp.Table{"x-dead-letter-exchange": "amq.direct", "x-dead-letter-routing-key": name + "-dead",
		"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
}

func (s *site) letterTarget(source string) (name string) {
	name = source + "-dead"
	s.declare(name, "classic", nil)
	s.must(s.channel().QueueBind(name, name, "amq.direct", false, nil))
	return name
}

var annotating = &amqp10.ModifyMessageOptions{Annotations: amqp10.Annotations{"x-opt-note": "later"}}

// session10 calls use with a new connection of AMQP 1.0.
func (s *site) session10(use func(context.Context, *amqp10.Session)) {
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	nc, err := s.Dial(ctx, s.Nodes[0].AMQP())
	s.must(err)
	c, err := amqp10.NewConn(ctx, nc, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	s.must(err)
	defer c.Close()
	session, err := c.NewSession(ctx, nil)
	s.must(err)
	use(ctx, session)
	settle()
}

// receive10 takes one message, and returns it to its queue with the outcome modified unless that is nil.
func (s *site) receive10(queue string, modified *amqp10.ModifyMessageOptions) (m *amqp10.Message) {
	s.session10(func(ctx context.Context, session *amqp10.Session) {
		from, err := session.NewReceiver(ctx, "/queues/"+queue, &amqp10.ReceiverOptions{Credit: -1})
		s.must(err)
		s.must(from.IssueCredit(1))
		m, err = from.Receive(ctx, nil)
		s.must(err)
		if modified != nil {
			s.must(from.ModifyMessage(ctx, m, modified))
		}
	})
	return m
}
