package protocols

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/Azure/go-amqp"
	old "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// amqp10Site is a node as one test uses it.
type amqp10Site struct {
	*testing.T
	*node.Node
	ctx  context.Context
	host *testcluster.Node
}

func startAMQP10(t *testing.T, edit ...func(*config.Config)) amqp10Site {
	return amqp10SiteAt(t, testcluster.StartOne(t, edit...))
}

func amqp10SiteAt(t *testing.T, n *testcluster.Node) amqp10Site {
	ctx, cancel := context.WithTimeout(context.Background(), 10*testwait.Patience) // for all the cases of a test
	t.Cleanup(cancel)
	return amqp10Site{t, n.Node(), ctx, n}
}

func (s amqp10Site) stop() { s.ok(s.host.Stop()) }

// restarted starts a stopped node.
func (s amqp10Site) restarted() amqp10Site {
	s.ok(s.host.Start())
	s.Node = s.host.Node()
	return s
}

// startAMQP10Cluster returns the nodes a, b and c.
func startAMQP10Cluster(t *testing.T) (all []amqp10Site) {
	c := testcluster.Start(t, 0, testcluster.Patient)
	for _, name := range []string{"a", "b", "c"} {
		all = append(all, amqp10SiteAt(t, must(c.Add(func(c *config.Config) { c.Node.Name = name }))))
	}
	c.AwaitLinks()
	return all
}

func (s amqp10Site) in(t *testing.T) amqp10Site { s.T = t; return s }

func (s amqp10Site) ok(err error) {
	s.Helper()
	testmust.Succeed(s.T, err)
}

func (s amqp10Site) equal(what string, got, want any) {
	s.Helper()
	if !reflect.DeepEqual(got, want) {
		s.Fatalf("%s: got %.300s, want %.300s", what, fmt.Sprintf("%#v", got), fmt.Sprintf("%#v", want))
	}
}

func (s amqp10Site) fails(err error, texts ...string) {
	s.Helper()
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(err), text) {
			s.Fatalf("got the error %v, want one with %q", err, text)
		}
	}
}

func (s amqp10Site) admin() *cluster.Access { return must(s.Broker().Act(s.ctx, nil, "/")) }

// declare makes a queue that this node leads, and returns its address.
func (s amqp10Site) declare(name, kind string, args ...wire.Field) string {
	must(s.admin().DeclareQueue(cluster.QueueSpec{Name: name, Durable: true, Here: true,
		Arguments: append(args, wire.Field{Name: "x-queue-type", Value: wire.String(kind)})}))
	return convert.QueueAddress(name)
}

func deadLettersTo(name string) []wire.Field {
	return []wire.Field{{Name: "x-dead-letter-exchange", Value: wire.String("")}, {Name: "x-dead-letter-routing-key", Value: wire.String(name)}}
}

func limitTo(n int64) []wire.Field {
	return []wire.Field{{Name: "x-max-length", Value: wire.Int64(n)}, {Name: "x-overflow", Value: wire.String("reject-publish")}}
}

func (s amqp10Site) holds(name string, ready, unacked int) {
	s.Helper()
	testwait.Until(s.T, fmt.Sprintf("%d ready and %d unsettled in %s", ready, unacked, name), func() bool {
		st, err := must(s.admin().QueueForRead(name)).Status()
		return err == nil && st.Ready == ready && st.Unacked == unacked
	})
}

func (s amqp10Site) session() *amqp.Session {
	c := must(amqp.Dial(s.ctx, "amqp://guest:guest@"+s.Addrs()[0], &amqp.ConnOptions{ContainerID: "container"}))
	s.Cleanup(func() { _ = c.Close() })
	return must(c.NewSession(s.ctx, nil))
}

func (s amqp10Site) channel() *old.Channel {
	c := must(old.Dial("amqp://" + s.Addrs()[0]))
	s.Cleanup(func() { _ = c.Close() })
	return must(c.Channel())
}

func (s amqp10Site) raw() *test10.Client {
	c := must(test10.Dial(s.Addrs()[0], "guest"))
	s.Cleanup(func() { _ = c.Close() })
	return c
}

func (s amqp10Site) sender(address string) *amqp.Sender {
	return must(s.session().NewSender(s.ctx, address, nil))
}

func (s amqp10Site) receiver(address string, o *amqp.ReceiverOptions) *amqp.Receiver {
	return must(s.session().NewReceiver(s.ctx, address, o))
}

func (s amqp10Site) send(to *amqp.Sender, bodies ...string) {
	s.Helper()
	for _, b := range bodies {
		s.ok(to.Send(s.ctx, &amqp.Message{Header: &amqp.MessageHeader{Durable: true}, Data: [][]byte{[]byte(b)},
			ApplicationProperties: map[string]any{"size": len(b)}}, nil))
	}
}

func (s amqp10Site) next(r *amqp.Receiver, body string) *amqp.Message {
	s.Helper()
	m, err := r.Receive(s.ctx, nil)
	s.ok(err)
	s.equal("body", string(m.GetData()), body)
	return m
}

func (s amqp10Site) accept(r *amqp.Receiver, bodies ...string) {
	s.Helper()
	for _, b := range bodies {
		s.ok(r.AcceptMessage(s.ctx, s.next(r, b)))
	}
}

// drain grants credit and returns the bodies that precede the end of the drain.
func (s amqp10Site) drain(c *test10.Client, handle, count, credit uint32) string {
	s.Helper()
	c.Flow(handle, count, credit, true)
	var bodies []string
	for {
		f, err := c.Next()
		s.ok(err)
		if flow := new(wire10.Flow); f.Code == wire10.CodeFlow {
			if s.ok(flow.Decode(f.Fields)); !flow.Drain && flow.Properties.Lookup("rabbitmq:active").Kind() == wire10.Bool {
				continue
			}
			s.equal("count and credit", []uint32{flow.DeliveryCount.N, flow.Credit.N}, []uint32{count + credit, 0})
			return strings.Join(bodies, " ")
		}
		var m wire10.Message
		s.ok(wire10.ParseMessage(f.Payload, &m))
		bodies = append(bodies, string(m.Data))
	}
}

func to(address string) wire10.Attach {
	return wire10.Attach{SendMode: wire10.SendMixed, Target: &wire10.Terminus{Address: address}}
}

// from returns a receiving link. Names of filters and their texts alternate in filters.
func from(address string, filters ...string) wire10.Attach {
	b, start := wire10.Begin(nil)
	for f := range slices.Chunk(filters, 2) {
		b = wire10.AppendString(wire10.AppendSymbol(append(wire10.AppendSymbol(b, f[0]), 0), f[0]), f[1])
	}
	return wire10.Attach{Receiver: true, Source: &wire10.Terminus{Address: address, Filter: wire10.Encoded(wire10.EndMap(b, start))}}
}

const offsetSpec, sqlFilter = "rabbitmq:stream-offset-spec", "amqp:sql-filter"

func data(body string) []byte { return wire10.AppendData(nil, []byte(body)) }
