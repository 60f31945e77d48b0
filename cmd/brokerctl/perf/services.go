package perf

import (
	"bytes"
	crand "crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
)

// With Options.Services a broker gains nothing from repetition or batching. Each message has its own
// id, trace header and routing key, an incompressible body, and a write of its own, as has each
// acknowledgement. Every producer reaches all queues, in its own order and at irregular times. Each
// queue is declared on the node of its first consumer.

// varying marks the places in a template that get new hexadecimal digits for each message.
const varying = "<-- varying  -->"

// serviceTargets returns a target for each group of Copies queues.
func serviceTargets(o *Options) []target {
	copies := max(o.Copies, 1)
	targets := make([]target, o.Queues/copies)
	for i := range o.Queues {
		t := &targets[i/copies]
		t.routingKey, t.bindingKey = fmt.Sprintf("s%d.created.%s", i/copies, varying), fmt.Sprintf("s%d.*.#", i/copies)
		t.queues = append(t.queues, i)
	}
	return targets
}

// addServiceProperties adds what applications and their tracing libraries usually set.
func addServiceProperties(p *wire.Properties) {
	const id = varying + varying
	p.ContentType, p.MessageID, p.CorrelationID, p.Timestamp = "application/json", id, id, uint64(time.Now().Unix())
	p.Headers = p.Headers.Set("traceparent", wire.String("00-"+id+"-"+varying+"-00")).
		Set("type", wire.String("orders.Created")).Set("attempt", wire.Int64(0))
}

// individualize finds the varying places of t, and makes its body random.
func (t *template) individualize(frameMax uint32) {
	for at := range t.stamp - wire.FrameHeaderLen {
		if bytes.HasPrefix(t.frames[at:], []byte(varying)) {
			t.varying = append(t.varying, at)
		}
	}
	for rest := t.frames[t.stamp-wire.FrameHeaderLen:]; len(rest) > 0; {
		f, n, _ := wire.ParseFrame(rest, frameMax) // newTemplate has made it
		crand.Read(f.Payload)
		rest = rest[n:]
	}
}

// vary gives t the id of the next message.
func (t *template) vary() {
	var id [len(varying) / 2]byte
	binary.BigEndian.PutUint64(id[:], rand.Uint64())
	for _, at := range t.varying {
		hex.Encode(t.frames[at:], id[:])
	}
}

// churn runs OpChurn.
func (k *caller) churn() error {
	c, o := k.c, k.run.o
	m, err := c.call(callerChannel, &wire.QueueDeclare{Exclusive: true, Arguments: o.QueueArguments}, wire.KeyQueueDeclareOk)
	if err != nil {
		return err
	}
	queue := m.(*wire.QueueDeclareOk).Queue
	if _, err := c.call(callerChannel, &wire.QueueBind{Queue: queue, Exchange: o.Exchange, RoutingKey: queue}, wire.KeyQueueBindOk); err != nil {
		return err
	}
	if _, err := c.call(callerChannel, &wire.BasicConsume{Queue: queue, NoAck: true}, wire.KeyBasicConsumeOk); err != nil {
		return err
	}
	t := newTemplate(callerChannel, o.Exchange, queue, false, k.run.topology.properties(target{}), o.Size, c.frameMax)
	if err := c.send(t.frames); err != nil {
		return err
	}
	k.counters.addPublished(1, k.run.clock.now())
	if _, err := c.awaitMessage(callerChannel, wire.KeyBasicDeliver); err != nil {
		return err
	}
	c.cancels++
	_, err = c.call(callerChannel, &wire.QueueDelete{Queue: queue}, wire.KeyQueueDeleteOk)
	return err
}
