package cluster

import (
	"cmp"
	"context"
	"errors"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/upgrade"
)

// Adopted reports whether this node has a changed behaviour. It never blocks.
func (b *Broker) Adopted(c upgrade.Change) bool { return b.opts.Explicit.Has(c, b.State()) }

// Rabbit43 reports whether this node follows RabbitMQ 4.3 where that contradicts 4.2. It never blocks.
func (b *Broker) Rabbit43() bool { return b.opts.Rabbit43 && b.Adopted(upgrade.Rabbit43) }

// LikeRabbitMQ reports whether this node treats clients as RabbitMQ does, where it would otherwise
// choose differently. It never blocks.
func (b *Broker) LikeRabbitMQ() bool { return b.opts.likeRabbitMQ(b.State()) }

func (o *Options) likeRabbitMQ(s *meta.State) bool {
	return o.LikeRabbitMQ && o.Explicit.Has(upgrade.LikeRabbitMQ, s)
}

// PolicyRules returns the rules by which this node applies the policies of s.
func (b *Broker) PolicyRules(s *meta.State) policy.Rules {
	return policy.Rules{Strict: b.opts.StrictPolicies && b.opts.Explicit.Has(upgrade.StrictPolicies, s),
		SessionsByPrefix: !upgrade.SessionPolicies.In(s), Rabbit43: b.opts.Rabbit43 && upgrade.Rabbit43.In(s),
		IgnoresDisconnects: !upgrade.DisconnectedTimeout.In(s), CountsDelayedNacks: !upgrade.DelayedNacks.In(s),
		IgnoresRates: !upgrade.DeliveryRates.In(s), DeadLettersNacks: b.opts.likeRabbitMQ(s)}
}

// followBehaviour sets the rules that depend on the behaviour of s, and reports whether they have
// changed. mu is held.
func (b *Broker) followBehaviour(s *meta.State) (changed bool) {
	if rules := b.mqtt.topicRules(s); rules != b.mqtt.hub.Rules() {
		b.mqtt.hub.SetRules(rules)
		b.tasks.Spawn(b.mqtt.hub.Reindex) // it takes mu
		changed = true
	}
	if rules := b.PolicyRules(s); rules != b.policies.rules {
		b.policies.rules, changed = rules, true
	}
	return changed
}

// SurveyUpgrade returns a Survey that still lacks the functions that ask about backlogs and links.
func (b *Broker) SurveyUpgrade() *upgrade.Survey {
	s := b.State()
	next := policy.Rules{Strict: b.opts.StrictPolicies, Rabbit43: b.opts.Rabbit43, DeadLettersNacks: b.opts.LikeRabbitMQ}
	return &upgrade.Survey{State: s, Policies: b.PolicyRules(s), NewPolicies: next,
		Topics: b.opts.Topics, Settings: b.opts.WaitingSettings, Pools: b.Pools(), FullCharges: b.usage.fullCharges()}
}

// ToolsLikeRabbitMQ reports whether tools get RabbitMQ's answers instead of ours. It never blocks.
func (ad *Admin) ToolsLikeRabbitMQ() bool {
	return ad.broker.opts.RabbitTools && ad.broker.Adopted(upgrade.RabbitTools)
}

// SetBehaviour commits a meta.SetBehaviour. Errors: meta.ErrTooNew.
func (ad *Admin) SetBehaviour(ctx context.Context, r meta.Release, cause string) error {
	return ad.commit(ctx, meta.SetBehaviour{Release: r, Cause: cause})
}

// HoldUpgrade sets meta.State.Held.
func (ad *Admin) HoldUpgrade(ctx context.Context, on bool) error {
	if err := ad.commit(ctx, meta.Hold(on)); !errors.Is(err, meta.ErrNoParameter) {
		return err
	}
	return nil
}

// loggedActor implements membership.Options.LoggedActor. Only events and meta.State.ClosedBy need a
// name. The latter takes that of the audit trail, which also knows callers without a login.
func (b *Broker) loggedActor(ctx context.Context, actor string, c meta.Command) string {
	if s := b.State(); s != nil && s.WouldClose(c) {
		return cmp.Or(actor, audit.ActorOf(ctx).User)
	}
	if actor != "" && b.events.Listening() {
		return actor
	}
	return ""
}
