package events

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/redact"
)

// description is what is published about a change: a routing key, and the headers without those
// that all events have.
type description struct {
	key     string
	headers wire.Table
}

func field(name string, v wire.Value) wire.Field { return wire.Field{Name: name, Value: v} }

func textField(name, text string) wire.Field { return field(name, wire.String(text)) }

func flagField(name string, set bool) wire.Field { return field(name, wire.Bool(set)) }

func listField(name string, texts []string) wire.Field {
	values := make([]wire.Value, len(texts))
	for i, t := range texts {
		values[i] = wire.String(t)
	}
	return field(name, wire.ArrayValue(values...))
}

// argumentsField shows stored arguments; damaged ones count as none.
func argumentsField(arguments []byte) wire.Field {
	t, err := wire.ParseTable(arguments)
	if err != nil || t == nil {
		t = wire.Table{}
	}
	return field("arguments", wire.TableValue(t))
}

// describe returns the events of a change, with RabbitMQ's names for keys and headers.
func (p *Publisher) describe(c meta.Change) []description {
	switch e := c.Entity().(type) {
	case *meta.Queue:
		if e.Type == meta.TypeStore || e.HoldsRecords() {
			return nil
		}
		return lifeEvent("queue", c, p.queueHeaders(e))
	case *meta.Exchange:
		return lifeEvent("exchange", c, exchangeHeaders(e))
	case *meta.Binding:
		return lifeEvent("binding", c, bindingHeaders(e))
	case *meta.VHost:
		headers := wire.Table{
			textField("name", e.Name), textField("description", e.Description), listField("tags", e.Tags),
			textField("default_queue_type", cmp.Or(e.DefaultQueueType, p.opts.DefaultQueueType(e.Name), meta.TypeClassic)),
			flagField("tracing", e.Tracing), flagField("protected_from_deletion", e.Protected),
		}
		if updatesVHost(c) && p.opts.LikeRabbitMQ() {
			return []description{{"vhost.updated", headers}}
		}
		return lifeEvent("vhost", c, headers)
	case *meta.User:
		return userEvents(c, e)
	case *meta.Permission:
		return setEvent("permission.created", "permission.deleted", c, wire.Table{textField("user", e.User), textField("vhost", e.VHost)},
			textField("configure", e.Configure), textField("write", e.Write), textField("read", e.Read))
	case *meta.TopicPermission:
		return setEvent("topic.permission.created", "topic.permission.deleted", c,
			wire.Table{textField("user", e.User), textField("vhost", e.VHost), textField("exchange", e.Exchange)},
			textField("write", e.Write), textField("read", e.Read))
	case *meta.Policy:
		return setEvent("policy.set", "policy.cleared", c,
			wire.Table{textField("name", e.Name), textField("vhost", e.VHost), flagField("operator", e.Operator)},
			p.policyFields(e)...)
	case *meta.Parameter:
		if e.Moved > 0 && !c.Deleted() {
			return nil // meta.CountMoved leaves the definition as it is
		}
		if e.Hidden() {
			return nil // no user has set it
		}
		return p.parameterEvents(c, e)
	}
	return nil
}

// lifeEvent is what.created, what.deleted or what.altered. Other changes of an entity have no event.
func lifeEvent(what string, c meta.Change, headers wire.Table) []description {
	switch {
	case c.Created():
		return []description{{what + ".created", headers}}
	case c.Deleted():
		return []description{{what + ".deleted", headers}}
	case c.Alters():
		return []description{{what + ".altered", headers}}
	}
	return nil
}

// setEvent is the event of something that is set and cleared; values are shown only when it is set.
func setEvent(set, cleared string, c meta.Change, headers wire.Table, values ...wire.Field) []description {
	if c.Deleted() {
		return []description{{cleared, headers}}
	}
	return []description{{set, append(headers, values...)}}
}

func (p *Publisher) queueHeaders(q *meta.Queue) wire.Table {
	leader, members := p.opts.Locate(q)
	node := leader
	if p.opts.OldHeaders() {
		node = p.opts.LeaderID(q)
	}
	return wire.Table{
		textField("name", q.Name), textField("vhost", q.VHost), textField("type", p.opts.QueueType(q.Type)),
		flagField("durable", q.Durable), flagField("auto_delete", q.AutoDelete), flagField("exclusive", q.Exclusive),
		argumentsField(q.Arguments), textField("node", node), textField("leader", leader), listField("members", members),
	}
}

func exchangeHeaders(x *meta.Exchange) wire.Table {
	return wire.Table{
		textField("name", x.Name), textField("vhost", x.VHost), textField("type", x.Type), flagField("durable", x.Durable),
		flagField("auto_delete", x.AutoDelete), flagField("internal", x.Internal), argumentsField(x.Arguments),
	}
}

func bindingHeaders(b *meta.Binding) wire.Table {
	to := "queue"
	if b.DestinationKind == meta.ToExchange {
		to = "exchange"
	}
	return wire.Table{
		textField("source_name", b.Source), textField("source_kind", "exchange"),
		textField("destination_name", b.Destination), textField("destination_kind", to),
		textField("routing_key", b.RoutingKey), argumentsField(b.Arguments), textField("vhost", b.VHost),
	}
}

func userEvents(c meta.Change, u *meta.User) (all []description) {
	name := wire.Table{textField("name", u.Name)}
	if all = lifeEvent("user", c, name); c.Deleted() {
		return all
	}
	old, ok := c.Before.(*meta.User)
	if !ok {
		old = &meta.User{PasswordHash: u.PasswordHash}
	}
	switch {
	case len(u.PasswordHash) == 0 && len(old.PasswordHash) != 0:
		all = append(all, description{"user.password.cleared", name})
	case !bytes.Equal(u.PasswordHash, old.PasswordHash):
		all = append(all, description{"user.password.changed", name})
	}
	if !slices.Equal(u.Tags, old.Tags) {
		all = append(all, description{"user.tags.set", wire.Table{name[0], listField("tags", u.Tags)}})
	}
	return all
}

func (p *Publisher) parameterEvents(c meta.Change, param *meta.Parameter) []description {
	if of, limits, ok := p.opts.Limits(param); ok {
		var values []wire.Field
		for _, name := range slices.Sorted(maps.Keys(limits)) {
			values = append(values, field(name, wire.Int64(limits[name])))
		}
		// The component is vhost-limits or user-limits.
		what := strings.Replace(param.Component, "-", ".", 1)
		owner := "username"
		if what == "vhost.limits" {
			owner = "vhost"
		}
		return setEvent(what+".set", what+".cleared", c, wire.Table{textField("name", of), textField(owner, of)}, values...)
	}
	return setEvent("parameter.set", "parameter.cleared", c,
		wire.Table{textField("component", cmp.Or(param.Component, "global")), textField("name", param.Name), textField("vhost", param.VHost)},
		p.jsonField("value", redact.Passwords(string(param.Value))))
}
