package convert

import (
	"errors"
	"slices"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
)

// Edit is an operator's change to a message.
type Edit struct {
	Body    []byte     // nil keeps the body
	Headers wire.Table // to set; a void value removes the header
}

var (
	errNotText  = errors.New("the body of this message must be UTF-8")
	errSections = errors.New("the body of this message must be encoded sections of AMQP 1.0")
	errOpaque   = errors.New("this message of AMQP 1.0 cannot be edited, because a header table cannot express its properties")
)

// Apply changes r for readers of every protocol. It replaces the slices of r and does not write to
// them. The user id and a footer of AMQP 1.0 are removed, since they vouch for the original.
func (e Edit) Apply(r *block.Record) error {
	p, err := wire.ParseProperties(r.Properties)
	if err != nil {
		return err
	}
	p.Clear(wire.FlagUserID)
	p.Headers = slices.DeleteFunc(p.Headers, func(f wire.Field) bool { return e.touches([]byte(f.Name)) })
	for _, f := range e.Headers {
		if f.Value.Kind != wire.KindVoid {
			p.Headers = append(p.Headers, f)
		}
	}
	old, encoded := *r, p.Type == encodedType && isBody(r.Body)
	if e.Body != nil {
		if r.Body = e.Body; encoded {
			if r.Body, err = encodeLike(old.Body, e.Body); err != nil {
				return err
			}
		}
	}
	r.Properties = p.Append(nil)
	var view wire.PropertyView
	if err := wire.ScanProperties(r.Properties, &view); err != nil {
		return err
	}
	if env := new(envelope); env.parse(&old) {
		return e.applyTo10(r, env, old.Body, &view)
	}
	return e.applyToMQTT(r, view.Headers)
}

func (e Edit) touches(name []byte) bool {
	_, ok := e.Headers.Get(string(name))
	return ok
}

// encodeLike returns body as the kind of value that the sections old hold, unless it is encoded.
func encodeLike(old, body []byte) ([]byte, error) {
	section := wire10.AppendDescriptor(nil, wire10.SectionValue)
	switch v, rest, _ := wire10.Parse(old); {
	case len(body) > 0 && isBody(body):
		return body, nil
	case len(rest) == 0 && v.Kind() == wire10.Binary:
		return wire10.AppendBinary(section, body), nil
	case len(rest) > 0 || !v.IsText():
		return nil, errSections
	case !utf8.Valid(body):
		return nil, errNotText
	}
	return wire10.AppendString(section, body), nil
}

// applyTo10 rebuilds the envelope of r, which surrounded the body old. p is the edited properties.
func (e Edit) applyTo10(r *block.Record, env *envelope, old []byte, p *wire.PropertyView) error {
	var m wire10.Message
	if wire10.ParseMessage(slices.Concat(env.head, old, env.foot), &m) != nil || len(m.Body) < len(old) {
		return errOpaque
	}
	edited := func(b []byte, entries wire10.Value, place int) []byte {
		b, start := wire10.Begin(b)
		for it := entries.Items(); it.Len() > 0; {
			if key, v := it.Next(), it.Next(); !e.touches(key.Bytes()) {
				b = wire10.AppendValue(wire10.AppendValue(b, key), v)
			}
		}
		return wire10.EndMap(appendHeadersOf(b, p, place, func(name []byte) bool { return !e.touches(name) }), start)
	}
	head, start := wire10.Begin(wire10.AppendDescriptor(nil, wire10.SectionProperties))
	for i, it := 0, m.Properties.Items(); it.Len() > 0; i++ {
		if v := it.Next(); i == wire10.UserID {
			head = wire10.AppendNull(head)
		} else {
			head = wire10.AppendValue(head, v)
		}
	}
	head = wire10.AppendDescriptor(wire10.EndFields(head, start), wire10.SectionApplicationProperties)
	if head = edited(head, m.ApplicationProperties, inApplicationProperties); m.Data != nil {
		head = wire10.AppendDataHead(head, len(r.Body))
	}
	if e.Body != nil {
		env.seams = nil
	}
	*env = envelope{annotations: edited(nil, mapOf(env.annotations), inAnnotations), seams: env.seams, head: head}
	r.Envelope = env.append(nil)
	return nil
}

// applyToMQTT rebuilds the envelope of r if it is from MQTT. headers is the edited table.
func (e Edit) applyToMQTT(r *block.Record, headers []byte) error {
	topic, old := splitMQTT(r.Envelope)
	if topic == nil {
		return nil
	}
	if e.Body != nil && old.Number(wiremqtt.PayloadFormat, 0) == 1 && !utf8.Valid(e.Body) {
		return errNotText
	}
	var properties wiremqtt.Properties
	for p := range old.All {
		if p.ID != wiremqtt.UserProperty || !e.touches(p.Name) {
			properties = properties.Add(p)
		}
	}
	for len(headers) > 0 {
		name, v, rest := wire.CutField(headers)
		headers = rest
		if text, ok := textOf(nil, v); ok && e.touches(name) && len(text) <= wiremqtt.MaxString && wiremqtt.ValidString(name) && wiremqtt.ValidString(text) {
			properties = properties.Add(wiremqtt.Property{ID: wiremqtt.UserProperty, Name: name, Data: text})
		}
	}
	r.Envelope = slices.Concat(r.Envelope[:mqttHeadLen+len(topic)], []byte(properties))
	return nil
}
