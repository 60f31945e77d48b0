package pubsub

import (
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestTrieAgreesWithMatch(t *testing.T) {
	t.Parallel()
	random := testwait.Rand(t)
	names := testawkward.New(random).Names(2, testawkward.UTF8, testawkward.Without("/+#\x00"))
	path := func(words ...string) string {
		words = append(words, names...)
		levels := make([]string, 1+random.IntN(4))
		for i := range levels {
			levels[i] = words[random.IntN(len(words))]
		}
		return strings.Join(levels, "/")
	}
	var root *trie
	model := map[string]*audience{}
	for range testwait.Size(500, 2000) {
		if f := path("a", "a.a", "", "$s", "+", "*", "#"); model[f] != nil {
			root = root.with(convert.TopicRules{}, f, nil)
			delete(model, f)
		} else if wiremqtt.ValidFilter(f) {
			model[f] = new(audience)
			root = root.with(convert.TopicRules{}, f, model[f])
		}
		topic, found := convert.Topics{Published: []byte(path("a", "a.a", "", "$s", "*"))}, map[*audience]int{}
		if len(topic.Published) == 0 || random.IntN(2) == 0 {
			topic = convert.TopicRules{ByKey: false}.TopicsOf(nil, topic.Published, nil, nil)
		}
		root.match(&topic, func(a *audience) bool { found[a]++; return true })
		for f, a := range model {
			if found[a] > 1 && topic.Key == nil || (found[a] > 0) != topic.Match(f, new(convert.TopicRules).KeyFilter(f)) {
				t.Fatalf("%q matches %q %d times", f, topic, found[a])
			}
		}
	}
	for f := range model {
		root = root.with(convert.TopicRules{}, f, nil)
	}
	if root != nil {
		t.Error("the trie is not empty without filters")
	}
}

func TestRoutingDoesNotAllocate(t *testing.T) {
	routes := &tap{branches: []branch{{filters: (*trie)(nil).with(convert.TopicRules{}, "a/+/c", elsewhere)}}}
	buf, m := make([]exchange.Destination, 0, 1), &exchange.Message{Key: []byte("a.b.c")}
	if n := testing.AllocsPerRun(100, func() { buf = routes.Match(buf[:0], m) }); n != 0 || len(buf) != 1 {
		t.Errorf("%v allocations and %d targets, want 0 and 1", n, len(buf))
	}
}

func TestPublishAfterSubscribeArrivesOnceInOrder(t *testing.T) {
	withRig(t, func(r *rig) {
		all := r.c.subscribe(true, "#", "t/+")
		for i := range 50 {
			topic := "t/v1." + strconv.Itoa(i)
			c := r.b.subscribe(true, topic, topic+"/#")
			for _, from := range []*node{r.a, r.b} {
				from.publishAll(record(topic, 1, "1"), record("other", 1, "2"), record(topic, 0, "3"))
				if s := from.publish(topic, 1, "4"+large); !s.done() || s.targets != 2 {
					r.Fatalf("%d targets, confirmed: %v", s.targets, s.done())
				}
				c.expect("1", "3", "4")
				all.expect("1", "2", "3", "4")
			}
			c.Close()
		}
		all.Close()
		if pass(0); r.a.tap != nil || r.b.tap != nil || r.b.Stats() != (Stats{}) {
			r.Errorf("left without subscribers: %v, %v, %+v", r.a.tap, r.b.tap, r.b.Stats())
		}
	})
}

var large = strings.Repeat(" ", 128<<10)

func TestMessageCrossesALinkOnce(t *testing.T) {
	withRig(t, func(r *rig) {
		clients := []*client{r.b.subscribe(false, "t"), r.b.subscribe(true, "t"), r.b.subscribe(true, "+")}
		r.c.subscribe(true, "other")
		r.a.publish("t", 1, "m"+large)
		for _, c := range clients {
			c.expect("m")
		}
		total := 0
		for _, w := range r.wires {
			total += int(w.written.Load())
		}
		if total/len(large) != 1 {
			r.Errorf("%d bytes crossed the links for a body of %d", total, len(large))
		}
	})
}

func TestShortCutLosesNothing(t *testing.T) {
	withRig(t, func(r *rig) {
		c := r.b.subscribe(true, "t")
		r.a.publish("t", 1, "before")
		c.expect("before")
		r.isolate("b")
		lost := r.a.publish("t", 1, "in-flight")
		unknown := r.b.subscribe(true, "new") // returns when the link is given up
		if r.a.publish("t", 1, "during").done() || lost.done() {
			r.Fatal("confirmed before the subscriber's node had the message")
		}
		r.isolate("")
		pass(time.Second)
		c.expect("in-flight", "during")
		if _, err := unknown.take(); !errors.Is(err, ErrMissed) || !lost.done() {
			r.Errorf("a subscription from the cut ended with %v; confirmed: %v", err, lost.done())
		}
	})
}

func TestLongCutEndsReliableSubscribers(t *testing.T) {
	withRig(t, func(r *rig) {
		reliable, casual := r.b.subscribe(true, "t"), r.b.subscribe(false, "t")
		r.isolate("b")
		s := r.a.publish("t", 1, "lost")
		if pass(2 * outletGrace); !s.done() || r.a.publish("t", 1, "unroutable").targets != 0 {
			r.Fatal("publishers still wait for the lost node")
		}
		r.isolate("")
		pass(time.Second)
		r.a.publish("t", 1, "after")
		casual.expect("after")
		if got, err := reliable.take(); got != nil || !errors.Is(err, ErrMissed) {
			r.Errorf("got %q and the end %v", got, err)
		}
	})
}

func TestAwaitedNodeMissesNothingThatFits(t *testing.T) {
	withRig(t, func(r *rig) {
		for _, n := range r.nodes {
			n.opts.Awaits, n.dispatcher.ceiling = n.opts.Silent, 6*keptOverhead
		}
		c := r.b.subscribe(true, "t")
		cut := func(bodies ...string) {
			r.isolate("b")
			for _, body := range bodies {
				s := r.a.publish("t", 1, body)
				if pass(2 * outletGrace); !s.done() {
					r.Fatal("the publisher still waits for the silent node")
				}
			}
			r.isolate("")
			pass(2 * time.Second)
		}
		cut("a", "b")
		c.expect("a", "b")
		cut("c", "d", "e", "f")
		if got, err := c.take(); got != nil || !errors.Is(err, ErrMissed) {
			r.Errorf("got %q and the end %v", got, err)
		}
	})
}

func TestRestartedNodeKnowsTheFilters(t *testing.T) {
	withRig(t, func(r *rig) {
		early := r.b.subscribe(true, "t")
		r.a.Close(r.Context())
		pass(time.Minute)
		late := r.c.subscribe(true, "t")
		r.start("a").publish("t", 1, "first")
		early.expect("first")
		late.expect("first")
	})
}

func TestSlowSubscriberHoldsUpReliablePublishers(t *testing.T) {
	withRig(t, func(r *rig) {
		c := r.b.subscribe(true, "t")
		c.allow(0)
		var last *sent
		for range 10 {
			last = r.a.publish("t", 1, "m"+large)
		}
		for i := range 10 {
			if pass(patience * 2 / 3); last.done() {
				r.Fatalf("confirmed after %d of 10 deliveries", i)
			}
			c.allow(1)
			c.expect("m")
		}
		if !last.done() {
			r.Error("not confirmed after its delivery")
		}
	})
}

func TestStalledSubscriberIsEnded(t *testing.T) {
	withRig(t, func(r *rig) {
		c, other := r.a.subscribe(true, "t"), r.a.subscribe(true, "t")
		c.allow(0)
		begin := time.Now()
		for range maxBacklog/len(large) + 1 {
			for s := r.a.publish("t", 1, "m"+large); !s.done(); pass(patience) {
				if time.Since(begin) >= patience {
					r.Fatal("the publisher waits again")
				}
			}
			other.expect("m")
		}
		if _, err := c.take(); err != ErrTooSlow || r.a.Stats() != (Stats{Ended: 1}) {
			r.Errorf("ended with %v, stats %+v", err, r.a.Stats())
		}
	})
}

func TestDroppedMessagesAreCounted(t *testing.T) {
	withRig(t, func(r *rig) {
		c := r.a.subscribe(false, "t")
		c.allow(0)
		fit := maxBacklog / len(large)
		for range fit + 7 {
			if !r.a.publish("t", 1, "m"+large).done() {
				r.Fatal("the publisher waits for a subscriber with QoS 0")
			}
		}
		c.allow(-1)
		if got, err := c.take(); len(got) != fit || err != nil || r.a.Stats() != (Stats{Dropped: 7}) {
			r.Errorf("got %d of %d, the end %v, stats %+v", len(got), fit, err, r.a.Stats())
		}
	})
}

// holders counts the connections that have one client id.
type holders struct{ atomic.Int32 }

// connect claims the id, and releases it some time after an eviction. It returns the number of
// holders at the grant, or 0 for none.
func (h *holders) connect(n *node) int32 {
	granted := make(chan *Claim, 1)
	c, err := n.Claim("/", "id", true, func(bool) {
		c := <-granted
		time.Sleep(time.Millisecond) // in the bubble: until all that can happen meanwhile has
		h.Add(-1)
		c.Release()
	}, nil)
	if err != nil {
		return 0
	}
	defer func() { granted <- c }()
	return h.Add(1)
}

func TestSimultaneousClaimsLeaveOneHolder(t *testing.T) {
	withRig(t, func(r *rig) {
		var h holders
		for range 100 {
			var all sync.WaitGroup
			for _, n := range []*node{r.a, r.b, r.c, r.a} {
				all.Go(func() {
					if got := h.connect(n); got > 1 {
						r.Errorf("%d holders at once", got)
					}
				})
			}
			all.Wait()
			if pass(10 * time.Millisecond); h.Load() != 1 {
				r.Fatalf("%d holders are left", h.Load())
			}
		}
	})
}

func TestLaterClaimWinsDespiteClocks(t *testing.T) {
	withRig(t, func(r *rig) {
		var h holders
		r.c.clock = uint64(time.Now().Add(time.Hour).UnixNano())
		for _, n := range []*node{r.c, r.a, r.b, r.a} {
			if got := h.connect(n); got != 1 {
				r.Fatalf("%d holders on %s", got, n.opts.Node)
			}
		}
	})
}

func TestClaimAcrossFailures(t *testing.T) {
	withRig(t, func(r *rig) {
		var h holders
		h.connect(r.b)
		r.isolate("b")
		if got := h.connect(r.a); got != 2 {
			r.Fatalf("%d holders in the partition, want one on each side", got)
		}
		pass(time.Minute)
		r.isolate("")
		if pass(2 * time.Second); h.Load() != 1 || len(r.b.claims) != 0 {
			r.Fatalf("%d holders after the partition, %d on the earlier node", h.Load(), len(r.b.claims))
		}
		r.a.stop()
		pass(0)
		if begin := time.Now(); h.connect(r.b) == 0 || time.Since(begin) > time.Second {
			r.Errorf("the id of a dead node's client was not granted at once, but after %v", time.Since(begin))
		}
	})
}

// BenchmarkSubscribe adds and removes a subscription beside many others.
func BenchmarkSubscribe(b *testing.B) {
	for _, others := range []int{10_000, 100_000} {
		b.Run(strconv.Itoa(others), func(b *testing.B) {
			h := New(Options{NodeName: strings.ToUpper, Logger: slog.Default(), SetTap: func(Exchange, routing.Tap) {}})
			s := h.NewSubscriber(topics, nil)
			for i := range others {
				_ = s.Subscribe([]Filter{{Topic: fmt.Sprintf("devices/%d/#", i)}}, nil)
			}
			for b.Loop() {
				_ = s.Subscribe([]Filter{{Topic: "devices/new/#"}}, nil)
				s.Unsubscribe("devices/new/#")
			}
		})
	}
}

func TestStoppingNodeSendsWhatItHolds(t *testing.T) {
	withRig(t, func(r *rig) {
		c := r.b.subscribe(true, "t")
		r.isolate("b")
		pass(3 * heartbeat) // the link is given up
		r.a.publish("t", 1, "last")
		r.isolate("")
		r.a.Close(r.Context())
		c.expect("last")
	})
}
