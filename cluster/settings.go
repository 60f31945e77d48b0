package cluster

import (
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// streamSettings translates settings for the engine of a stream. A limit of 0 bytes keeps as little
// as possible.
func streamSettings(s *policy.Settings) stream.Settings {
	if s.Role >= queue.Halted {
		return stream.Settings{Paused: true, Frozen: s.Frozen || s.Role == queue.Copy}
	}
	set := stream.Settings{Paused: s.Paused, Frozen: s.Frozen}
	set.MaxAge, _ = policy.ParseAge(s.MaxAge) // 0 if it is not set
	if s.MaxBytes != policy.None {
		set.MaxBytes = max(s.MaxBytes, 1)
	}
	return set
}

// maxAge implements leadership.Options.MaxAge.
func (b *Broker) maxAge(id uint64) (millis int64, ok bool) {
	if !b.mu.TryRLock() {
		return 0, false
	}
	defer b.mu.RUnlock()
	if q := b.State().QueueByID(id); q != nil && (q.Hidden() || b.serves()) {
		set, _ := b.policies.settingsOf(q)
		millis = streamSettings(set).MaxAge
	}
	return millis, true
}

// exchangeDeduplication returns the deduplication options in an exchange's arguments, or nil. The
// arguments were validated at the declare, so unreadable ones count as missing.
func exchangeDeduplication(arguments []byte) *dedup.Options {
	if len(arguments) == 0 {
		return nil
	}
	args, err := wire.ParseTable(arguments)
	if err != nil {
		return nil
	}
	c, _ := policy.ExchangeSettings(args, policy.Effective{})
	return c.Deduplication()
}

// Expires reports whether an argument or a policy deletes q when it is unused. q need not exist.
func (b *Broker) Expires(q *meta.Queue) bool {
	args, _ := wire.ParseTable(q.Arguments) // unreadable arguments have no effect
	set, _ := policy.QueueSettings(args, b.Policies(q.VHost).ForQueue(q.Name, q.Type))
	return set.Expires != policy.None && !q.IsStream()
}

// AckLimits returns the consumer timeout (negative if not set, 0 for no limit) and the lease (0 for
// none) that a queue's arguments or policies currently set, in milliseconds. It never waits for the
// cluster.
func (a *Access) AckLimits(queueID uint64) (timeout int64, lease int32) {
	b := a.broker
	if e := b.engines.get(queueID); e != nil {
		set := e.settings.Load()
		return set.ConsumerTimeout, set.AckLease
	}
	b.mu.RLock()
	defer b.mu.RUnlock()
	q := b.State().QueueByID(queueID)
	if q == nil {
		return policy.None, 0
	}
	set, _ := b.policies.settingsOf(q)
	return set.ConsumerTimeout, set.AckLease
}

// SettingsOf returns the settings with which q runs, wherever it is led. They are read-only.
func (b *Broker) SettingsOf(q *meta.Queue) *policy.Settings {
	b.mu.RLock()
	defer b.mu.RUnlock()
	set, _ := b.policies.currentSettings(b.State(), *q)
	return set
}

// hasDeadLetterExchange reports whether an argument or a policy gives q a dead-letter exchange. It
// takes no lock.
func (b *Broker) hasDeadLetterExchange(q *meta.Queue) bool {
	v := b.Routes(q.VHost)
	if v == nil {
		return false
	}
	routed := v.Queue(q.Name)
	return routed != nil && routed.DeadLetters()
}
