package cluster

import (
	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/policy"
)

// engineSettings translates settings for the engine.
func (p *policies) engineSettings(s *policy.Settings) queue.Settings {
	return queue.Settings{
		MessageTTL:     s.MessageTTL,
		Expires:        s.Expires,
		MaxLength:      s.MaxLength,
		MaxBytes:       s.MaxLengthBytes,
		Overflow:       overflows[s.Overflow],
		DeadLetters:    s.DeadLetterExchange != nil,
		AtLeastOnce:    s.KeepsDeadLetters(),
		DeliveryLimit:  s.DeliveryLimit,
		ReturnsAreFree: s.ReturnsAreFree,
		RequeueToBack:  p.requeueToBack,
		Retry:          retry(s),
		LeastBusy:      s.LeastBusy,
		Session:        s.Session,
		Groups:         grouping(s),
	}
}

// grouping translates the settings of message groups. It returns nil if the queue has none.
func grouping(s *policy.Settings) *queue.Grouping {
	if s.GroupBy == nil {
		return nil
	}
	return &queue.Grouping{By: *s.GroupBy, MaxInFlight: max(s.GroupMaxInFlight, 1)}
}

// streamSettings translates settings for the engine of a stream. A limit of 0 bytes keeps as little
// as possible.
func streamSettings(s *policy.Settings) stream.Settings {
	var set stream.Settings
	set.MaxAge, _ = policy.ParseAge(s.MaxAge) // 0 if it is not set
	if s.MaxLengthBytes != policy.None {
		set.MaxBytes = max(s.MaxLengthBytes, 1)
	}
	return set
}

// retry translates the delays for requeued messages. Without a minimum there is no delay, as in
// RabbitMQ. The maximum defaults to the minimum.
func retry(s *policy.Settings) queue.Retry {
	r := queue.Retry{Min: s.DelayedRetryMin, Max: s.DelayedRetryMax}
	switch s.DelayedRetryType {
	case "all":
		r.Failed, r.Returned = true, true
	case "failed":
		r.Failed = true
	case "returned":
		r.Returned = true
	}
	if r.Min < 0 || !r.Failed && !r.Returned {
		return queue.Retry{}
	}
	if r.Max < 0 {
		r.Max = r.Min
	}
	return r
}

// deduplication translates the settings of a queue or exchange. It returns nil if they are
// disabled.
func deduplication(d policy.Deduplication) *dedup.Options {
	if !d.Enabled {
		return nil
	}
	return &dedup.Options{Size: int(min(max(d.CacheSize, 0), dedup.MaxSize)), TTL: max(d.CacheTTL, 0), Header: d.Header}
}

// queueDeduplication is deduplication for a queue. Without a cache size or TTL, a key is remembered
// while its message is in the queue.
func queueDeduplication(d policy.Deduplication) *dedup.Options {
	o := deduplication(d)
	if o != nil {
		o.Held = d.CacheSize == policy.None && d.CacheTTL == policy.None
	}
	return o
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
	return deduplication(c.Deduplication)
}

var overflows = map[policy.Overflow]queue.Overflow{
	policy.DropHead:         queue.DropHead,
	policy.RejectPublish:    queue.RejectPublish,
	policy.RejectPublishDLX: queue.RejectPublishDLX,
	policy.BlockPublish:     queue.BlockPublish,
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
