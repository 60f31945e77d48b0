package cluster

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/records/losses"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// Losses returns this node's record of lost messages.
func (rs *Records) Losses() *losses.Ledger { return rs.losses }

// saveLosses keeps what a stopping node has lost after finish for its next run.
func (rs *Records) saveLosses() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	rs.losses.StoreAll()
	rs.losses.Finish(ended)
}

// keepBooks makes the engine that o describes store its books and report its losses.
func (rs *Records) keepBooks(e *engine, o *queue.Options) {
	if role := e.def.Role(); role.IsStore() && role != meta.RoleDelay {
		return
	} else if !role.IsStore() && !e.def.Exclusive {
		o.Features.StoresBooks = func() bool { return rs.opts.Explicit.Has(upgrade.Books, rs.cluster.State()) }
	}
	o.Events.OnLoss = func(l queue.Loss) {
		if l.How == queue.ExitDeleted {
			if q := rs.applying.Load().AnyQueue(e.def.VHost, e.def.Name); q != nil && q.ID == e.def.ID {
				return // only a copy is dropped, after a move
			}
		}
		from := l.Cause.(*lossSource).Source
		if l.Unforeseen {
			from.Status = losses.Unexpected
		}
		rs.losses.AddSince(l.Since, from, l.Messages, l.Key, losses.Client{})
	}
	var known []*lossSource // the runner owns it
	o.Events.ExplainLoss = func(how queue.Exit) any {
		set, i := e.settings.Load(), 0
		for i < len(known) && known[i].how != how {
			i++
		}
		if i == len(known) {
			known = append(known, new(lossSource))
		}
		if known[i].set != set {
			s, q := rs.applying.Load(), *e.def
			if now := s.QueueByID(q.ID); now != nil { // it may have been altered
				q.Arguments = now.Arguments
			}
			known[i] = &lossSource{how, set, explainLoss(s, &q, set, how)}
		}
		return known[i]
	}
}

// streamLoss returns the stream.Options.OnDeleted of e. keepBooks has set the events.
func streamLoss(e *engine, events queue.Events) func(uint64) {
	return func(n uint64) {
		if !e.def.Hidden() && e.settings.Load().Role != queue.Copy { // the primary reports for a copy
			events.OnLoss(queue.Loss{How: queue.ExitDeleted, Cause: events.ExplainLoss(queue.ExitDeleted), Messages: n})
		}
	}
}

// lossSource caches a result of explainLoss. It is immutable.
type lossSource struct {
	how queue.Exit
	set *policy.Settings
	losses.Source
}

