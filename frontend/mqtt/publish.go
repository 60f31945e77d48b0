package mqtt

import (
	"bytes"
	"math"
	"slices"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/frontend"
)

// publisher takes the messages of a client. All of them pass one frontend.Publisher, which keeps
// their order, and which enters confirm mode with the first that needs an answer.
type publisher struct {
	*frontend.Publisher
	frontend.Sender // nil: the channel has no consumers
	conn            *conn
	channel         *frontend.Channel

	// The reader owns these.
	seq       uint64            // of the last message in confirm mode
	aliases   map[uint16][]byte // topics, as the client has defined them
	record    block.Record      // the last message, without its body
	encoded   []byte            // backs record
	last      wiremqtt.Message  // what record was converted from, in memory of its own
	held      []held
	heldBytes int
	claimed   int // room on the disks, for the retained ones of held

	// The outbox's lock guards the rest.
	answers   []answer        // in the order of their messages, which is the order to send them in
	answered  int             // the number of answers that have left the list
	confirmed uint64          // the last sequence number that all queues have answered
	received  map[uint16]bool // packet ids of QoS 2 that await their PUBREL
}

// answer is a PUBACK or PUBREC that is not sent yet.
type answer struct {
	seq    uint64 // it waits for this confirm
	id     uint16
	qos    uint8
	reason wiremqtt.Reason
}

// publish handles a PUBLISH.
func (c *conn) publish(packet wiremqtt.Packet) error {
	var m wiremqtt.Publish
	if err := m.Parse(packet, c.version); err != nil {
		return err
	}
	if err := c.openPublisher(); err != nil {
		return err
	}
	p := c.publisher
	if err := p.check(&m); err != nil {
		return err
	}
	// Publisher.Finish checks permissions too, but not on the end of a long topic, and too late for
	// a message that is also stored or whose refusal is answered.
	lenient := c.protocol.opts.KeepUnauthorized
	if m.Retain || m.QoS == 2 || len(m.Topic) > convert.MaxWholeTopic || lenient {
		if err := c.mayPublish(m.Topic); err != nil && lenient {
			return p.drop(&m, err)
		} else if err != nil {
			return err
		}
	}
	p.convert(&m.Message)
	defer p.forgetBody()
	if m.QoS == 2 {
		return c.session.receive(m.ID, &p.record, m.Retain)
	}
	return p.publish(answer{id: m.ID, qos: m.QoS}, &p.record, m.Retain)
}

func (c *conn) openPublisher() (err error) {
	if c.publisher != nil {
		return nil
	}
	p := &publisher{conn: c}
	if p.channel, err = c.OpenChannel(1, p); err == nil {
		var to frontend.Confirmer = p
		if c.version == wiremqtt.V5 && c.Rabbit43() {
			to = explainer{p}
		}
		p.Publisher, c.publisher = p.channel.NewPublisher(to), p
	}
	return err
}

func (c *conn) mayPublish(topic []byte) error {
	return c.vhost().CheckMQTTPublish(c.protocol.opts.Exchange, topic)
}

// check applies the connection's limits to m and resolves its alias.
func (p *publisher) check(m *wiremqtt.Publish) error {
	c := p.conn
	if limit := c.Options().MaxMessageSize; int64(len(m.Payload)) > limit {
		return wiremqtt.Errorf(wiremqtt.PacketTooLarge, "message size %d is larger than configured max size %d", len(m.Payload), limit)
	}
	if c.version < wiremqtt.V5 {
		return nil
	}
	if len(m.Properties) > maxProperties {
		return wiremqtt.Errorf(wiremqtt.PacketTooLarge, "properties of %d bytes are larger than the limit of %d", len(m.Properties), maxProperties)
	}
	for v := range m.Properties.All {
		switch most := c.protocol.opts.TopicAliases; {
		case v.ID == wiremqtt.SubscriptionID:
			return wiremqtt.Errorf(wiremqtt.ProtocolError, "a client's PUBLISH cannot have a subscription identifier")
		case v.ID != wiremqtt.TopicAlias:
		case v.Number == 0 || int(v.Number) > most:
			return wiremqtt.Errorf(wiremqtt.TopicAliasInvalid, "topic alias %d is not within 1 and %d", v.Number, most)
		default:
			if err := p.checkAliasRoom(uint16(v.Number), m.Topic); err != nil {
				return err
			}
			m.Topic = p.alias(uint16(v.Number), m.Topic)
		}
	}
	if len(m.Topic) == 0 {
		return wiremqtt.Errorf(wiremqtt.ProtocolError, "PUBLISH has neither a topic nor a known alias")
	}
	if m.QoS == 0 {
		return nil
	}
	c.Out.Lock()
	defer c.Out.UnlockForFlush()
	if c.unanswered++; c.unanswered > c.protocol.opts.ReceiveMaximum {
		return errTooMany(c.protocol.opts.ReceiveMaximum)
	}
	return nil
}

