package protocols

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var refusesAll = amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"}

func limited(n int) amqp.Table { return amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": n} }

// awaitHolding waits until a shovel other than the one that had the status before is blocked.
func (s *shovelSite) awaitHolding(before link.Status) (now link.Status) {
	s.t.Helper()
	testwait.Until(s.t, "blocked anew", func() bool {
		now = s.status()
		return now.State == link.Blocked && now.Since.After(before.Since) && now.Pending > 0
	})
	return now
}

// arrive wants the messages of numbered(n) in order, with whatever headers.
func (s *shovelSite) arrive(queue string, n int) {
	s.t.Helper()
	next := s.consume(queue)
	for i := range n {
		if d := next(); string(d.Body) != fmt.Sprint(i) {
			s.t.Fatalf("got message %s, want %d", d.Body, i)
		}
	}
}

func (s *shovelSite) queuesIn(vhost string) []*meta.Queue {
	return slices.Collect(s.Broker().State().QueuesIn(vhost))
}

// TestTroubleIsNoFailedDelivery has a source that drops a message at its first failed delivery.
func TestTroubleIsNoFailedDelivery(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"local", "amqp091", "amqp10"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				s := startShovelSite(t)
				s.declare("strict", limited(0))
				s.declare("full", refusesAll)
				s.publish("", "strict", numbered(20)...)
				far := testnet.NewProxy(t, s.Addrs()[0])
				k := keys{"src-queue": "strict", "dest-uri": "amqp://" + far.Address(), "dest-queue": "full"}
				switch way {
				case "amqp091":
					k["src-uri"] = "amqp://" + s.Addrs()[0]
				case "amqp10":
					s.over10(k, "src", "/queues/strict")
				}
				s.set(k)
				last := s.awaitHolding(link.Status{})
				for _, trouble := range []func(){
					func() { s.must(s.Links().Restart(t.Context(), last.Key)) },
					far.Drop,
					func() {
						s.Links().Server.CloseConnections(errors.New("test"), func(c frontend.Connection) bool { return c.Name == "Shovel s" })
					},
				} {
					trouble()
					last = s.awaitHolding(last)
				}
				k["dest-queue"] = "to"
				s.set(k)
				s.arrive("to", 20)
				if s.Broker().State().VHost(link.ParkingVHost) != nil {
					t.Error("the shovel has parked messages without need")
				}
			})
		})
	}
}

// TestParking has another broker deliver a message that has failed before.
func TestParking(t *testing.T) {
	t.Parallel()
	for _, trouble := range []string{"refuses", "fails"} {
		t.Run(trouble, func(t *testing.T) {
			t.Parallel()
			testcluster.Run(t, func(t *testing.T) {
				s := startShovelSite(t)
				s.declare("counts", limited(5))
				s.declare("full", refusesAll)
				far := testnet.NewProxy(t, s.Addrs()[0])
				k := keys{"src-uri": "amqp://" + s.Addrs()[0], "src-queue": "counts", "src-prefetch-count": 10,
					"src-consumer-args": keys{"x-priority": -1}, "dest-uri": "amqp://" + far.Address(), "dest-queue": "full"}
				other, err := s.ch.Consume("counts", "other", false, false, false, false, nil)
				s.must(err)
				s.publish("", "counts", numbered(25)...)
				var held amqp.Delivery
				for range 25 {
					held = <-other
				}
				s.must(s.ch.Cancel("other", false))
				s.set(k)
				if s.await(link.Running, ""); trouble == "fails" {
					far.Stall()
				}
				s.must(held.Nack(true, true))
				if trouble == "fails" {
					testwait.Until(t, "the window", func() bool { return s.status().Pending == 10 })
					far.Cut()
				}
				s.holds("counts", 15)
				if got := s.status(); len(s.queuesIn(link.ParkingVHost)) != 1 || got.Forwarded != 0 {
					t.Fatalf("parked in %v, with %+v", s.queuesIn(link.ParkingVHost), got)
				}
				k["dest-uri"], k["dest-queue"] = "amqp://", "to"
				s.set(k)
				s.arrive("to", 25)
				if left := s.queuesIn(link.ParkingVHost); len(left) > 0 || s.status().Failures > 0 {
					t.Errorf("left %v, with %+v", left, s.status())
				}
			})
		})
	}
}

