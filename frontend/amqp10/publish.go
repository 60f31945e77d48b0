package amqp10

import (
	"bytes"
	"slices"
	"sort"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/scratch"
)

// keptScratch bounds the bytes that a link or connection keeps for converting messages.
const keptScratch = 16 << 10

// memo holds the conversion of a link's last message. The next one often differs only in the
// content of its data section, and then needs no parsing.
type memo struct {
	scratch              []byte // backs the others
	properties, envelope []byte
	prefix               []byte // the message up to that content; nil if the memo cannot be reused
	size                 int    // of the message
}

var spareScratch = scratch.Slices[byte]{Kept: 512, Reused: keptScratch}

// rest gives a large buffer to the links that are busy.
func (k *memo) rest() {
	if cap(k.scratch) > spareScratch.Kept {
		*k = memo{scratch: spareScratch.Empty(k.scratch)}
	}
}

// parseMessage returns the bytes to which m refers. They are a sorted copy if the sections are out of
// order: RabbitMQ's Python client puts an empty body first.
func parseMessage(b []byte, m *wire10.Message) ([]byte, error) {
	switch err := wire10.ParseMessage(b, m); {
	case err != nil:
		return nil, malformed(err)
	case m.Body == nil:
		return nil, failure(decodeError, "message has no body")
	case m.Unordered:
		return parseMessage(wire10.SortSections(b), m)
	}
	return b, checkAnnotations(m.Annotations)
}

// checkAnnotations refuses the keys that the standard reserves (section 3.2.10).
func checkAnnotations(annotations wire10.Value) error {
	for it := annotations.Items(); it.Len() > 0; it.Next() {
		if key := it.Next(); !key.IsText() || !bytes.HasPrefix(key.Bytes(), []byte("x-")) {
			return failure(invalidField, "the key '%.100s' of an annotation does not begin with x-", string(key.Bytes()))
		}
	}
	return nil
}

// convert sets in.memo and in.to for a message, and returns the body of its record. It may
// overwrite b.
func (in *inbound) convert(b []byte) (body []byte, err error) {
	k := &in.memo
	if k.prefix != nil && len(b) == k.size && bytes.HasPrefix(b, k.prefix) {
		return b[len(k.prefix):], nil
	}
	k.prefix = nil
	var m wire10.Message
	if b, err = parseMessage(b, &m); err != nil {
		return nil, err
	}
	if err := in.address(&m); err != nil {
		return nil, err
	}
	// The publisher sees only a user-id that fits the property of 0-9-1.
	if user := field(m.Properties, wire10.UserID); user.Kind() != wire10.Null {
		if err := in.s.conn.Access.CheckUserID(user.Bytes()); err != nil {
			return nil, failure(unauthorized, "%s", translate(err).Description)
		}
	}
	var r block.Record
	k.scratch = convert.Wrap(spareScratch.Ready(k.scratch[:0]), b, &m, &r)
	if m.Data == nil && upgrade.JoinedData.In(in.s.conn.Metadata()) {
		convert.JoinData(b, &r)
	}
	k.properties, k.envelope = r.Properties, r.Envelope
	if n := len(k.scratch); m.Data != nil && len(r.Body) == len(m.Data) && m.BodyStart+len(m.Body) == len(b) && m.BodyStart < keptScratch {
		k.scratch = append(k.scratch, b[:len(b)-len(r.Body)]...)
		k.prefix, k.size = k.scratch[n:], len(b)
	}
	return r.Body, nil
}

// address completes in.to with what the message says.
func (in *inbound) address(m *wire10.Message) error {
	if in.anonymous {
		in.pub.AcceptExtensions() // for libraries that cannot send the state received
		to := field(m.Properties, wire10.To).Bytes()
		jms := m.Annotations.Lookup("x-opt-jms-dest") // 0 for a queue, 1 for a topic
		if !bytes.HasPrefix(to, []byte("/")) && jms.Kind() == wire10.Null {
			return failure(preconditionFailed, "a link without a target needs an address such as /queues/NAME in the property 'to', not '%.200s'", string(to))
		}
		if err := in.to.parseDestination(to, jms.Int() == 1); err != nil {
			return err
		}
	}
	if in.to.bySubject {
		subject := field(m.Properties, wire10.Subject).Bytes()
		in.to.key = append(in.to.key[:0], subject[:min(len(subject), maxName)]...) // Route refuses a long one
	}
	return nil
}

