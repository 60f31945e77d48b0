package definitions

import "slices"

// OfOneVHost lists the top-level fields that describe the vhost of a single-vhost file.
var OfOneVHost = []string{"metadata", "description", "tags", "default_queue_type", "limits", ownerField}

// ownVHost parses the OfOneVHost fields as a vhost definition, which In names later.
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
	sections[VHosts](p, &fields{p: p, v: &p.own, section: VHosts})
}

// eachOwn visits the OfOneVHost fields. It omits empty ones, so an import keeps theirs.
func (d *Definitions) eachOwn(visit func(name string, value []byte)) {
	for _, i := range d.items[VHosts] {
		v := i.(*vhost)
		if v.metadata() != nil {
			visit("metadata", v.metadata())
			visit("description", appendString(nil, v.Description))
		}
		if v.ManagedBy != "" {
			visit(ownerField, appendString(nil, v.ManagedBy))
		}
	}
	for _, i := range d.items[Parameters] {
		if p := i.(*parameter); p.isLimits() {
			visit("limits", []byte(p.fields()[0].Value))
		}
	}
}
