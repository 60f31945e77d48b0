package policy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
)

// skippedByRabbitMQ holds, for a key, the queue types to which RabbitMQ 4.2 applies no policy with it.
var skippedByRabbitMQ = map[string]target{
	"max-age": classic | quorum, "stream-max-segment-size-bytes": classic | quorum, "initial-cluster-size": classic | quorum,
	"delivery-limit": classic | stream, "dead-letter-strategy": classic | stream, "target-group-size": classic | stream,
	"max-in-memory-length": classic | stream, "max-in-memory-bytes": classic | stream, "queue-mode": quorum | stream,
	"expires": stream, "message-ttl": stream, "max-length": stream, "overflow": stream,
	"dead-letter-exchange": stream, "dead-letter-routing-key": stream, "queue-master-locator": quorum | stream,
}

// discarding lists the keys by which a queue gives up messages.
var discarding = []string{"delivery-limit", "expires", "max-age", "max-length", "max-length-bytes", "message-ttl"}

// spares reports whether a key of p must not apply, because it would discard messages that RabbitMQ
// keeps. The other keys stay: without a dead-letter exchange, for one, more would be lost. Operator
// policies protect the node, and vhosts that merge policies have left RabbitMQ's rules.
func (s *Set) spares(p *compiled, k *key, on target) bool {
	return s.rules.Strict && !s.merge && !p.operator && p.unfit&on != 0 && slices.Contains(discarding, k.name)
}

// StrictWarnings names, for each type of queue, the keys of p that Rules.Strict leaves without effect.
// s may be nil.
func (s *Set) StrictWarnings(p *meta.Policy) (warnings []string) {
	if s == nil || !s.rules.Strict {
		return nil
	}
	c, _ := compile(p) // what is wrong with it sets no key
	for _, kind := range []string{typeClassic, typeQuorum, typeStream} {
		var names []string
		on := targetOf(kind) & c.targets
		for _, set := range c.settings {
			if k := &keys[set.key]; k.targets&on != 0 && s.spares(c, k, on) {
				names = append(names, k.name)
			}
		}
		if names != nil {
			slices.Sort(names)
			warnings = append(warnings, fmt.Sprintf("%s will not apply to %s queues: RabbitMQ skips this policy for them, and queue.strict_policies is set",
				strings.Join(names, ", "), kind))
		}
	}
	return warnings
}
