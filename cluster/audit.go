package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"strings"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/records/losses"
)

// Client is the connection behind an Access.
type Client interface {
	Origin() (address, protocol string)
	// Application returns what all connections of the client have in their names, and the name of this one.
	Application() (application, connection string)
}

// AuditAs names the client that the audit trail shows for a's changes and refusals. It must precede
// them.
func (a *Access) AuditAs(c Client) { a.client = c }

// actor returns who acts through a.
func (a *Access) actor() audit.Actor {
	if a.client == nil {
		return audit.ActorOf(a.context())
	}
	by := audit.Actor{User: a.user.Name}
	by.Address, by.Protocol = a.client.Origin()
	return by
}

// unusedKey is the context key for why the broker itself deletes a queue.
type unusedKey struct{}

// auditProposal implements membership.Options.Proposed. Every change passes it, whatever its way in.
func (rs *Records) auditProposal(ctx context.Context, user string, before *meta.State, c meta.Command, r meta.Result, err error) {
	by := audit.ActorOf(ctx)
	by.User = cmp.Or(by.User, user)
	// The broker repeats its own proposals until it knows the outcome.
	uncertain := by.User != "" && !errors.Is(err, meta.ErrNoLeader) &&
		(errors.Is(err, meta.ErrLeadershipLost) || errors.Is(err, meta.ErrTimeout) || errors.Is(err, context.Canceled))
	if err != nil && !uncertain || before == nil || rs.opts.AuditRetention == 0 && by.Address == "" {
		return
	}
	held, _ := ctx.Value(deletedCountsKey{}).(deletedCounts)
	if removal, ok := c.(meta.RemoveNode); ok {
		held = uncounted(before.QueuesDeletedBy(c))
		cause := fmt.Sprintf("node %s was removed with the only copy", removal.Node)
		if uncertain {
			cause = fmt.Sprintf("node %s may have been removed with the only copy", removal.Node)
		}
		for id := range held {
			if q := before.QueueByID(id); !q.Exclusive {
				rs.NoteRemoval(ctx, losses.Source{Place: losses.PlaceOf(before, q), Reason: losses.NodeRemoved, Cause: cause}, 0)
			}
		}
	}
	for id, count := range held {
		if count.Messages > 0 {
			rs.blame(before.QueueByID(id), queue.ExitDeleted, by)
		}
	}
	e := audit.Describe(before, c, r.Created || uncertain)
	e.Removed = held.sum()
	if uncertain && e.Removed != nil { // a second attempt would count them again
		by.Removed.Add(&audit.Count{Uncounted: true})
	} else {
		by.Removed.Add(e.Removed)
	}
	if e.Kind == "" {
		return
	}
	if uncertain {
		e.Error = "the outcome is unknown: " + err.Error()
	}
	if e.Removed != nil && e.Detail == "" {
		e.Detail = e.Removed.String()
	}
	if why, ok := ctx.Value(unusedKey{}).(string); ok {
		e.Kind, e.Detail = audit.Expiry, why+", "+e.Detail
	}
	rs.auditChange(by, e)
	if v, ok := c.(meta.DeleteVHost); ok && !uncertain {
		var last records.Written
		for _, e := range audit.QueuesOf(before, v.Name, held) {
			last = cmp.Or(rs.audit.AddWithoutWait(by.Sign(e)), last)
		}
		last.Wait()
	}
}

// auditChange records a change, unless the entry of its request says the same. It also logs a
// client's change that destroys messages.
func (rs *Records) auditChange(by audit.Actor, e audit.Entry) {
	if by.Request != nil {
		r := by.Request()
		if r.Implies(e) {
			return
		}
		e.Detail = strings.TrimPrefix(e.Detail+", by "+r.Action, ", ")
	} else if by.Address != "" && (e.Kind == audit.Purge || e.Kind == audit.Delete) && e.Error == "" {
		rs.log.Info("client change", "user", by.User, "address", by.Address, "protocol", by.Protocol, "action", e.Action,
			"vhost", e.VHost, "name", e.Object, "detail", e.Detail)
	}
	rs.audit.Add(by.Sign(e))
}

// auditPurge records a purge. One that removes nothing durable must not push out those that do.
func (a *Access) auditPurge(name string, messages int) {
	removed := &audit.Count{Messages: uint64(messages)}
	a.actor().Removed.Add(removed)
	e := audit.Entry{Kind: audit.Purge, Action: "PurgeQueue", VHost: a.vhost, Object: name, Detail: removed.String(), Removed: removed}
	if q := a.State().Queue(a.vhost, name); messages == 0 || q != nil && !q.Durable {
		e.Kind = audit.Message
	}
	a.broker.records.auditChange(a.actor(), e)
}

// refuse returns 403 for a missing permission, and records it unless it repeats the client's last
// refusal. The admin API records refused requests instead, because it also asks in order to filter.
func (a *Access) refuse(op auth.Operation, name, text string) error {
	if id := maphash.String(nameSeed, name) ^ maphash.Comparable(nameSeed, op); a.client != nil && a.refused.Swap(id) != id {
		a.broker.records.audit.Add(a.actor().Sign(audit.Entry{Kind: audit.Refusal, Action: "Access", VHost: a.vhost, Object: name, Error: text}))
	}
	return wire.Errorf(wire.AccessRefused, "%s", text).Because(wire.ErrNoPermission)
}
