package cluster

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
)

// Client is the connection behind an Access.
type Client interface {
	Origin() (address, protocol string)
}

// AuditAs makes a record its changes in the audit trail. It must precede them. The admin API records
// whole requests instead.
func (a *Access) AuditAs(c Client) { a.client = c }

// audit records a client's change. It also logs one that destroys messages.
func (a *Access) audit(kind audit.Kind, action, object, detail string) {
	if a.client == nil {
		return
	}
	e := audit.Entry{Kind: kind, Action: action, VHost: a.vhost, Object: object, User: a.user.Name, Detail: detail}
	e.Address, e.Protocol = a.client.Origin()
	if a.broker.audit.Add(e); kind == audit.Purge || kind == audit.Delete {
		a.broker.log.Info("client change", "user", e.User, "address", e.Address, "protocol", e.Protocol, "action", action,
			"vhost", a.vhost, "name", object, "detail", detail)
	}
}

// auditQueue is audit for a change of q, unless that is nil or transient.
func (a *Access) auditQueue(kind audit.Kind, action string, q *meta.Queue, detail string) {
	if q == nil || !q.Durable {
		return
	}
	if q.Role() != meta.RoleOrdinary {
		kind = audit.Session
	}
	a.audit(kind, action, q.Name, detail)
}

// auditPurge records a purge. One that removes nothing durable must not push out those that do.
func (a *Access) auditPurge(name string, messages int) {
	kind := audit.Purge
	if q := a.State().Queue(a.vhost, name); messages == 0 || q != nil && !q.Durable {
		kind = audit.Message
	}
	a.audit(kind, "PurgeQueue", name, audit.Messages(messages))
}

// auditCommand records a committed command if it has changed something durable.
func (a *Access) auditCommand(before *meta.State, c meta.Command, r meta.Result) {
	durable := func(exchange string) bool { x := before.Exchange(a.vhost, exchange); return x != nil && x.Durable }
	binding := func(action string, b *meta.Binding) {
		q := before.Queue(a.vhost, b.Destination)
		detail := func() string { return fmt.Sprintf("from exchange '%s' with key '%s'", b.Source, b.RoutingKey) }
		if b.DestinationKind == meta.ToQueue && q != nil && q.Durable {
			a.auditQueue(audit.Declare, action, q, detail())
		} else if b.DestinationKind == meta.ToExchange && durable(b.Destination) {
			a.audit(audit.Declare, action, b.Destination, detail())
		}
	}
	switch c := c.(type) {
	case meta.DeclareQueue:
		if r.Created {
			a.auditQueue(audit.Declare, "DeclareQueue", r.Queue, c.Queue.Type)
		}
	case meta.DeclareExchange:
		if r.Created && c.Exchange.Durable {
			a.audit(audit.Declare, "DeclareExchange", c.Exchange.Name, c.Exchange.Type)
		}
	case meta.DeleteExchange:
		if durable(c.Name) {
			a.audit(audit.Delete, "DeleteExchange", c.Name, "")
		}
	case meta.Bind:
		if r.Created {
			binding("DeclareBinding", &c.Binding)
		}
	case meta.Unbind:
		binding("DeleteBinding", &c.Binding)
	}
}

// auditUnused records that the broker itself has deleted q.
func (d *deleter) auditUnused(q *meta.Queue, why string, messages int) {
	if q.Durable {
		d.audit.Add(audit.Entry{Kind: audit.Expiry, Action: "DeleteQueue", VHost: q.VHost, Object: q.Name,
			Detail: why + ", " + audit.Messages(messages)})
	}
}