// explainLoss names the settings by which q loses messages, and judges whether that needs attention.
func explainLoss(s *meta.State, q *meta.Queue, set *policy.Settings, how queue.Exit) losses.Source {
	from := losses.Source{Place: losses.PlaceOf(s, q), Reason: how.String()}
	if widerUndo(s) { // no node of an earlier release reads the entry
		from.Lifetime = losses.LifetimeOf(q)
	}
	var causes []string
	cause := func(key string, value any) {
		origin := set.Origins[key]
		if origin.Source == policy.Default && bytes.Contains(q.Arguments, []byte("x-"+key)) {
			origin.Source = policy.Argument
		}
		if value != int64(policy.None) {
			causes = append(causes, fmt.Sprintf("%s=%#v (%s)", key, value, origin))
		}
	}
	leftover := false // the queue's client no longer wants the messages, if it is temporary
	switch how {
	case queue.ExitRejected:
		from.Cause = "no dead-letter exchange"
	case queue.ExitExpired:
		if cause("message-ttl", set.MessageTTL); causes == nil {
			from.Cause, from.Status = "the message's expiration, or an earlier message-ttl", losses.Requested
		}
		leftover = true
	case queue.ExitRefused: // publishers get a nack, unless the loss is Unforeseen
		from.Status = losses.Requested
		fallthrough
	case queue.ExitOverflow, queue.ExitLetterRefused:
		cause("max-length", set.MaxLength)
		cause("max-length-bytes", set.MaxBytes)
		// A last-value queue replaces its message on purpose.
		if how == queue.ExitOverflow && set.MaxLength == 1 && set.Overflow == queue.DropHead {
			from.Status = losses.Routine
		}
	case queue.ExitDeliveryLimit:
		cause("delivery-limit", set.DeliveryLimit)
	case queue.ExitNoTarget:
		if from.Cause = "the dead-letter exchange was removed"; q.Role() == meta.RoleDelay {
			from.Reason, from.Cause, from.Via = losses.Unroutable, "no binding matched after the delay", from.Name
		} else if x := set.DeadLetterExchange; x != nil {
			from.Via = cmp.Or(*x, losses.DefaultExchange)
			if cause("dead-letter-exchange", *x); set.DeadLetterRoutingKey != nil {
				cause("dead-letter-routing-key", *set.DeadLetterRoutingKey)
			}
		}
	case queue.ExitPurged, queue.ExitRemoved, queue.ExitDeleted:
		from.Status, leftover = losses.Requested, true
		switch {
		case from.VHost.Name == "" && q.IsStream():
			from.Cause = fmt.Sprintf("the stream was deleted with its virtual host '%s'", q.VHost)
		case from.VHost.Name == "":
			from.Cause = fmt.Sprintf("its virtual host '%s' was deleted", q.VHost)
		case q.IsStream():
			from.Cause = losses.StreamDeleted
		case how == queue.ExitDeleted && q.Role() == meta.RoleSession:
			from.Cause = fmt.Sprintf("the MQTT session of '%s' was discarded, for example by a clean start", q.SessionOf())
		case how == queue.ExitDeleted && q.Role() == meta.RoleShared:
			from.Cause = "the shared MQTT subscription has ended"
		case how == queue.ExitDeleted && from.Lifetime != "":
			from.Cause = "the queue was " + from.Lifetime
		}
	case queue.ExitQueueExpired:
		cause("expires", set.Expires)
		leftover = true
	case queue.ExitRestart:
		from.Cause, leftover = "the messages were not persistent", true
		if !q.Durable {
			from.Status = losses.Requested
		}
	case queue.ExitDamaged:
		from.Cause = "a stored block is unreadable"
	}
	if from.Cause = cmp.Or(strings.Join(causes, ", "), from.Cause); leftover && losses.Temporary(q) {
		from.Status = losses.Routine
	}
	return from
}

// blame names who has made messages leave q.
func (rs *Records) blame(q *meta.Queue, how queue.Exit, by audit.Actor) {
	rs.losses.Blame(q, how, losses.Client{User: by.User, Address: by.Address, Name: by.Protocol})
}

// NoteRemoval records a loss that the operator of ctx has asked for, and that no engine reports.
func (rs *Records) NoteRemoval(ctx context.Context, from losses.Source, messages uint64) {
	by := audit.ActorOf(ctx)
	from.Status = losses.Requested
	rs.losses.Add(from, messages, nil, losses.Client{User: by.User, Address: by.Address, Name: by.Protocol})
}

// unreachable implements leadership.Options.OnLoss.
func (rs *Records) unreachable(q *meta.Queue, messages int, cause string) {
	rs.losses.Add(losses.Source{Place: losses.PlaceOf(rs.cluster.State(), q), Reason: losses.Unreachable, Cause: cause}, uint64(messages), nil, losses.Client{})
}

// dropReply counts a direct reply for a silent node.
func (rs *Records) dropReply(vhost []byte) {
	rs.leaders.NoteDropped(1)
	at := losses.Place{VHost: rs.cluster.State().VHostIdentity(string(vhost)), Kind: losses.Queue, Name: losses.Temporaries}
	rs.losses.Add(losses.Source{Place: at, Reason: losses.Unreachable, Cause: "direct replies for a silent node"}, 1, nil, losses.Client{})
}
