package mqttstore

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
)

// distant is a node's way to a store.
type distant struct {
	queue.Handle
	leader func() *Engine
	clock  time.Duration // how far the node's clock is ahead
	open   chan struct{} // requests are in the network until it is closed
	older  bool          // some node does not know queue.QueryChange

	requests, asGob atomic.Int32
}

func (d *distant) Find(string) queue.Handle                  { return d }
func (d *distant) Retains(string) bool                       { return true }
func (d *distant) Prepare(string, Use) (queue.Handle, error) { return d, nil }
func (d *distant) KnowChanges() bool                         { return !d.older }
func (d *distant) Spawn(task func()) bool                    { go task(); return true }

func (d *distant) Query(_ *queue.Consumer, q queue.Query) (queue.Answer, error) {
	d.requests.Add(1)
	if q.Kind == queue.QueryService {
		d.asGob.Add(1)
	}
	m, _ := q.Request.(*enginev1.ChangeRequest)
	for _, c := range m.GetChanges() {
		if r := c.GetRetain(); r.GetReceived() != 0 {
			r.Received += int64(d.clock)
		}
	}
	<-d.open
	return queue.Answer{Response: d.leader().Serve(q.Request)}, nil
}

func TestLateMessageYieldsToOthers(t *testing.T) {
	t.Parallel()
	for _, clock := range []time.Duration{0, -time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			l, x := new(recorder), record("x")
			e := lead(t, l, nil)
			way := &distant{leader: func() *Engine { return e }, clock: clock, open: make(chan struct{})}
			node := NewClient(way, nil)
			send := func(topic string, record []byte) {
				node.Retain("/", topic, record, Author{1, 1}, func(err error) {
					if err != nil {
						t.Errorf("%s: %v", topic, err)
					}
				})
				synctest.Wait()
			}
			change := func(topic string, by Author, record []byte) {
				e.do(op{Kind: opRetain, Topic: topic, Record: record, By: by})
			}
			other, operator := Author{2, 1}, Author{}
			change("deleted by an operator", other, x)
			change("deleted before", operator, nil)
			time.Sleep(time.Second) // in the bubble's time

			send("deleted by another", x) // is in the network, and the others wait on the node
			send("deleted by an operator", x)
			send("deleted before", x)
			send("set by another", nil)
			send("sent again", x)
			time.Sleep(time.Second)
			change("deleted by another", other, nil)
			change("deleted by an operator", operator, nil)
			change("set by another", other, x)
			change("sent again", other, nil)
			time.Sleep(time.Second)
			send("sent again", x)
			e.Stop()
			e = lead(t, l, nil)
			close(way.open)
			synctest.Wait()
			want(t, "after the partition", e.topics("#"), []string{"deleted before", "sent again", "set by another"})

			send("deleted by another", x)
			want(t, "a message that is not late", len(e.topics("deleted by another")), 1)
		})
	}
}
