package definitions

import "slices"

// OfOneVHost are the top-level fields that say how the vhost is of which all definitions in a file are. RabbitMQ writes metadata, description and
// limits.
var OfOneVHost = []string{"metadata", "description", "tags", "default_queue_type", "limits"}

// ownVHost reads what a file of one vhost says of that. It is a definition like others, whose name In sets.
func (p *parser) ownVHost() {
	if slices.ContainsFunc(p.d.items[Parameters], func(i item) bool { return i.(*parameter).isLimits() }) {
		// RabbitMQ writes the limits twice.
		p.own.members = slices.DeleteFunc(p.own.members, func(m member) bool { return m.name == "limits" })
	}
	if len(p.own.members) == 0 {
		return
	}
	p.own.kind, p.own.at = object, p.own.members[0].at
	p.own.members = append(p.own.members, member{name: "name", value: value{kind: text, text: "/"}})
	p.vhost(&fields{p: p, v: &p.own, section: VHosts})
}

// eachOwn visits the fields that ownVHost reads, in RabbitMQ's order. Those that say nothing are left out, so that an import leaves them as they are.
func (d *Definitions) eachOwn(visit func(name string, value []byte)) {
	for _, i := range d.items[VHosts] {
		if v := i.(*vhost); v.metadata() != nil {
			visit("metadata", v.metadata())
			visit("description", appendString(nil, v.Description))
		}
	}
	for _, i := range d.items[Parameters] {
		if p := i.(*parameter); p.isLimits() {
			visit("limits", []byte(p.fields()[0].Value))
		}
	}
}
