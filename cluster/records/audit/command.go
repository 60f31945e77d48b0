package audit

import (
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Describe returns the entry for a command, without an author. Its Kind is empty unless the command
// changes a durable object that users define. created is that of the command's result.
func Describe(before *meta.State, c meta.Command, created bool) Entry {
	switch c := c.(type) {
	case meta.PutVHost:
		return entry(Change, "PutVHost", c.VHost.Name, c.VHost.Name, "")
	case meta.DeleteVHost:
		return entry(Delete, "DeleteVHost", c.Name, c.Name, "")
	case meta.PutUser:
		return entry(Change, "PutUser", "", c.User.Name, fmt.Sprint("tags ", c.User.Tags))
	case meta.DeleteUser:
		return entry(Delete, "DeleteUser", "", c.Name, "")
	case meta.SetPermission:
		p := c.Permission
		return entry(Change, "SetPermission", p.VHost, p.User, fmt.Sprintf("configure '%s', write '%s', read '%s'", p.Configure, p.Write, p.Read))
	case meta.ClearPermission:
		return entry(Change, "ClearPermission", c.VHost, c.User, "")
	case meta.SetTopicPermission:
		p := c.TopicPermission
		return entry(Change, "SetTopicPermission", p.VHost, p.User, fmt.Sprintf("exchange '%s', write '%s', read '%s'", p.Exchange, p.Write, p.Read))
	case meta.ClearTopicPermission:
		return entry(Change, "ClearTopicPermission", c.VHost, c.User, c.Exchange)
	case meta.PutPolicy:
		p := c.Policy
		return entry(Change, "PutPolicy", p.VHost, p.Name, fmt.Sprintf("%s for '%s'", p.Definition, p.Pattern))
	case meta.DeletePolicy:
		return entry(Delete, "DeletePolicy", c.VHost, c.Name, "")
	case meta.PutParameter:
		p := c.Parameter
		if p.Component == vhostLimits {
			return entry(Change, "SetVHostLimits", p.VHost, "", string(p.Value))
		}
		return entry(Change, "PutParameter", p.VHost, p.Name, p.Component) // the value may hold secrets
	case meta.DeleteParameter:
		if c.Component == vhostLimits {
			return entry(Change, "ClearVHostLimits", c.VHost, "", "")
		}
		return entry(Delete, "DeleteParameter", c.VHost, c.Name, c.Component)
	}
	return describeTopology(before, c, created)
}

const vhostLimits = "vhost-limits"

func describeTopology(before *meta.State, c meta.Command, created bool) Entry {
	switch c := c.(type) {
	case meta.DeclareQueue:
		if created {
			return ofQueue(Declare, "DeclareQueue", &c.Queue, c.Queue.Type)
		}
	case meta.DeleteQueue:
		return ofQueue(Delete, "DeleteQueue", before.QueueByID(c.ID), "")
	case meta.DeclareExchange:
		if created && !strings.HasPrefix(c.Exchange.Name, "amq.rabbitmq.") { // the broker's own
			return ofExchange(Declare, "DeclareExchange", &c.Exchange, c.Exchange.Type)
		}
	case meta.DeleteExchange:
		return ofExchange(Delete, "DeleteExchange", before.Exchange(c.VHost, c.Name), "")
	case meta.SetQueueArguments:
		if q := before.QueueByID(c.ID); q != nil && q.Role() == meta.RoleOrdinary {
			return ofQueue(Change, "AlterArguments", q, alteration("queue", q.Arguments, c.Arguments, len(c.Former)))
		}
	case meta.SetExchangeArguments:
		if x := before.Exchange(c.VHost, c.Name); x != nil {
			return ofExchange(Change, "AlterArguments", x, alteration("exchange", x.Arguments, c.Arguments, len(c.Former)))
		}
	case meta.Bind:
		if created {
			return ofBinding(before, "DeclareBinding", &c.Binding)
		}
	case meta.Unbind:
		if before.Binding(&c.Binding) != nil {
			return ofBinding(before, "DeleteBinding", &c.Binding)
		}
	}
	return Entry{}
}

// alteration describes how the arguments of an object change.
func alteration(kind string, before, after []byte, former int) string {
	was, _ := wire.ParseTable(before) // validated before they were stored
	is, _ := wire.ParseTable(after)
	parts := []string{kind}
	for _, f := range is {
		if old, ok := was.Get(f.Name); !ok || !old.Equal(f.Value) {
			parts = append(parts, fmt.Sprintf("%s=%.300s", f.Name, valueText(f.Value)))
		}
	}
	for _, f := range was {
		if _, ok := is.Get(f.Name); !ok {
			parts = append(parts, "without "+f.Name)
		}
	}
	return fmt.Sprintf("%s, accepts %d former", strings.Join(parts, ", "), former)
}

func valueText(v wire.Value) string {
	if v.Kind == wire.KindString {
		return "'" + v.Str + "'"
	}
	return wire.ErlangTerm(v)
}

// maxQueuesOf bounds QueuesOf, whose entries must all fit the buffer of a Trail at once.
const maxQueuesOf = 1000

// QueuesOf returns entries for the durable queues that are deleted with a vhost. held has their
// messages by queue ID.
func QueuesOf(before *meta.State, vhost string, held map[uint64]*Count) (list []Entry) {
	for q := range before.QueuesIn(vhost) {
		if e := ofQueue(Delete, "DeleteQueue", q, "with its virtual host"); e.Kind == Delete && len(list) < maxQueuesOf {
			e.Removed = held[q.ID]
			list = append(list, e)
		}
	}
	return list
}

// Implies reports whether the entry of a request stands for a change that the request has made.
// The user who creates a vhost always gets all permissions in it.
func (e *Entry) Implies(change Entry) bool {
	same := e.Object == change.Object && (e.Object != "" || e.Action == change.Action)
	return e.VHost == change.VHost && (same || e.Action == "PutVHost" && change.Action == "SetPermission")
}

func entry(kind Kind, action, vhost, object, detail string) Entry {
	return Entry{Kind: kind, Action: action, VHost: vhost, Object: object, Detail: detail}
}

func ofQueue(kind Kind, action string, q *meta.Queue, detail string) Entry {
	if q == nil || !q.Durable || q.HoldsRecords() || q.Role().IsStore() {
		return Entry{}
	}
	if q.Role() != meta.RoleOrdinary {
		kind = Session
	}
	return entry(kind, action, q.VHost, q.Name, detail)
}

func ofExchange(kind Kind, action string, x *meta.Exchange, detail string) Entry {
	if x == nil || !x.Durable {
		return Entry{}
	}
	return entry(kind, action, x.VHost, x.Name, detail)
}

func ofBinding(s *meta.State, action string, b *meta.Binding) (e Entry) {
	detail := fmt.Sprintf("from exchange '%s' with key '%s'", b.Source, b.RoutingKey)
	if b.DestinationKind == meta.ToExchange {
		e = ofExchange(Declare, action, s.Exchange(b.VHost, b.Destination), detail)
	} else {
		e = ofQueue(Declare, action, s.Queue(b.VHost, b.Destination), detail)
	}
	e.Source = b.Source
	return e
}
