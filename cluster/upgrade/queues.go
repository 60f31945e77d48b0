package upgrade

import (
	"fmt"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// queuesWith reports the queues that will match after the upgrade.
func (f *finder) queuesWith(text string, match func(*meta.Queue, *policy.Settings) bool) {
	f.queuesUnder(f.NewPolicies, text, match)
}

func (f *finder) queuesUnder(rules policy.Rules, text string, match func(*meta.Queue, *policy.Settings) bool) {
	for v := range f.State.VHosts() {
		policies := policy.Of(f.State, v.Name).Under(rules)
		for q := range f.State.QueuesIn(v.Name) {
			args, _ := wire.ParseTable(q.Arguments) // unreadable arguments have no effect
			set, _ := policy.QueueSettings(args, policies.ForQueue(q.Name, q.Type))
			rules.Adapt(&set, q)
			if match(q, &set) {
				f.add(q.VHost, "queue", q.Name, text)
			}
		}
	}
}

func (f *finder) rabbit43() {
	f.queuesWith("no longer counts a nack for its delivery limit; set amqp.version to 4.2.0 to keep that",
		func(_ *meta.Queue, s *policy.Settings) bool { return s.CountsApart })
}

func (f *finder) disconnectedTimeouts() {
	f.queuesWith("waits for consumers whose node is unreachable",
		func(_ *meta.Queue, s *policy.Settings) bool { return s.AwaitsLost > 0 })
}

func (f *finder) deliveryRates() {
	f.queuesWith("delivers no faster than its x-max-delivery-rate",
		func(_ *meta.Queue, s *policy.Settings) bool { return s.DeliveryRate.Limits() })
}

func (f *finder) delayedNacks() {
	f.queuesWith("retries a nacked message without end; set delivery-limit to keep a limit",
		func(_ *meta.Queue, s *policy.Settings) bool {
			return s.ReturnsAreFree && s.Retry.Returned && !s.CountsApart
		})
}

func (f *finder) likeRabbitMQ() {
	f.settings()
	if !f.NewPolicies.DeadLettersNacks { // the setting is off
		return
	}
	f.eventBindings()
	if f.NewPolicies.Rabbit43 {
		return
	}
	without := f.NewPolicies
	without.DeadLettersNacks = false
	f.queuesUnder(without, "dead-letters a message after 20 nacks; set delivery-limit to -1 to retry without end",
		func(_ *meta.Queue, s *policy.Settings) bool {
			return s.ReturnsAreFree && s.DeadLetters && !s.Retry.Returned
		})
}

func (f *finder) redrives() {
	f.queuesWith("is the only queue that gets its dead letters back from a redrive",
		func(_ *meta.Queue, s *policy.Settings) bool { return s.DeadLetters })
}

func (f *finder) letterCounts() {
	f.queuesWith("its dead letters keep their delivery-count",
		func(q *meta.Queue, s *policy.Settings) bool { return q.Type == meta.TypeQuorum && s.DeadLetters })
}

func (f *finder) singleDelayStores() {
	for q := range f.State.AllQueues() {
		if q.Role() == meta.RoleDelay && q.Durable && q.Group == 0 {
			name, _ := q.StoreOf()
			f.add(q.VHost, "exchange", name, "keeps its delayed messages on one node until it is converted to the type quorum")
		}
	}
}

// countQueues reports each vhost once, for a change that concerns a whole class of queues. A line
// for each would hide the effects that need a decision.
func (f *finder) countQueues(class, text string, match func(*meta.Queue) bool) {
	for v := range f.State.VHosts() {
		n := 0
		for q := range f.State.QueuesIn(v.Name) {
			if match(q) {
				n++
			}
		}
		if n > 0 {
			f.add(v.Name, "vhost", v.Name, fmt.Sprintf("its %s (%d) %s", class, n, text))
		}
	}
}

func (f *finder) mqttSessions() {
	if f.Topics.ByKey {
		f.countQueues("persistent MQTT sessions", "may match further topics", f.State.HoldsSession)
	}
}

func (f *finder) streams() {
	f.countQueues("streams", "take messages during a memory alarm", (*meta.Queue).IsStream)
}

func (f *finder) untypedQueues() {
	f.countQueues("queues without x-queue-type", "no longer show it in AMQP 1.0", func(q *meta.Queue) bool {
		args, _ := wire.ParseTable(q.Arguments) // unreadable arguments have no effect
		_, typed := args.Get("x-queue-type")
		return !typed
	})
}

func (f *finder) awaitedQueues() { f.remoteQueues("make requests wait while their node is down") }
func (f *finder) silentQueues()  { f.remoteQueues("keep their consumers while their node is silent") }

// remoteQueues counts the classic queues that a client can use through another node.
func (f *finder) remoteQueues(text string) {
	f.countQueues("classic queues", text, func(q *meta.Queue) bool {
		for n := range f.State.Nodes() {
			if q.Group == 0 && n.Name != q.Leader {
				return true
			}
		}
		return false
	})
}
