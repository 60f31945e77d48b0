package node_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/teststomp"
)

// jobQueue is a cluster in fake time whose first node leads the queue "jobs". Consumers use the last.
type jobQueue struct {
	*testcluster.Cluster
	t   *testing.T
	ctx context.Context
	via *testcluster.Node
}

func withJobs(t *testing.T, nodes, messages int, args amqp.Table, test func(jobQueue)) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		c := testcluster.Start(t, nodes)
		j := jobQueue{c, t, ctx, c.Nodes[nodes-1]}
		ch := j.channel(c.Nodes[0])
		_, err := ch.QueueDeclare("jobs", true, false, false, false, args)
		j.ok(err)
		for range messages {
			j.ok(ch.Publish("", "jobs", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent}))
		}
		time.Sleep(time.Second)
		test(j)
	})
}

func (j jobQueue) ok(err error) {
	j.t.Helper()
	testmust.Succeed(j.t, err)
}

func (j jobQueue) channel(n *testcluster.Node) *amqp.Channel {
	conn, err := j.DialAMQP(n.URL())
	j.ok(err)
	ch, err := conn.Channel()
	j.ok(err)
	return ch
}

func (j jobQueue) socket(address string) net.Conn {
	nc, err := j.Dial(j.ctx, address)
	j.ok(err)
	j.t.Cleanup(func() { _ = nc.Close() })
	return nc
}

