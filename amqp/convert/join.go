package convert

import (
	"bytes"
	"encoding/binary"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire10"
)

// A sender that streams a body splits it into several data sections. The record's body is their
// joined content, which is what other protocols want. The envelope's seams say where to split it
// again for a reader of AMQP 1.0. For each run of sections with the same head, they have
//
//	uvarint sections | uvarint bytes of content in each | uvarint length, head

// maxSeamedEnvelope bounds an envelope with seams, in bytes. A body with more seams stays one section.
const maxSeamedEnvelope = 512 << 10

// maxSplitLen bounds the encoded sections of a body with seams. Limits and quotas count only the
// record, so millions of empty sections must not come back out of a small one at each delivery.
func maxSplitLen(body []byte) int { return 2*len(body) + 4096 }

// IsSplit reports whether body begins with two data sections. It is cheap for any other bytes.
func IsSplit(body []byte) bool {
	_, _, rest, _ := wire10.CutData(body)
	_, _, _, ok := wire10.CutData(rest)
	return ok
}

// JoinData corrects the record that Wrap or FromAMQP10 has made of a message with several data
// sections, and leaves any other alone. It sets the Properties, the Envelope and the Body. It joins
// the sections in place, so message is invalid afterwards.
func JoinData(message []byte, r *block.Record) {
	var c from10
	if !IsSplit(r.Body) || wire10.SplitMessage(message, &c.Message) != nil || !IsSplit(c.Body) {
		return
	}
	if c.Unordered {
		JoinData(wire10.SortSections(message), r)
		return
	}
	c.Data = c.Body[:0]
	properties := c.convert(nil, message, new(block.Record))
	if c.inexpressible {
		return
	}
	e := envelope{foot: message[c.BodyStart+len(c.Body):]}
	r.Body, e.seams = joinSections(c.Body)
	e.head = wire10.AppendDataHead(bytes.Clone(message[c.BareStart:c.BodyStart]), len(r.Body))
	e.annotations = wire10.AppendValue(nil, c.Annotations)
	if len(e.annotations)+len(e.seams)+len(e.head)+len(e.foot) > maxSeamedEnvelope || len(c.Body) > maxSplitLen(r.Body) {
		e.seams = nil
	}
	r.Properties, r.Envelope = properties, e.append(nil)
}

// joinSections moves the content of valid data sections to their start. It stops adding seams once
// there are too many to keep.
func joinSections(sections []byte) (body, seams []byte) {
	body = sections[:0]
	var head []byte // a copy, because body overwrites the original
	for len(sections) > 0 {
		first, content, _, _ := wire10.CutData(sections)
		head = append(head[:0], first...)
		size, count := len(head)+len(content), uint64(0)
		for ; bytes.HasPrefix(sections, head); count++ {
			body = append(body, sections[len(head):size]...)
			sections = sections[size:]
		}
		if len(seams) <= maxSeamedEnvelope {
			seams = binary.AppendUvarint(seams, count)
			seams = binary.AppendUvarint(seams, uint64(len(content)))
			seams = append(binary.AppendUvarint(seams, uint64(len(head))), head...)
		}
	}
	return body, seams
}

// splitData undoes JoinData: it returns the bare message up to the body, and a copy of the body as
// its original sections. It returns false if e has no seams that fit body.
func (e *envelope) splitData(body []byte) (head, sections []byte, ok bool) {
	if len(e.seams) == 0 {
		return nil, nil, false
	}
	head, ok = bytes.CutSuffix(e.head, wire10.AppendDataHead(nil, len(body)))
	sections = make([]byte, 0, len(body)+len(body)/64+len(e.seams))
	seams := fieldReader{rest: e.seams, ok: ok}
	limit := uint64(maxSplitLen(body))
	for len(seams.rest) > 0 {
		count, size, start := seams.number(), seams.number(), seams.bytes()
		if len(start) == 0 || count > limit || size > limit {
			return nil, nil, false
		}
		if count*size > uint64(len(body)) || uint64(len(sections))+count*uint64(len(start)) > limit {
			return nil, nil, false
		}
		for range count {
			sections = append(append(sections, start...), body[:size]...)
			body = body[size:]
		}
	}
	return head, sections, len(body) == 0
}