func TestMessageTooLargeToPark(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s, far := startShovelSite(t, func(c *config.Config) { c.AMQP.MaxMessageSize = 4096 }), startShovelSite(t)
		far.declare("counts", limited(2))
		far.publish("", "counts", amqp.Publishing{Body: make([]byte, 5000)})
		d, _, err := far.ch.Get("counts", false)
		s.must(err)
		s.must(d.Nack(false, true))
		s.uri += far.Addrs()[0]
		s.set(keys{"src-queue": "counts", "dest-queue": nil, "dest-exchange": "amq.direct", "dest-exchange-key": "key"})
		testwait.Until(t, "the parking", func() bool { return len(s.queuesIn(link.ParkingVHost)) == 1 })
		s.must(far.ch.QueueBind("to", "key", "amq.direct", false, nil))
		far.holds("to", 1)
		far.publish("", "counts", numbered(1)...)
		far.holds("to", 2)
		if got := s.status(); got.Failures > 0 {
			t.Errorf("got %+v, want no failure", got)
		}
	})
}

func TestParkedMessagesBelongToTheirVHost(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s, far := startShovelSite(t), startShovelSite(t)
		b := s.Broker()
		s.declare("full", refusesAll)
		s.must(b.Admin().SetVHostLimits(t.Context(), "/", cluster.Limits{"max-stored-bytes": 1000}))
		shovel := func(from, to string) {
			s.set(keys{"src-uri": "amqp://" + far.Addrs()[0], "src-queue": from, "dest-queue": to})
			time.Sleep(10 * time.Second)
		}
		for _, name := range []string{"first", "second"} {
			far.declare(name, limited(5))
			far.publish("", name, amqp.Publishing{Body: make([]byte, 5000)})
			fail := func() {
				d, _, err := far.ch.Get(name, false)
				s.must(err)
				s.must(d.Nack(false, true))
			}
			fail()
			parked := len(s.queuesIn(link.ParkingVHost))
			if shovel(name, "full"); len(s.queuesIn(link.ParkingVHost)) != parked || s.status().Pending != int64(1-parked) {
				t.Fatalf("the %s link, which can afford a return, has %+v and %v", name, s.status(), s.queuesIn(link.ParkingVHost))
			}
			shovel("from", "full")
			fail()
			shovel(name, "full")
			if used := b.Quotas().All()[0].Used; used/5000 != 1 || len(s.queuesIn(link.ParkingVHost)) != 1 {
				t.Fatalf("after the %s link, %d bytes count in %v; want one parked message", name, used, s.queuesIn(link.ParkingVHost))
			}
		}
		shovel("first", "to") // its parked message must not block it
		if n, err := s.ch.QueuePurge("to", false); n != 1 {
			t.Fatalf("%d messages were forwarded (%v), want 1", n, err)
		}
		s.must(b.Admin().SetVHostLimits(t.Context(), "/", cluster.Limits{"max-stored-bytes": 1e7}))
		far.declare("fits", limited(5))
		far.publish("", "fits", numbered(1)...)
		d, _, err := far.ch.Get("fits", false)
		s.must(err)
		s.must(d.Nack(false, true))
		shovel("fits", "full")
		_, err = b.Admin().PutVHost(t.Context(), meta.VHost{Name: "other"})
		s.must(err)
		for i, vhost := range []string{"other", "/"} {
			if s.must(b.Admin().DeleteVHost(t.Context(), vhost)); len(s.queuesIn(link.ParkingVHost)) != 1-i {
				t.Errorf("the deletion of vhost %s leaves %v", vhost, s.queuesIn(link.ParkingVHost))
			}
		}
	})
}

func TestAlarmDefersConsuming(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s, far := startShovelSite(t), startShovelSite(t)
		far.publish("", "from", numbered(3)...)
		s.Links().Server.Blocked("low on patience")
		s.set(keys{"src-uri": "amqp://" + far.Addrs()[0]})
		if got := s.await(link.Blocked, "low on patience"); got.Pending != 0 {
			t.Errorf("the shovel holds messages: %+v", got)
		}
		s.Links().Server.Unblocked()
		s.expect(s.consume("to"), 3)
	})
}

func fromTopic(changes keys) keys {
	changes["src-queue"], changes["src-exchange"], changes["src-exchange-key"] = nil, "amq.topic", "#"
	return changes
}

func TestExchangeDropsUnroutable(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		s.must(s.ch.QueueBind("to", "wanted", "amq.direct", false, nil))
		s.set(fromTopic(keys{"dest-queue": nil, "dest-exchange": "amq.direct"}))
		s.await(link.Running, "")
		s.publish("amq.topic", "other", numbered(1)...)
		s.publish("amq.topic", "wanted", numbered(20)...)
		s.expect(s.consume("to"), 20)
		testwait.Until(t, "all outcomes", func() bool { return s.status().Forwarded == 20 })
		if got := s.await(link.Running, ""); got.Dropped != 1 {
			t.Errorf("got %+v, want 1 dropped", got)
		}
	})
}