// maxProperties bounds the properties of a message in bytes, so that any envelope is accepted.
const maxProperties = 512 << 10

func errTooMany(limit int) error {
	return wiremqtt.Errorf(wiremqtt.ReceiveMaxExceeded, "more than %d messages of QoS 1 and 2 are in flight", limit)
}

// freeAliases is how many short aliases a client may always define. They take less than its
// connection, which a refusal would end.
const freeAliases = 16

// checkAliasRoom refuses an alias that needs memory beyond the share of the vhost.
func (p *publisher) checkAliasRoom(n uint16, topic []byte) error {
	if n <= freeAliases && len(topic) <= maxAliased || len(topic) <= cap(p.aliases[n]) {
		return nil
	}
	if err := p.conn.Cluster.CheckShare("topic alias"); err != nil {
		return wiremqtt.Errorf(wiremqtt.QuotaExceeded, "%v", err)
	}
	return nil
}

// alias returns the topic of an alias, which a topic that is not empty replaces.
func (p *publisher) alias(n uint16, topic []byte) []byte {
	if p.aliases == nil {
		p.aliases = make(map[uint16][]byte)
	}
	if len(topic) > 0 {
		had := cap(p.aliases[n])
		p.aliases[n] = append(p.aliases[n][:0], topic...)
		p.conn.Cluster.Charge(cap(p.aliases[n]) - had)
	}
	return p.aliases[n]
}

// convert sets p.record. A message that differs from the last only in its payload costs two
// comparisons. Times are set only if it is stored apart from the Publisher, which has its own, or
// if it gets a timestamp.
func (p *publisher) convert(m *wiremqtt.Message) {
	r, last := &p.record, &p.last
	same, timed := bytes.Equal(m.Topic, last.Topic), m.Retain || m.QoS == 2
	if len(m.Properties) > 0 && !timed && p.conn.LikeRabbitMQ() {
		_, timed = m.Properties.Get(wiremqtt.MessageExpiry)
	}
	if same && !timed && !last.Retain && m.QoS == last.QoS && bytes.Equal(m.Properties, last.Properties) {
		r.Body = m.Payload
		return
	}
	if !same {
		p.Reroute() // different topics can have the same routing key
	}
	r.Exchange = p.conn.protocol.exchange
	if timed {
		r.Arrived = p.conn.Clock().Now()
	}
	p.encoded = p.conn.vhost().PublishingRules().FromMQTT(p.encoded[:0], m, p.conn.origin, r)
	last.Topic, last.Properties = append(last.Topic[:0], m.Topic...), append(last.Properties[:0], m.Properties...)
	last.QoS, last.Retain = m.QoS, m.Retain
}

// forgetBody lets go of the read buffer, and of a large conversion.
func (p *publisher) forgetBody() {
	if p.record.Body = nil; cap(p.encoded) > keptScratch {
		p.record, p.encoded, p.last = block.Record{}, nil, wiremqtt.Message{}
	}
}

// publish retains and routes a message, and sends a once that is safe, unless its QoS is 0. If r
// is nil, it only sends a in its turn.
func (p *publisher) publish(a answer, r *block.Record, retain bool) (err error) {
	if retain || len(p.held) > 0 {
		return p.hold(a, r, retain)
	}
	if r == nil {
		_, err = p.owe(a)
		return err
	}
	number := -1
	if a.qos > 0 {
		p.SelectConfirm()
		a.seq = p.seq + 1
		if number, err = p.owe(a); err != nil {
			return err
		}
	}
	if err = p.route(r); err == nil && a.qos > 0 && p.conn.version == wiremqtt.V5 && !p.Routed() {
		p.conn.Out.Lock()
		if i := number - p.answered; i >= 0 {
			p.answers[i].reason = max(p.answers[i].reason, wiremqtt.NoMatchingSubscribers)
		}
		p.conn.Out.UnlockForFlush()
	}
	return err
}

// route passes r to the Publisher.
func (p *publisher) route(r *block.Record) error {
	if err := p.Envelope(r.Envelope); err != nil {
		return err
	}
	if err := p.Route(r.Exchange, r.RoutingKey, false); err != nil {
		return err
	}
	if err := p.Properties(uint64(len(r.Body)), r.Properties); err != nil {
		return err
	}
	if p.Body(r.Body); p.Mode() == frontend.ModeConfirm {
		p.seq++
	}
	return p.Finish()
}

