//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/brokerd/brokerd/admin/socket"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestMoveBacklog moves a queue with a big backlog to another node while a publisher and a consumer
// use it. Everything comes once and in order, the memory of both nodes stays small, and the test
// reports for how long the clients had to wait.
func TestMoveBacklog(t *testing.T) {
	tests := []struct {
		name            string
		messages, bytes int
	}{
		{"small messages", size(50_000, 1_000_000), 100},
		{"large messages", size(64, 1024), mib},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			g := startGroup(t, 2)
			from, to := g.nodes[0], g.nodes[1]
			publishBacklog(t, from.broker, test.messages, test.bytes)
			for _, m := range g.nodes {
				t.Logf("%s before: %s", m.name, m.memory())
			}
			var most [2]atomic.Int64
			stop := sample(t, 20*time.Millisecond, func() {
				for i, m := range g.nodes {
					most[i].Store(max(most[i].Load(), m.memory().rss))
				}
			})
			u := startUse(t, from, test.messages, test.bytes)
			u.progress()
			offset := from.logSize()
			begin := time.Now()
			from.move("backlog", to.name)
			took := time.Since(begin)
			u.progress()
			stop()
			from.logged(offset, `"queue moved"`)
			line, _, _ := strings.Cut(from.log(offset)[strings.Index(from.log(offset), `"queue moved"`):], "\n")
			t.Logf("moved in %s: %s", took.Round(time.Millisecond), line)
			u.finish()
			t.Logf("longest time without a confirm %s, without a message %s", u.unconfirmed.Round(time.Millisecond), u.silent.Round(time.Millisecond))
			for i, m := range g.nodes {
				peak := most[i].Load()
				t.Logf("%s: at most %d MiB resident", m.name, peak/mib)
				if peak > 400*mib && !*race {
					t.Errorf("%s had %d MiB resident, want at most 400", m.name, peak/mib)
				}
			}
		})
	}
}

// TestMovedAutoDelete stops the node that led auto-delete queues before. Their consumers on a third
// node got the messages by way of that, and must not notice: the queues have not lost their last
// consumers.
func TestMovedAutoDelete(t *testing.T) {
	t.Parallel()
	g := startGroup(t, 3)
	from, to, client := g.nodes[0], g.nodes[1], g.nodes[2]
	declaring := openChannel(t, from.dial())
	conn := client.dial()
	ch := openChannel(t, conn)
	cancels := ch.NotifyCancel(make(chan string, 1))
	deliveries := map[string]<-chan amqp.Delivery{}
	for name, durable := range map[string]bool{"durable": true, "transient": false} {
		if _, err := declaring.QueueDeclare(name, durable, true, false, false, nil); err != nil {
			t.Fatal(err)
		}
		var err error
		if deliveries[name], err = ch.Consume(name, name, true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		admin, done := from.administrator()
		_, err = adminv1.NewQueueServiceClient(admin).MoveQueue(t.Context(), &adminv1.MoveQueueRequest{Vhost: "/", Name: name, Node: to.name})
		done()
		if err != nil {
			t.Fatalf("move %s: %v", name, err)
		}
	}
	from.stop()
	for name := range deliveries {
		if nacked := to.publishAll(name, 3); nacked > 0 {
			t.Errorf("%s: %d of 3 messages were refused", name, nacked)
		}
		for i := range 3 {
			select {
			case d := <-deliveries[name]:
				if string(d.Body) != fmt.Sprint(i) {
					t.Errorf("%s: message %q, want %d", name, d.Body, i)
				}
			case tag := <-cancels:
				t.Fatalf("consumer %s was cancelled", tag)
			case <-time.After(patience):
				t.Fatalf("%s: message %d does not come", name, i)
			}
		}
	}
}

// administrator returns a connection to the admin API of a node.
func (m *member) administrator() (conn *grpc.ClientConn, done func()) {
	m.t.Helper()
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return socket.Dial(ctx, socket.Path(m.dir)) }
	conn, err := grpc.NewClient("passthrough:///localhost", grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		m.t.Fatal(err)
	}
	return conn, func() { _ = conn.Close() } // it has answered
}

