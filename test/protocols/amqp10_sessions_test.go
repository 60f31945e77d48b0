package protocols

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/test10"
)

func TestSessions(t *testing.T) {
	t.Parallel()
	s := startAMQP10(t, func(c *config.Config) { c.AMQP.MaxMessageSize = 1 << 20 })
	for name, run := range map[string]func(amqp10Site){
		"spanning": spanningTransactions, "dropped": commitAfterDroppedMessage, "acquisition": transactionalAcquisition,
		"overtaken": detachAfterFailure, "jms": jmsDestinations, "closing": closeRequeuesOnce,
		"backlogs": boundedBacklogs, "responses": boundedResponses,
	} {
		t.Run(name, func(t *testing.T) { run(s.in(t)) })
	}
}

// beginWith begins another session, with a as its link of handle 0.
func beginWith(c *test10.Client, channel uint16, a wire10.Attach) {
	a.Name = "only"
	c.Out = a.Append(new(wire10.BeginSession).Append(c.Out, channel), channel)
	must(c.Await(wire10.CodeAttach))
}

// controller has a coordinator link on channel 1, while the client works on channel 0.
type controller struct {
	*test10.Client
	next uint32
}

func newController(c *test10.Client) *controller {
	beginWith(c, 1, wire10.Attach{Target: &wire10.Terminus{Coordinator: true}})
	must(c.Await(wire10.CodeFlow))
	return &controller{Client: c}
}

func (c *controller) ask(code uint64, fields []byte) wire10.State {
	b, start := wire10.Begin(wire10.AppendDescriptor(wire10.AppendDescriptor(nil, wire10.SectionValue), code))
	b = wire10.EndList(append(b, fields...), start)
	c.Out = append((&wire10.Transfer{DeliveryID: wire10.Some(c.next)}).Append(c.Out, 1, len(b)), b...)
	c.next++
	return must(c.Outcome()).State
}

func (c *controller) declare() []byte { return bytes.Clone(c.ask(wire10.CodeDeclare, nil).Transaction) }

func (c *controller) discharge(tx []byte, fail bool) error {
	if e := c.ask(wire10.CodeDischarge, wire10.AppendBool(wire10.AppendBinary(nil, tx), fail)).Error; e != nil {
		return e
	}
	return nil
}

func spanningTransactions(s amqp10Site) {
	s.send(s.sender("source"), "a", "b")
	c, n := newController(s.raw()), uint32(0)
	in, out := must(c.Attach(from("source"))), must(c.Attach(to("target")))
	move := func(body string) []byte {
		tx := c.declare()
		s.equal("delivery", s.drain(c.Client, in, n, 1), body)
		// A worker has the session when the work arrives, and what follows is in the same write.
		c.Out = (&wire10.Attach{Name: "slow", Handle: 10 + n, Target: &wire10.Terminus{Dynamic: true}}).Append(c.Out, 0)
		c.Send(wire10.Transfer{Handle: out, Settled: true, State: wire10.State{Transaction: tx}}, data(body))
		c.Settle(n, n, wire10.State{Code: wire10.CodeAccepted, Transaction: tx})
		n++
		return tx
	}
	oneMoved := func() {
		s.Helper()
		s.holds("source", 1, 0)
		s.holds("target", 1, 0)
	}
	s.ok(c.discharge(move("a"), false))
	oneMoved()
	s.ok(c.discharge(move("b"), true))
	oneMoved()

	move("b")
	c.Out = new(wire10.End).Append(c.Out, 1)
	must(c.Await(wire10.CodeEnd))
	oneMoved()

	c = newController(c.Client)
	tx := move("b")
	c.Out = new(wire10.End).Append(c.Out, 0)
	s.fails(c.discharge(tx, false), "amqp:transaction:rollback", "has ended")
	oneMoved()
}

func commitAfterDroppedMessage(s amqp10Site) {
	c := newController(s.raw())
	t := wire10.Transfer{Handle: must(c.Attach(to("deleted"))), Settled: true, State: wire10.State{Transaction: c.declare()}}
	must(s.admin().DeleteQueue("deleted", false, false))
	_, err := c.Await(wire10.CodeDetach)
	s.fails(err, "amqp:resource-deleted")
	c.Send(t, data("crosses the detach"))
	s.fails(c.discharge(t.State.Transaction, false), "amqp:transaction:rollback", "had failed")

	t = wire10.Transfer{Handle: must(c.Attach(to("cut"))), DeliveryID: wire10.Some(1), More: true, State: wire10.State{Transaction: c.declare()}}
	c.Out = (&wire10.Detach{Handle: t.Handle}).Append(t.Append(c.Out, 0, 0), 0)
	s.fails(c.discharge(t.State.Transaction, false), "amqp:transaction:rollback", "middle of a message")
}

