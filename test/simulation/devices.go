package simulation

import (
	"cmp"
	"fmt"
	"time"

	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmqtt"
)

// connectMQTT calls f with a new clean session, whose connection it cuts afterwards.
func (v *visitor) connectMQTT(n *testcluster.Node, will mq.Message, f func(*testmqtt.Client) error) error {
	s, err := v.dial(n.MQTT())
	if err != nil {
		return err
	}
	defer s.cancel()
	c, err := testmqtt.Connect(s, mq.Connect{Version: mq.V5, CleanStart: true, ClientID: []byte(v.name), Will: will,
		User: []byte(v.vhost + ":" + user), Password: []byte(user)})
	if err != nil {
		return err
	}
	return f(c)
}

// retainedTopics sets and deletes retained messages, while new subscriptions read them.
func (w *world) retainedTopics(p part) workload {
	topics := []*contract.Topic{{Name: "state/a"}, {Name: "state/b"}}
	return workload{
		start: func() {
			for _, t := range topics {
				w.newVisitor(p, "writer of ", t.Name).repeatMQTT(func(v *visitor, c *testmqtt.Client, node string) error { return v.retain(c, node, t) })
			}
			w.newVisitor(p, "reader").repeatMQTT(func(v *visitor, c *testmqtt.Client, node string) error { return v.readRetained(c, node, topics) })
		},
		finish: func() {
			v := w.newVisitor(p, "last")
			for _, n := range w.members() {
				w.await("retained", func() error {
					return v.connectMQTT(n, mq.Message{}, func(c *testmqtt.Client) error { return v.readRetained(c, n.Name, topics) })
				})
			}
		},
		check: func() {
			for _, t := range topics {
				w.CheckRetained(t)
			}
		},
	}
}

// repeatMQTT starts to call f with one session after the other.
func (v *visitor) repeatMQTT(f func(v *visitor, c *testmqtt.Client, node string) error) {
	v.senders.Go(func() {
		v.roam(v.publishing, func(n *testcluster.Node) error {
			return v.connectMQTT(n, mq.Message{}, func(c *testmqtt.Client) error { return f(v, c, n.Name) })
		})
	})
}

func (v *visitor) retain(c *testmqtt.Client, node string, t *contract.Topic) error {
	for v.rng.IntN(4) > 0 && pause(v.publishing, v.idleTime()) {
		change := &contract.Change{Span: v.Begin(), Node: node}
		if v.rng.IntN(5) > 0 {
			change.Value = v.newID()
		}
		t.Changes = append(t.Changes, change)
		m := mq.Publish{ID: 1, Message: mq.Message{Topic: []byte(t.Name), Payload: []byte(change.Value), QoS: 1, Retain: true}}
		if err := c.Send(m.Append(nil, c.Version)); err != nil {
			return err
		}
		a, err := c.Await(mq.TypePuback)
		if err != nil {
			return err
		}
		change.To, change.Confirmed = v.Now(), !a.Reason.Failed()
	}
	return nil
}

// retainedTime is how long a subscriber waits for retained messages.
const retainedTime = 500 * time.Millisecond

func (v *visitor) readRetained(c *testmqtt.Client, node string, topics []*contract.Topic) error {
	span, values := v.Begin(), map[string]string{}
	request := mq.Subscribe{Type: mq.TypeSubscribe, ID: 1}
	request.Add("state/+", 0)
	err := c.Send(request.Append(nil, c.Version))
	for err == nil && span.To == contract.Never {
		var p mq.Packet
		var m mq.Publish
		var granted mq.Suback
		switch p, err = c.Next(); {
		case err != nil:
		case p.Type == mq.TypeSuback && granted.Parse(p, c.Version) == nil:
			time.Sleep(retainedTime)
			err = cmp.Or(testmqtt.Failure(mq.Reason(granted.Reasons[0]), granted.Properties), c.Send(mq.AppendEmpty(nil, mq.TypePingreq)))
		case p.Type == mq.TypePingresp:
			span.To = v.Now()
		case p.Type != mq.TypePublish || m.Parse(p, c.Version) != nil:
			err = fmt.Errorf("got %v %.60q", p.Type, p.Body)
		case m.Retain:
			values[string(m.Topic)] = string(m.Payload)
		}
	}
	for _, t := range topics {
		if err == nil {
			t.Reads = append(t.Reads, &contract.Read{Span: span, Node: node, Value: values[t.Name]})
		}
	}
	return err
}

// mortalDevices connect with a will, and leave with or without a word.
func (w *world) mortalDevices(p part) workload {
	heir := &contract.Queue{Name: string(p) + "/" + mainQueue, Traits: contract.Traits{Type: contract.Quorum}}
	var all []*contract.Will
	var arrivals []*contract.Delivery
	visit := func(v *visitor, n *testcluster.Node) error {
		will := &contract.Will{ID: v.newID(), Node: n.Name, Connect: w.Begin()}
		return v.connectMQTT(n, mq.Message{Topic: []byte("lane/v1/will"), Payload: []byte(will.ID), QoS: 1}, func(c *testmqtt.Client) error {
			v.live(c, will)
			w.Locked(func() { all = append(all, will) })
			return nil
		})
	}
	return workload{
		define: func(d definitions) { d.queue(string(p), mainQueue, topicExchange, object{"x-queue-type": quorum}) },
		start: func() {
			w.newVisitor(p, "heir").collect(mainQueue, &arrivals, nil)
			for i := range 3 {
				v := w.newVisitor(p, "device", i)
				w.senders.Go(func() {
					v.roam(w.publishing, func(n *testcluster.Node) error { return visit(v, n) })
				})
			}
		},
		finish: func() {
			w.retryWills(all, visit)
			w.await("will", w.storesNoWill)
			w.awaitUnless(func() bool { return w.WillsDue(heir, all, arrivals) })
		},
		check: func() { w.CheckWills(heir, all, arrivals) },
	}
}

// storesNoWill fails if the store has a will although all devices have left. It would publish that
// when the device's node next restarts.
func (w *world) storesNoWill() error {
	stats, err := w.members()[0].Node().Broker().MQTT().Store().Stats(string(wills))
	return cmp.Or(err, unless(stats.Wills == 0, "all devices have left, and the store still has %d wills", stats.Wills))
}

// live keeps a connection for a while, unless the broker ends it.
func (v *visitor) live(c *testmqtt.Client, will *contract.Will) {
	will.Connect.To = v.Now()
	closed := make(chan struct{})
	go func() {
		_, _ = c.Next() // the broker has nothing to say but its farewell
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(upTo(v.rng, 6*time.Second)):
		will.Revoked = v.rng.IntN(2) == 0
	}
	if will.Ended = v.Now(); will.Revoked {
		_ = c.Send(mq.Ack{Type: mq.TypeDisconnect}.Append(nil, c.Version)) // it fails only with its node
		<-closed
	}
}
