package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/brokerd/brokerd/amqp/wirestream"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// storedOffsets has a reader of a stream store its offset, and ask for it on each new connection.
// The rule is that of a retained message.
const storedOffsets part = "stored-offsets"

func (w *world) offsetKeeper(p part) workload {
	t, v := &contract.Topic{Name: "the stored offset"}, w.newVisitor(p, "reader")
	return workload{
		define: func(d definitions) { d.queue(string(p), mainQueue, topicExchange, object{"x-queue-type": stream}) },
		start: func() {
			w.require("setup", v.connect(w.members()[0], func(c visit) error {
				err := c.Tx()
				for range backlogBatch {
					err = cmp.Or(err, c.Publish("", mainQueue, false, false, publishing(contract.Message{})))
				}
				return cmp.Or(err, c.TxCommit())
			}))
			w.senders.Go(func() {
				v.roam(w.publishing, func(n *testcluster.Node) error {
					defer pause(w.publishing, upTo(v.rng, 3*time.Second))
					return v.connectStream(n, func(c *streamclient.Conn) error { return v.advance(c, n.Name, t) })
				})
			})
		},
		finish: func() {},
		check:  func() { w.CheckRetained(t) },
	}
}

// connectStream calls f with a new connection, which it cuts afterwards.
func (v *visitor) connectStream(n *testcluster.Node, f func(*streamclient.Conn) error) error {
	s, err := v.dial(n.Stream())
	if err != nil {
		return err
	}
	defer s.cancel()
	c, err := openStream(s, v.vhost, streamclient.Options{})
	if err != nil {
		return err
	}
	defer c.Abort()
	return f(c)
}

// advance reads the offset and stores the next. A store has no answer, so a second read confirms it.
func (v *visitor) advance(c *streamclient.Conn, node string, t *contract.Topic) error {
	query := func() (string, error) {
		r, err := c.Call(wirestream.QueryOffset, v.name, mainQueue)
		if errors.Is(err, wirestream.NoOffset) {
			return "", nil
		} else if err != nil {
			return "", err
		}
		return fmt.Sprint(r.Uint64()), nil
	}
	from := v.Now()
	value, err := query()
	if err != nil {
		return err
	}
	t.Reads = append(t.Reads, &contract.Read{Span: contract.Span{From: from, To: v.Now()}, Node: node, Value: value})
	next := uint64(len(t.Changes) % backlogBatch)
	change := &contract.Change{Span: v.Begin(), Node: node, Value: fmt.Sprint(next)}
	t.Changes = append(t.Changes, change)
	if err := c.Send(wirestream.StoreOffset, v.name, mainQueue, next); err != nil {
		return err
	}
	value, err = query()
	change.To, change.Confirmed = v.Now(), value == change.Value
	return err
}
