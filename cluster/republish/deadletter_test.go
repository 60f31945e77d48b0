package republish

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/deadletter"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
)

// parsingQueue has everything at once.
type parsingQueue struct {
	queue.Handle
	t   *testing.T
	got []block.Record
}

func (q *parsingQueue) Publish(p *queue.Publication) {
	for rest := p.Block.Records; len(rest) > 0; {
		var r block.Record
		n, err := block.Parse(rest, p.Block.Tail, &r)
		must(q.t, err)
		q.got, rest = append(q.got, r), rest[n:]
	}
	p.Batch.Done()
}

// deadLetterRig has a direct exchange "dlx" that leads to the queue "dead" by the key "k".
type deadLetterRig struct {
	*Sender
	dead parsingQueue
	log  strings.Builder
	done int
}

func newDeadLetterRig(t *testing.T) *deadLetterRig {
	r := &deadLetterRig{dead: parsingQueue{t: t}}
	b := routing.NewBuilder()
	b.PutVHost(&meta.VHost{Name: "/"})
	must(t, b.PutExchange(&meta.Exchange{VHost: "/", Name: "dlx", Type: "direct"}))
	must(t, b.PutQueue(&meta.Queue{VHost: "/", Name: "dead", ID: 1}, &r.dead))
	must(t, b.PutBinding(meta.Binding{VHost: "/", Source: "dlx", Destination: "dead", RoutingKey: "k"}))
	r.Sender = NewSender(Options{
		Routes:   func() *routing.Snapshot { return b.Commit() },
		Stopping: func() bool { return false },
		Logger:   slog.New(slog.NewTextHandler(&r.log, nil)),
	})
	return r
}

// letters are messages that a queue gives up.
func (r *deadLetterRig) letters(reason deadletter.Reason, messages ...block.Record) *queue.DeadLetterBatch {
	l := &queue.DeadLetterBatch{Reason: reason, Done: func() { r.done++ }}
	for i := range messages {
		l.Records = append(l.Records, queue.DeadLetter{Record: block.AppendRecord(nil, &messages[i])})
	}
	return l
}

func expiring(key string) block.Record {
	return block.Record{Exchange: []byte("x"), RoutingKey: []byte(key), Deadline: 5, DeliveryCount: 2, Flags: block.Redelivered,
		Properties: (&wire.Properties{DeliveryMode: 2, Expiration: "5"}).Append(nil)}
}

func TestDeadLetter(t *testing.T) {
	r := newDeadLetterRig(t)
	var seen []string
	stop := r.Follow(func(l *Letter) {
		seen = append(seen, l.Queue+" "+l.Reason+" "+string(l.Exchange)+" "+string(l.RoutingKey))
	})
	exchange, key := "dlx", "k"
	r.DeadLetter(Source{VHost: "/", Queue: "q", Exchange: &exchange}, r.letters(deadletter.Expired, expiring("k"), expiring("other")))
	stop()
	r.DeadLetter(Source{VHost: "/", Queue: "q", Exchange: &exchange, RoutingKey: &key}, r.letters(deadletter.Rejected, expiring("other")))
	if len(r.dead.got) != 2 || r.done != 2 {
		t.Fatalf("%d dead letters, answered %d times, want 2 and 2", len(r.dead.got), r.done)
	}
	for i, m := range r.dead.got {
		p, err := wire.ParseProperties(m.Properties)
		must(t, err)
		_, died := p.Headers.Get("x-death")
		if string(m.Exchange) != "dlx" || string(m.RoutingKey) != "k" || m.Deadline != 0 || m.DeliveryCount != 2 || m.Flags != block.Persistent.Died() || !died {
			t.Errorf("dead letter %d is %+v with headers %v", i, m, p.Headers)
		}
	}
	if got := strings.Join(seen, ", "); got != "q expired x k, q expired x other" {
		t.Errorf("followers saw %s", got)
	}
	if c, _, _ := r.DeadLetterCounts(); c[deadletter.Expired] != 2 || c[deadletter.Rejected] != 1 || c[deadletter.MaxLen] != 0 {
		t.Errorf("counted %v", c)
	}
}

// Without an exchange, or with one that does not exist, messages are dropped.
func TestNoExchange(t *testing.T) {
	r := newDeadLetterRig(t)
	missing := "missing"
	for _, exchange := range []*string{nil, &missing} {
		r.DeadLetter(Source{VHost: "/", Queue: "q", Exchange: exchange}, r.letters(deadletter.Expired, expiring("k")))
	}
	if c, _, _ := r.DeadLetterCounts(); r.done != 2 || len(r.dead.got) != 0 || c[deadletter.Expired] != 0 {
		t.Errorf("answered %d times, %d dead letters, counted %v", r.done, len(r.dead.got), c)
	}
}

// A message that expires again in the queue that it expired in before is dropped, and the log says
// so.
func TestCycle(t *testing.T) {
	r := newDeadLetterRig(t)
	exchange := "dlx"
	from := Source{VHost: "/", Queue: "dead", Exchange: &exchange}
	r.DeadLetter(from, r.letters(deadletter.Expired, expiring("k")))
	if len(r.dead.got) != 0 || r.done != 1 || !strings.Contains(r.log.String(), "goes in a circle") {
		t.Errorf("%d dead letters, answered %d times, log: %s", len(r.dead.got), r.done, r.log.String())
	}
}