// drop answers a forbidden message. Version 3 can only pretend to accept it.
func (p *publisher) drop(m *wiremqtt.Publish, cause error) (err error) {
	p.conn.warn("message is dropped", cause)
	a := answer{id: m.ID, qos: m.QoS}
	if p.conn.version == wiremqtt.V5 {
		a.reason = wiremqtt.NotAuthorized
	}
	if m.QoS > 0 {
		err = p.publish(a, nil, false)
	}
	return err
}

// receive publishes a message of QoS 2, unless it repeats one that is not released.
func (p *publisher) receive(id uint16, r *block.Record, retain bool) (err error) {
	p.conn.Out.Lock()
	if p.received == nil {
		p.received = make(map[uint16]bool)
	}
	repeated := p.received[id]
	if p.received[id] = true; repeated {
		p.conn.unanswered--
	}
	// If the first copy still waits for its answer, which may be a refusal, that serves both.
	waits := repeated && slices.ContainsFunc(p.answers, func(a answer) bool { return a.id == id })
	p.conn.Out.UnlockForFlush()
	if !repeated {
		return p.publish(answer{id: id, qos: 2}, r, retain)
	}
	if !waits && !slices.ContainsFunc(p.held, func(h held) bool { return h.id == id }) {
		err = p.publish(answer{id: id, qos: 2}, nil, false)
	}
	return err
}

// releaseReceived answers a PUBREL.
func (c *conn) releaseReceived(id uint16) {
	c.Out.Lock()
	defer c.Out.UnlockForFlush()
	reason := wiremqtt.PacketIDNotFound
	if p := c.publisher; p != nil && p.received[id] {
		delete(p.received, id)
		reason = wiremqtt.Success
	}
	c.ack(wiremqtt.TypePubcomp, id, reason)
}

// owe adds an answer to the list and returns its number.
func (p *publisher) owe(a answer) (int, error) {
	p.conn.Out.Lock()
	defer p.conn.Out.UnlockForFlush()
	if len(p.answers) == math.MaxUint16 {
		return 0, errTooMany(math.MaxUint16) // there are no more packet ids
	}
	if p.answers = append(p.answers, a); a.seq == 0 {
		p.sendAnswers()
	}
	return p.answered + len(p.answers) - 1, nil
}

// sendAnswers sends the answers that wait for nothing. The outbox is locked.
func (p *publisher) sendAnswers() {
	n := 0
	for ; n < len(p.answers) && p.answers[n].seq <= p.confirmed; n++ {
		a := &p.answers[n]
		if a.reason.Failed() {
			delete(p.received, a.id)
		}
		p.conn.ack(wiremqtt.TypePublish+wiremqtt.Type(a.qos), a.id, a.reason)
	}
	if p.answered += n; 2*n >= len(p.answers) {
		p.answers = slices.Delete(p.answers, 0, n)
	} else {
		p.answers = p.answers[n:]
	}
}

// Confirm implements frontend.Confirmer.
func (p *publisher) Confirm(_, last uint64, refused []uint64, _ bool) {
	p.refuse(refused, wiremqtt.ImplementationError)
	p.confirmed = last
	p.sendAnswers()
}

// refuse raises the reason of the answers that wait for the ascending seqs. The outbox is locked.
func (p *publisher) refuse(seqs []uint64, reason wiremqtt.Reason) {
	for i := 0; len(seqs) > 0 && i < len(p.answers) && p.answers[i].seq <= seqs[len(seqs)-1]; i++ {
		if _, found := slices.BinarySearch(seqs, p.answers[i].seq); found {
			p.answers[i].reason = max(p.answers[i].reason, reason)
		}
	}
}

// explainer is a publisher that tells a full queue from other refusals, as RabbitMQ 4.3 does.
type explainer struct{ *publisher }

// Refused implements frontend.Explainer.
func (p explainer) Refused(seqs []uint64, why frontend.Refusal) {
	if why.Full {
		p.refuse(slices.Sorted(slices.Values(seqs)), wiremqtt.QuotaExceeded)
	}
}

// Return implements frontend.Confirmer. No message is mandatory.
func (*publisher) Return(uint64, block.Record) {}

// Fail implements frontend.Owner.
func (p *publisher) Fail(err error) { p.conn.End(err) }

// Waiting implements frontend.Owner. The client's acknowledgements may be what a queue waits for.
func (p *publisher) Waiting() {
	p.Push(false)
	p.conn.session.flush()
	p.conn.wake()
	p.conn.Out.Flush(true)
}