func (in *inbound) publish(b []byte) error {
	body, err := in.convert(b)
	if err != nil {
		return err
	}
	d, pub, envelope, properties := &in.current, in.pub, in.memo.envelope, in.memo.properties
	if cap(in.memo.scratch) > keptScratch {
		in.memo = memo{}
	}
	switch limit := in.s.conn.Options().MaxMessageSize; {
	case int64(len(body)) > limit:
		return failure(messageTooLarge, "message size %d is larger than configured max size %d", len(body), limit)
	case d.tx != nil && d.tx.failure != nil:
		return d.tx.failure
	case d.tx != nil:
		pub = d.tx.pub
	case !d.settled:
		pub.SelectConfirm()
	}
	if len(envelope) == 0 && pub.Stamps() { // or the stamps would change the bare message
		envelope = convert.PlainEnvelope(len(body))
	}
	if err := pub.Envelope(envelope); err != nil {
		return err
	}
	if err := pub.Route(in.to.exchange, in.to.key, d.tx == nil && !d.settled && !in.to.jmsTopic); err != nil {
		return err
	}
	if err := pub.Properties(uint64(len(body)), properties); err != nil {
		return err
	}
	pub.Body(body)
	confirmed := pub.Mode() == frontend.ModeConfirm
	if confirmed {
		in.number() // before Finish, which may confirm
	}
	switch err := pub.Finish(); {
	case err != nil:
		return err
	case confirmed:
		in.seq++
	case d.tx != nil && (pub.Routed() || in.to.jmsTopic):
		in.answer(wire10.State{Code: wire10.CodeAccepted})
	case d.tx != nil:
		in.answer(wire10.State{Code: wire10.CodeReleased})
	}
	return nil
}

// numbered ties a sequence number of the publisher to a delivery id.
type numbered struct {
	seq     uint64
	id      uint32
	settled bool // the client wants no outcome
}

// outcomes turns confirms into dispositions.
type outcomes struct {
	// runs[first:] covers the unanswered messages. Numbers and ids rise together from each entry up
	// to the next.
	runs     []numbered
	first    int
	answered uint64
	// failed holds the messages that are not accepted: with an error rejected, else released.
	failed map[uint64]*wire10.Error
}

// number records the delivery id of the next message.
func (in *inbound) number() {
	n := numbered{in.seq + 1, in.current.id, in.current.settled}
	if n != in.expected {
		in.s.conn.Out.Lock()
		if last := len(in.runs) - 1; last >= 0 && in.runs[last].seq == n.seq { // its message has failed
			in.runs = in.runs[:last]
		}
		in.runs = append(in.runs, n)
		in.s.conn.Out.UnlockAndWrite()
	}
	in.expected = numbered{n.seq + 1, n.id + 1, n.settled}
}

func (o *outcomes) setFailed(e *wire10.Error, seqs ...uint64) {
	if o.failed == nil {
		o.failed = make(map[uint64]*wire10.Error)
	}
	for _, seq := range seqs {
		o.failed[seq] = e
	}
}

// Refused implements frontend.Explainer.
func (in *inbound) Refused(seqs []uint64, why frontend.Refusal) { in.setFailed(refusal(why), seqs...) }

// Return implements frontend.Confirmer.
func (in *inbound) Return(seq uint64, _ block.Record) {
	if in.setFailed(nil, seq); in.toQueue {
		in.failLocked(in.errDeleted())
	}
}

// Confirm implements frontend.Confirmer.
func (in *inbound) Confirm(first, last uint64, _ []uint64, _ bool) {
	if in.first = in.settle(in.first, first, last); in.first > len(in.runs)/2 {
		in.runs, in.first = slices.Delete(in.runs, 0, in.first), 0
	}
}

// ConfirmAhead implements frontend.Overtaker.
func (in *inbound) ConfirmAhead(first, last uint64, _ []uint64) {
	in.settle(sort.Search(len(in.runs), func(i int) bool { return in.runs[i].seq > first })-1, first, last)
}

// settle sends the outcomes of the messages [first, last]. It looks for their runs from the index at
// on, and returns that of the last.
func (in *inbound) settle(at int, first, last uint64) int {
	for in.answered += last - first + 1; first <= last; {
		run, end := in.runs[at], last
		if next := at + 1; next < len(in.runs) {
			if end = min(end, in.runs[next].seq-1); end < first {
				at++
				continue
			}
		}
		state := wire10.State{Code: wire10.CodeAccepted}
		if len(in.failed) > 0 {
			state, end = in.takeOutcome(first, end)
		}
		if deleted := in.toQueue && state.Code == wire10.CodeReleased; !run.settled && !deleted {
			in.dispose(run.id+uint32(first-run.seq), run.id+uint32(end-run.seq), state)
		}
		first = end + 1
	}
	return at
}

// takeOutcome returns the outcome of first, and how far up to last the messages share it.
func (o *outcomes) takeOutcome(first, last uint64) (state wire10.State, end uint64) {
	why, failed := o.failed[first]
	for end = first; ; end++ {
		delete(o.failed, end)
		if e, ok := o.failed[end+1]; end == last || e != why || ok != failed {
			break
		}
	}
	switch {
	case why != nil:
		return wire10.State{Code: wire10.CodeRejected, Error: why}, end
	case failed:
		return wire10.State{Code: wire10.CodeReleased}, end
	}
	return wire10.State{Code: wire10.CodeAccepted}, end
}

// dispose settles deliveries of the client. The outbox is locked.
func (in *inbound) dispose(first, last uint32, state wire10.State) {
	d := wire10.Disposition{Receiver: true, First: first, Last: last, Settled: true, State: state}
	in.s.conn.Out.AppendOwed(func(b []byte) []byte { return d.Append(b, in.s.id) })
}