func transactionalAcquisition(s amqp10Site) {
	c := newController(s.raw())
	b, start := wire10.Begin(nil)
	b = wire10.EndMap(wire10.AppendBinary(wire10.AppendSymbol(b, "txn-id"), c.declare()), start)
	f := wire10.Flow{Handle: wire10.Some(must(c.Attach(from("acquired")))), Echo: true, Properties: wire10.Encoded(b)}
	c.Out = f.Append(c.Out, 0)
	_, err := c.Next()
	s.fails(err, "amqp:not-implemented")
}

// detachAfterFailure checks that a sender that does not wait still learns of a refused message.
func detachAfterFailure(s amqp10Site) {
	c, a := s.raw(), to("hasty")
	c.Out = a.Append(c.Out, 0)
	c.Send(wire10.Transfer{Settled: true}, []byte("no message"))
	c.Out = (&wire10.Detach{Closed: true}).Append(c.Out, 0)
	_, err := c.Await(wire10.CodeDetach)
	s.fails(err, "amqp:decode-error")
}

func jmsDestinations(s amqp10Site) {
	c, topic := newController(s.raw()), to("news")
	topic.Target.Capabilities = wire10.Symbols("topic")
	named, anonymous := must(c.Attach(topic)), must(c.Attach(to("")))
	send := func(handle uint32, name string, kind int8, tx []byte) byte {
		m := amqp.Message{Data: [][]byte{[]byte(name)}, Annotations: amqp.Annotations{"x-opt-jms-dest": kind}, Properties: &amqp.MessageProperties{To: &name}}
		c.Send(wire10.Transfer{Handle: handle, State: wire10.State{Transaction: tx}}, must(m.MarshalBinary()))
		return must(c.Outcome()).State.Code
	}
	s.equal("without receivers", []byte{send(named, "news", 1, nil), send(named, "news", 1, c.declare()), send(anonymous, "news", 1, nil), send(anonymous, "jobs", 0, nil)},
		[]byte{wire10.CodeAccepted, wire10.CodeAccepted, wire10.CodeAccepted, wire10.CodeReleased})
	news, jobs := s.receiver("news", &amqp.ReceiverOptions{SourceCapabilities: []string{"topic"}}), s.receiver("jobs", nil)
	send(anonymous, "news", 1, nil)
	send(anonymous, "jobs", 0, nil)
	s.accept(news, "news")
	s.accept(jobs, "jobs")
}

// closeRequeuesOnce has settled links wait beside the session that holds a message.
func closeRequeuesOnce(s amqp10Site) {
	s.send(s.sender("held"), "a")
	c, a := s.raw(), from("held")
	s.drain(c, must(c.Attach(a)), 0, 1)
	a.SendMode = wire10.SendSettled
	for channel := uint16(1); channel < 8; channel++ {
		beginWith(c, channel, a)
		c.Out = (&wire10.Flow{IncomingWindow: 1, Handle: wire10.Some(0), Credit: wire10.Some(1)}).Append(c.Out, channel)
	}
	c.Out = (&wire10.End{Connection: true}).Append(c.Out, 0)
	must(c.Await(wire10.CodeClose))
	s.holds("held", 1, 0)
}

// boundedBacklogs has each session take one frame of a large message. Five fill the connection.
func boundedBacklogs(s amqp10Site) {
	c, out := s.raw(), s.sender("large")
	for channel := uint16(1); channel < 8; channel++ {
		beginWith(c, channel, from("large"))
		c.Out = (&wire10.Flow{IncomingWindow: 1, Handle: wire10.Some(0), Credit: wire10.Some(1), Echo: true}).Append(c.Out, channel)
		must(c.Await(wire10.CodeFlow))
		if s.send(out, strings.Repeat("a", 1<<20)); channel <= 5 {
			must(c.Await(wire10.CodeTransfer))
		}
	}
	s.holds("large", 2, 5)
	c.Out = new(wire10.End).Append(c.Out, 1)
	must(c.Await(wire10.CodeTransfer))
	c.Out = (&wire10.Flow{IncomingWindow: 100}).Append(c.Out, 2)
	for must(c.Await(wire10.CodeTransfer)).Channel == 2 { // until the last session has its turn
	}
	s.holds("large", 1, 6)
}

func boundedResponses(s amqp10Site) {
	session := s.session()
	request := &amqp.Message{Value: 1, Properties: &amqp.MessageProperties{MessageID: make([]byte, 200_000)}}
	ask := func(name string, credit int32) (err error) {
		out := must(session.NewSender(s.ctx, "/management", &amqp.SenderOptions{Name: name}))
		in := must(session.NewReceiver(s.ctx, "/management", &amqp.ReceiverOptions{Name: name, Credit: credit}))
		for i := 0; i < 25 && err == nil; i++ {
			if err = out.Send(s.ctx, request, nil); err == nil && credit > 0 {
				_, err = in.Receive(s.ctx, nil)
			}
		}
		return errors.Join(err, in.Close(s.ctx))
	}
	s.fails(ask("stalled", -1), "bytes of responses")
	s.ok(ask("reading", 100))
}