// receive takes one message over AMQP 1.0.
func (j jobQueue) receive() (*amqp10.Session, *amqp10.Receiver, *amqp10.Message) {
	conn, err := amqp10.NewConn(j.ctx, j.socket(j.via.AMQP()), &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	j.ok(err)
	s, err := conn.NewSession(j.ctx, nil)
	j.ok(err)
	r, err := s.NewReceiver(j.ctx, "/queues/jobs", &amqp10.ReceiverOptions{Credit: -1})
	j.ok(err)
	j.ok(r.IssueCredit(1))
	m, err := r.Receive(j.ctx, nil)
	j.ok(err)
	return s, r, m
}

func TestFailoverFlagsFewRedeliveries(t *testing.T) {
	const messages, held = 500, 10
	withJobs(t, 3, messages, amqp.Table{"x-queue-type": "quorum"}, func(j jobQueue) {
		ch := j.channel(j.Nodes[0])
		j.ok(ch.Qos(held, 0, false))
		_, err := ch.Consume("jobs", "", false, false, false, false, nil)
		j.ok(err)
		time.Sleep(time.Second)
		j.Nodes[0].Kill()
		time.Sleep(10 * time.Second)
		deliveries, err := j.channel(j.via).ConsumeWithContext(j.ctx, "jobs", "", true, false, false, false, nil)
		j.ok(err)
		for i := range messages {
			d, ok := <-deliveries
			if count := d.Headers["x-delivery-count"]; !ok || i < held && !d.Redelivered || i >= held+64 && d.Redelivered || count != nil {
				j.t.Fatalf("message %d: delivered %v, redelivered %v, count %v", i, ok, d.Redelivered, count)
			}
		}
	})
}

// RabbitMQ flags every message of a classic queue after a crash.
func TestCrashFlagsOnlyTheHeadOfAClassicQueue(t *testing.T) {
	const messages, flagged = 4200, 4096
	withJobs(t, 1, messages, nil, func(j jobQueue) {
		j.receive()
		j.via.Kill()
		j.ok(j.StartAll())
		deliveries, err := j.channel(j.via).ConsumeWithContext(j.ctx, "jobs", "", true, false, false, false, nil)
		j.ok(err)
		for i := range messages {
			if d, ok := <-deliveries; !ok || i == 0 && !d.Redelivered || i >= flagged && d.Redelivered {
				j.t.Fatalf("message %d: delivered %v, redelivered %v", i, ok, d.Redelivered)
			}
		}
	})
}

func TestAnnotationsSurviveACrash(t *testing.T) {
	for kind, nodes := range map[string]int{"classic": 1, "quorum": 3} {
		t.Run(kind, func(t *testing.T) {
			withJobs(t, nodes, 1, amqp.Table{"x-queue-type": kind}, func(j jobQueue) {
				for i, why := range []string{"a long reason", "short"} {
					_, r, m := j.receive()
					j.ok(r.ModifyMessage(j.ctx, m, &amqp10.ModifyMessageOptions{DeliveryFailed: i == 0, Annotations: amqp10.Annotations{"x-why": why}}))
				}
				time.Sleep(time.Second)
				if j.Nodes[0].Kill(); nodes == 1 {
					j.ok(j.StartAll())
				}
				time.Sleep(10 * time.Second)
				if _, _, m := j.receive(); m.Annotations["x-why"] != "short" || m.Header.DeliveryCount != 1 {
					j.t.Errorf("annotations %v, delivery count %d", m.Annotations, m.Header.DeliveryCount)
				}
			})
		})
	}
}

// Each way takes the message, and returns a function that extends its lease.
var extensions = map[string]func(jobQueue) func(){
	"STOMP": func(j jobQueue) func() {
		c := teststomp.New(j.socket(j.via.STOMP()))
		j.ok(c.Login("guest"))
		j.ok(c.Send(teststomp.Frame("SUBSCRIBE|id:1|destination:/amq/queue/jobs|ack:client|prefetch-count:1", "")))
		f, err := c.Expect("MESSAGE")
		j.ok(err)
		id := string(f.Get("message-id"))
		send := func(id, body, answer string) {
			j.ok(c.Send(teststomp.Frame("SEND|destination:/exchange/amq.lease|receipt:r|id:"+id, body)))
			_, err := c.Expect(answer)
			j.ok(err)
		}
		send("T_1@@another-session@@1", "", "ERROR")
		send(id, "body", "ERROR")
		j.via.UseMemory(1 << 50)
		return func() { send(id, "", "RECEIPT") }
	},
	"AMQP 1.0 state": func(j jobQueue) func() {
		c := &test10.Client{Conn: j.socket(j.via.AMQP()), Out: test10.Handshake("guest"), Window: math.MaxInt32}
		h, err := c.Attach(wire10.Attach{Receiver: true, Source: &wire10.Terminus{Address: "/queues/jobs"}})
		j.ok(err)
		c.Flow(h, 0, 1, false)
		id, _, err := c.Receive()
		j.ok(err)
		j.via.UseMemory(1 << 50)
		return func() {
			c.Out = (&wire10.Disposition{Receiver: true, First: id, Last: id + 1<<30, State: wire10.State{Code: wire10.CodeReceived}}).Append(c.Out, 0)
			j.ok(c.Flush())
		}
	},
	"AMQP 1.0 message": func(j jobQueue) func() {
		s, _, m := j.receive()
		sender, err := s.NewSender(j.ctx, "", nil)
		j.ok(err)
		to := fmt.Sprint("/exchanges/amq.lease/", binary.BigEndian.Uint32(m.DeliveryTag))
		return func() {
			j.ok(sender.Send(j.ctx, &amqp10.Message{Properties: &amqp10.MessageProperties{To: &to}, Data: [][]byte{{}}}, nil))
		}
	},
}

func TestLeaseExtensionInOtherProtocols(t *testing.T) {
	for name, take := range extensions {
		t.Run(name, func(t *testing.T) {
			withJobs(t, 1, 1, amqp.Table{"x-ack-lease": 3000}, func(j jobQueue) {
				ch, extend := j.channel(j.via), take(j)
				for round, want := range []int{0, 0, 0, 0, 1, 1} {
					time.Sleep(2 * time.Second)
					q, err := ch.QueueDeclarePassive("jobs", true, false, false, false, nil)
					if j.ok(err); q.Messages != want {
						j.t.Fatalf("round %d: %d messages are ready, want %d", round, q.Messages, want)
					}
					if round != 3 {
						extend()
					}
				}
			})
		})
	}
}