func TestExchangeBacklogOutlivesRestarts(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		k := fromTopic(keys{"dest-queue": nil, "dest-exchange": "amq.direct", "dest-unroutable": "keep", "src-prefetch-count": 5})
		s.set(k)
		s.await(link.Running, "")
		s.publish("amq.topic", "other", numbered(20)...)
		last := s.awaitHolding(link.Status{})
		s.must(s.Links().Restart(t.Context(), last.Key))
		s.awaitHolding(last)
		s.set(fromTopic(keys{}))
		s.arrive("to", 20)

		k["src-exchange-key"] = "new"
		old := s.queuesIn("/")
		for _, q := range old {
			if ms := s.Broker().SettingsOf(q).Expires; ms >= 0 {
				t.Errorf("queue %q would not outlive an outage of %d ms", q.Name, ms)
			}
		}
		s.set(k)
		s.await(link.Running, "")
		if now := s.queuesIn("/"); len(now) != 3 || slices.EqualFunc(now, old, func(a, b *meta.Queue) bool { return a.Name == b.Name }) {
			t.Errorf("queues %v, want the shovel's replaced", now)
		}
		s.must(s.Broker().Admin().DeleteParameter(t.Context(), "/", "shovel", "s"))
		testwait.Until(t, "the queue is deleted", func() bool { return len(s.queuesIn("/")) == 2 })
	})
}

// TestExchangeWithFewRights has users who may not declare, or not read, a queue with a name.
func TestExchangeWithFewRights(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		const generated = `^amq\.`
		for _, configure := range []string{generated, ".*"} {
			s := startShovelSite(t)
			author := s.addUser("pat", generated)
			_, err := s.Broker().Admin().SetPermission(t.Context(), meta.Permission{User: "pat", VHost: "/", Configure: configure, Write: ".*", Read: generated})
			s.must(err)
			s.must(s.setAs(author, fromTopic(keys{"reconnect-delay": 0})))
			s.await(link.Running, "")
			s.publish("amq.topic", "key", numbered(3)...)
			s.expect(s.consume("to"), 3)
			if bound := slices.Collect(s.Broker().State().BindingsFrom("/", "amq.topic")); len(bound) != 1 {
				t.Errorf("%d queues are bound, want only the one that the shovel reads", len(bound))
			}
		}
	})
}

func TestExchangeBacklogAsSourceQueue(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startShovelSite(t)
		s.set(fromTopic(keys{"dest-queue": nil, "dest-exchange": "amq.direct", "dest-unroutable": "keep"}))
		s.await(link.Running, "")
		s.publish("amq.topic", "other", numbered(3)...)
		s.awaitHolding(link.Status{})
		own := slices.Collect(s.Broker().State().BindingsFrom("/", "amq.topic"))[0].Destination
		s.set(fromTopic(keys{"src-exchange-queue": own}))
		s.arrive("to", 3)
	})
}

func TestExchangeBacklogOutlivesAnotherQueue(t *testing.T) {
	bothWays(t, func(t *testing.T, s *shovelSite) {
		s.set(fromTopic(keys{"dest-queue": nil, "dest-exchange": "amq.direct", "dest-unroutable": "keep"}))
		s.await(link.Running, "")
		s.publish("amq.topic", "other", numbered(3)...)
		s.awaitHolding(link.Status{})
		own := slices.Collect(s.Broker().State().BindingsFrom("/", "amq.topic"))[0].Destination
		s.set(fromTopic(keys{"src-exchange-queue": "from"}))
		s.await(link.Running, "")
		if bound := slices.Collect(s.Broker().State().BindingsFrom("/", "amq.topic")); len(bound) != 1 || bound[0].Destination != "from" {
			t.Errorf("bindings %v, want only that of the new queue", bound)
		}
		s.arrive(own, 3)
	})
}

// TestLifetimeWaitsForParkedMessages loses the destination while the shovel ends.
func TestLifetimeWaitsForParkedMessages(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startShovelSite(t)
		s.declare("counts", limited(5))
		s.publish("", "counts", numbered(1)...)
		d, _, err := s.ch.Get("counts", false)
		s.must(err)
		far := testnet.NewProxy(t, s.Addrs()[0])
		s.set(keys{"src-uri": "amqp://" + s.Addrs()[0], "src-queue": "counts", "dest-uri": "amqp://" + far.Address(), "src-delete-after-duration": 60})
		s.await(link.Running, "")
		time.Sleep(59 * time.Second)
		far.Stall()
		s.must(d.Nack(false, true))
		time.Sleep(2 * time.Second)
		far.Cut()
		time.Sleep(10 * time.Second)
		if parked, p := s.queuesIn(link.ParkingVHost), s.Broker().State().Parameter("/", "shovel", "s"); len(parked) != 1 || p == nil {
			t.Fatalf("got the parkings %v and the shovel %v, want both", parked, p)
		}
	})
}
