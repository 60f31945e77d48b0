package frontend

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"weak"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// answers is a Confirmer that describes its calls.
type answers chan string

func (a answers) Confirm(first, last uint64, refused []uint64, _ bool) {
	for seq := first; seq <= last; seq++ {
		a <- fmt.Sprint("confirm ", seq, !slices.Contains(refused, seq))
	}
}

func (a answers) Return(seq uint64, r block.Record) { a <- fmt.Sprintf("return %d %s", seq, r.Body) }

func (a answers) expect(t *testing.T, want ...string) {
	t.Helper()
	for _, w := range want {
		var got string
		testwait.Returned(t, w, func() { got = <-a })
		if got != w {
			t.Fatalf("got %q, want %q", got, w)
		}
	}
}

// openLocal returns a connection and the name of an exclusive queue of it.
func openLocal(t *testing.T, to Confirmer, arguments ...wire.Field) (l *Local, queue string) {
	user, err := node.Authenticate("guest", "guest", true)
	check(err)
	l, err = startServer(t, Options{}).Local(user, "/", t.Name(), to)
	check(err)
	t.Cleanup(l.Close)
	check(l.Do(func(c *Conn) error {
		info, err := c.DeclareQueue(cluster.QueueSpec{Exclusive: true, Arguments: arguments})
		queue = info.Name
		return err
	}))
	return l, queue
}

func message(key, body string) Message {
	return Message{RoutingKey: key, Mandatory: true, Properties: []byte{0, 0}, Body: []byte(body)}
}

func wantCode(t *testing.T, err error, code wire.ReplyCode) {
	t.Helper()
	if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != code {
		t.Errorf("got %v, want %v", err, code)
	}
}

// A message that fails a check takes no sequence number, and the connection stays usable.
func TestLocalAnswers(t *testing.T) {
	a := make(answers, 10)
	l, q := openLocal(t, a, wire.Field{Name: "x-max-length", Value: wire.Int32(1)},
		wire.Field{Name: "x-overflow", Value: wire.String("reject-publish")})
	longest := strings.Repeat("k", 255)
	n, err := l.Publish(message(q, "fits"), message(longest, "back"), message(longest+"k", ""), message(q, "skipped"))
	if wantCode(t, err, wire.PreconditionFailed); n != 2 {
		t.Errorf("%d messages accepted, want 2", n)
	}
	got := []string{<-a, <-a} // the queue's answer races with the return
	if slices.Sort(got); !slices.Equal(got, []string{"confirm 1 true", "return 2 back"}) {
		t.Errorf("got %q", got)
	}
	_, err = l.Publish(Message{Exchange: longest + "x"})
	wantCode(t, err, wire.PreconditionFailed)
	_, err = l.Publish(message(q, "overflows"))
	check(err)
	a.expect(t, "confirm 2 true", "confirm 3 false")
	wantCode(t, l.Settle(7, false, queue.Ack), wire.PreconditionFailed)
}

func TestLocalEndsWithItsQueue(t *testing.T) {
	l, q := openLocal(t, nil)
	check(l.Consume(q, 0, Subscription{}))
	check(l.Do(func(c *Conn) error {
		_, err := c.Cluster.DeleteQueue(q, false, false)
		return err
	}))
	testwait.Closed(t, "the connection", l.Closed())
	_, err := l.Receive(t.Context())
	wantCode(t, err, wire.NotFound)
	_, err = l.Publish(message(q, ""))
	wantCode(t, err, wire.NotFound)
}

// The publishers of a channel number their messages separately and are counted together.
func TestSeveralPublishers(t *testing.T) {
	r := newRig(t, &testfront.Sink{})
	r.Queue("q", &testfront.TakingQueue{})
	ch, a := r.open(1), make(answers, 2)
	for range 2 {
		p := ch.NewPublisher(a)
		p.SelectConfirm()
		check(p.publish(new(message("q", ""))))
	}
	ch.Flush(false)
	a.expect(t, "confirm 1 true", "confirm 1 true")
	ch.publishers[1].Close()
	if got := r.c.counts(); got != (msgstat.Counts{msgstat.Published: 2, msgstat.Confirmed: 2}) || len(ch.publishers) != 2 {
		t.Errorf("%+v with %d publishers", got, len(ch.publishers))
	}
}

// A message that is refused and sent again must not take the route of the message before it.
func TestRouteAfterRefusal(t *testing.T) {
	r := newRig(t, &testfront.Sink{})
	r.Exchange("x", "headers")
	to := func(name string) wire.Field { return wire.Field{Name: "to", Value: wire.String(name)} }
	queues := map[string]*testfront.TakingQueue{"a": {}, "b": {}}
	for name, q := range queues {
		r.Queue(name, q)
		r.Bind("x", name, "", to(name))
	}
	p := r.open(1).pub
	publish := func(name string) error {
		defer p.Push(false)
		properties := wire.Properties{Headers: wire.Table{to(name)}}
		return p.publish(&Message{Exchange: "x", Properties: properties.Append(nil)})
	}
	r.Must(publish("a"))
	r.Denied["x"] = true
	wantCode(t, publish("b"), wire.AccessRefused)
	r.Denied["x"] = false
	r.Must(publish("b"))
	for name, q := range queues {
		if q.Messages != 1 {
			t.Errorf("queue %s got %d messages, want 1", name, q.Messages)
		}
	}
}

// endOnReturn is a Confirmer that ends its connection in the middle of a Publish.
type endOnReturn struct {
	answers
	c *Conn
}

func (e *endOnReturn) Return(uint64, block.Record) { e.c.End(errAborted) }

// Publish counts every message that may be confirmed, even if the connection ends meanwhile.
func TestLocalEndsWhilePublishing(t *testing.T) {
	e := &endOnReturn{answers: make(answers, 2)}
	l, q := openLocal(t, e)
	e.c = l.c
	n, err := l.Publish(message("nowhere", ""), message(q, "skipped"))
	e.expect(t, "confirm 1 true")
	if n != 1 || !errors.Is(err, errAborted) {
		t.Errorf("got %d, %v; want 1, %v", n, err, errAborted)
	}
}

// Only a delivery's own bytes count against OutboxBytes, so it must not keep its whole block alive.
func TestLocalKeepsNoBlock(t *testing.T) {
	l, _ := openLocal(t, nil)
	records := block.AppendRecord(make([]byte, 0, block.TargetLen), &block.Record{Body: []byte("body")})
	memory := weak.Make(&records[0])
	l.c.Out.Lock()
	l.ch.owner.Send(nil, 1, &queue.Piece{Records: records, Count: 1, Bytes: len(records)})
	l.c.Out.UnlockForFlush()
	if runtime.GC(); memory.Value() != nil {
		t.Error("the block is still referenced")
	}
	if d, err := l.Receive(t.Context()); err != nil || string(d.Body) != "body" {
		t.Errorf("got %q, %v", d.Body, err)
	}
}
