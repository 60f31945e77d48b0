package perf

import (
	"bytes"
	"cmp"

	"github.com/brokerd/brokerd/amqp/wire10"
)

// receiver is the link of a consumer over AMQP 1.0. consumer.tag counts its complete messages.
type receiver struct {
	initialCount uint32 // the broker's delivery count at the attach
	nextFrame    uint32 // the id of the next transfer frame
	firstID      uint32 // of the deliveries; they are consecutive, as the session has one link
	limit        uint64 // messages for which credit was given
	partial      bool   // more frames of a message follow
	prefix       []byte // what preceded the body in the last message; empty if it had no data
}

func (k *consumer) attach(c *conn, o *Options) error {
	k.from = &k.subscriptions[0]
	a := wire10.Attach{Receiver: true, Source: &wire10.Terminus{Address: o.address("", k.from.queue)}, Target: new(wire10.Terminus)}
	if o.Offset != "" {
		const name = "rabbitmq:stream-offset-spec"
		b, start := wire10.Begin(nil)
		b = wire10.AppendSymbol(append(wire10.AppendSymbol(b, name), 0), name) // 0 starts a descriptor
		a.Source.Filter = wire10.Encoded(wire10.EndMap(wire10.AppendString(b, o.Offset), start))
	}
	err := c.attach(&a, o.AutoAck)
	k.link = &receiver{initialCount: a.DeliveryCount, nextFrame: c.session.NextOutgoingID}
	return err
}

// grant renews the credit when half of it is used up, so that it acts like a prefetch count.
func (b *consuming) grant(k *consumer) {
	o, l := b.run.o, k.link
	credit := uint64(cmp.Or(o.Prefetch, max(defaultCredit10, o.MultiAck)))
	limit := k.acknowledged + credit
	if o.AutoAck {
		limit = k.tag + credit
	}
	if limit > l.limit && l.limit <= k.tag+credit/2 {
		flow := wire10.Flow{NextIncomingID: wire10.Some(l.nextFrame), IncomingWindow: openWindow, OutgoingWindow: openWindow,
			Handle: wire10.Some(0), DeliveryCount: wire10.Some(l.initialCount + uint32(k.tag)), Credit: wire10.Some(uint32(limit - k.tag))}
		b.out, l.limit = flow.Append(b.out, 0), limit
	}
}

// appendAccept accepts the messages after the first from, up to the first to.
func (l *receiver) appendAccept(b []byte, from, to uint64) []byte {
	d := wire10.Disposition{Receiver: true, First: l.firstID + uint32(from), Last: l.firstID + uint32(to) - 1,
		Settled: true, State: wire10.State{Code: wire10.CodeAccepted}}
	return d.Append(b, 0)
}

// frames10 is frames for AMQP 1.0.
func (b *consuming) frames10() error {
	k := b.consumers[0]
	l := k.link
	var f wire10.Frame
	for {
		if ok, err := b.c.next10(&f); !ok {
			return err
		}
		if f.Code != wire10.CodeTransfer {
			continue
		}
		t, err := f.Transfer()
		if err != nil {
			return err
		}
		if l.nextFrame++; !l.partial {
			l.firstID = t.DeliveryID.N - uint32(k.tag)
			k.message.size = uint64(copy(k.message.head[:], k.bodyOf(f.Payload)))
		}
		if l.partial = t.More; !l.partial {
			k.tag++
			if err := b.receive(k); err != nil {
				return err
			}
		}
	}
}

// bodyOf returns the start of the data in a message's first frame, or nil, and sets redelivered.
// It parses only a message that starts differently from the one before.
func (k *consumer) bodyOf(payload []byte) []byte {
	l := k.link
	if body, ok := bytes.CutPrefix(payload, l.prefix); ok && len(l.prefix) > 0 {
		return body
	}
	l.prefix, k.redelivered = l.prefix[:0], false
	for rest := payload; ; {
		for i, head := range [...]string{"\x00\x53\x75\xa0", "\x00\x53\x75\xb0"} { // a size of 1 or 4 bytes follows
			if n := len(head) + 1 + 3*i; len(rest) >= n && string(rest[:len(head)]) == head {
				l.prefix = append(l.prefix, payload[:len(payload)-len(rest)+n]...)
				return rest[n:]
			}
		}
		section, after, err := wire10.Parse(rest)
		if rest = after; err != nil {
			return nil
		}
		if descriptor, _ := section.Described(); descriptor.Uint() == wire10.SectionHeader {
			it := section.Items()
			_, _, _, firstAcquirer, failures := it.Next(), it.Next(), it.Next(), it.Next(), it.Next()
			k.redelivered = firstAcquirer.Kind() == wire10.Bool && !firstAcquirer.Bool() || failures.Uint() > 0
		}
	}
}
