package cluster

import (
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// LetterRoute is where a queue sends its dead letters.
type LetterRoute struct {
	Exchange, Key string
	Keyed         bool // otherwise each message keeps its routing key
}

// LetterRouteOf returns false for settings without a dead-letter exchange.
func LetterRouteOf(set *policy.Settings) (r LetterRoute, ok bool) {
	if ok = set.DeadLetterExchange != nil; ok {
		r.Exchange = *set.DeadLetterExchange
	}
	if r.Keyed = set.DeadLetterRoutingKey != nil; r.Keyed {
		r.Key = *set.DeadLetterRoutingKey
	}
	return r, ok
}

// Queues names the queues that a dead letter may reach. Only direct exchanges are taken to compare
// keys. The default exchange without a key leads to none that is known.
func (r LetterRoute) Queues(s *meta.State, policies *policy.Set, vhost string) (names []string) {
	seen := map[string]bool{}
	for next := []string{r.Exchange}; len(next) > 0; next = next[1:] {
		if next[0] == "" && s.Queue(vhost, r.Key) != nil {
			names = append(names, r.Key)
		}
		x := s.Exchange(vhost, next[0])
		if x == nil || seen[x.Name] {
			continue
		}
		seen[x.Name] = true
		for b := range s.BindingsFrom(vhost, x.Name) {
			switch {
			case r.Keyed && x.Type == exchange.Direct && b.RoutingKey != r.Key:
			case b.DestinationKind == meta.ToQueue:
				names = append(names, b.Destination)
			default:
				next = append(next, b.Destination)
			}
		}
		args, _ := wire.ParseTable(x.Arguments) // validated before they were stored
		if set, _ := policy.ExchangeSettings(args, policies.ForExchange(x.Name, x.Type)); set.AlternateExchange != nil {
			next = append(next, *set.AlternateExchange)
		}
	}
	return names
}