// move makes another node the leader of a queue, and looks how far that is meanwhile.
func (m *member) move(queue, to string) {
	m.t.Helper()
	conn, done := m.administrator()
	defer done()
	queues := adminv1.NewQueueServiceClient(conn)
	copied := uint64(0)
	stop := sample(m.t, time.Millisecond, func() {
		r, err := queues.GetQueue(m.t.Context(), &adminv1.GetQueueRequest{Vhost: "/", Name: queue})
		if err == nil && r.GetQueue().GetMovingTo() == to {
			copied = max(copied, r.GetQueue().GetMessagesCopied())
		}
	})
	_, err := queues.MoveQueue(m.t.Context(), &adminv1.MoveQueueRequest{Vhost: "/", Name: queue, Node: to})
	stop()
	if err != nil {
		m.t.Fatalf("move %s to %s: %v", queue, to, err)
	}
	if copied == 0 {
		m.t.Errorf("nothing was seen of the move of %s to %s while it went on", queue, to)
	}
}

// use is a publisher and a consumer that keep the length of a queue: the consumer takes as many
// messages as the publisher sends, until that has ended.
type use struct {
	t       *testing.T
	ended   chan struct{} // closed to end the publisher
	sent    chan struct{} // one for each message
	total   atomic.Int64  // of messages, set when the publisher has ended; 0 before
	taken   atomic.Int64
	clients sync.WaitGroup

	unconfirmed, silent time.Duration // longest times while the publisher was at work, to be read after finish
}

// startUse uses the queue of publishBacklog, which has so many messages of that length.
func startUse(t *testing.T, m *member, messages, length int) *use {
	t.Helper()
	u := &use{t: t, ended: make(chan struct{}), sent: make(chan struct{}, 1000)}
	window := min(100, 4*mib/length)
	publishing, consuming := m.dial(), m.dial()
	p := newConfirmer(t, publishing, window)
	ch := openChannel(t, consuming)
	if err := ch.Qos(window, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("backlog", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	u.clients.Go(func() { u.publish(p, messages, length) })
	u.clients.Go(func() { u.consume(deliveries, length) })
	return u
}

func (u *use) publish(p *confirmer, n, length int) {
	defer func() {
		u.total.Store(int64(n))
		close(u.sent)
	}()
	last := time.Now()
	p.acked = func(uint64) {
		u.unconfirmed = max(u.unconfirmed, time.Since(last))
		last = time.Now()
	}
	buffer := make([]byte, length)
	for {
		select {
		case <-u.ended:
			for p.answered < p.sent && p.answer(patience) {
			}
			if p.answered < p.sent || p.nacked > 0 {
				u.t.Errorf("%d of %d messages are not confirmed, %d nacked", p.sent-p.answered, p.sent, p.nacked)
			}
			return
		case u.sent <- struct{}{}:
			if p.sent-p.answered == p.window && !p.answer(patience) {
				u.t.Errorf("no confirm in %s, %d are missing", patience, p.window)
				return
			}
			p.publish("backlog", backlogBody(buffer, n))
			n++
		}
	}
}

func (u *use) consume(deliveries <-chan amqp.Delivery, length int) {
	want := make([]byte, length)
	last := time.Now()
	for {
		var d amqp.Delivery
		n := u.taken.Load()
		select {
		case d = <-deliveries:
		case <-time.After(patience):
			u.t.Errorf("message %d does not come", n)
			return
		}
		if !bytes.Equal(d.Body, backlogBody(want, int(n))) || d.Redelivered {
			u.t.Errorf("message %d has the body %.16x, redelivered %t", n, d.Body, d.Redelivered)
			return
		}
		if _, more := <-u.sent; more {
			u.silent = max(u.silent, time.Since(last))
		}
		last = time.Now()
		if err := d.Ack(false); err != nil {
			u.t.Error(err)
			return
		}
		if u.taken.Add(1) == u.total.Load() {
			return
		}
	}
}

// progress waits until some more messages were taken.
func (u *use) progress() {
	u.t.Helper()
	before := u.taken.Load()
	testwait.Until(u.t, "message", func() bool { return u.taken.Load() > before+10 })
}

// finish ends the publisher and waits until everything is taken.
func (u *use) finish() {
	u.t.Helper()
	close(u.ended)
	u.clients.Wait()
}
