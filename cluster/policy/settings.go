package policy

import (
	"cmp"
	"reflect"

	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// None marks a number that is not set.
const None = queue.None

// DefaultDeliveryLimit applies to quorum queues that set no delivery limit.
const DefaultDeliveryLimit = 20

// DefaultDeduplicationHeader is the header by which messages are compared unless another one is
// set.
const DefaultDeduplicationHeader = "x-deduplication-header"

// Settings are the resolved settings of a queue or exchange. Times are in milliseconds.
type Settings struct {
	queue.Settings // what a running engine follows

	DeadLetterExchange   *string // nil for none; empty for the default exchange
	DeadLetterRoutingKey *string // nil keeps the message's routing keys
	AlternateExchange    *string // of an exchange; nil for none

	AckLease        int32 // 0 for none
	ConsumerTimeout int64 // 0 for no limit; or None

	UndoAge, ReplayAge string // such as "1D" or "off"; empty if not set

	// These are the settings of streams only. Zero means not set.
	MaxAge             string // such as "7D"
	InitialClusterSize int64

	MaxPriority          uint8 // 0 for no priorities
	SingleActiveConsumer bool

	// Origins is set for a running queue to which a policy applies.
	Origins Origins

	groupMaxInFlight int32
	deduplicates     bool
	cache            dedup.Options
}

// Deduplication returns how the queue or exchange drops duplicates, or nil if it does not.
func (s *Settings) Deduplication() *dedup.Options {
	if !s.deduplicates {
		return nil
	}
	return new(s.cache)
}

// Equal reports whether s and t are the same.
func (s Settings) Equal(t Settings) bool { return reflect.DeepEqual(s, t) }

// Origins maps each setting to its origin, by policy key or else by argument name. Settings with
// their default value are missing.
type Origins map[string]Origin

// QueueSettings resolves a queue's settings from its arguments and policies (docs/behaviour.md
// 14.4). The zero Effective is a classic queue without policies. Invalid arguments are ignored; the
// declare has validated them. The rule of each key says which value wins.
func QueueSettings(args wire.Table, e Effective) (Settings, Origins) {
	s, origins := resolve(args, &e, cmp.Or(e.on, classic))
	// Kept dead letters count towards the queue's length, so a full queue must not make more.
	s.AtLeastOnce = s.AtLeastOnce && s.DeadLetters && (s.Overflow == queue.RejectPublish || s.Overflow == queue.BlockPublish)
	if r := s.Retry; r.Min == 0 || !r.Failed && !r.Returned { // as in RabbitMQ, a delay needs both
		s.Retry = queue.Retry{}
	}
	if s.Groups != nil {
		s.Groups.MaxInFlight = max(s.groupMaxInFlight, 1)
	}
	// Without a cache size or TTL, a key is remembered while its message is in the queue.
	s.cache.Held = s.cache.Size == 0 && s.cache.TTL == 0
	return s, origins
}

// Adapt applies r to the settings with which q is about to run.
func (r Rules) Adapt(s *Settings, q *meta.Queue) {
	if r.IgnoresDisconnects {
		s.AwaitsLost = 0
	}
	if r.IgnoresRates {
		s.DeliveryRate = queue.Rate{}
	}
	if r.CountsDelayedNacks && s.Retry.Returned {
		s.ReturnsAreFree = false
	}
	if r.DeadLettersNacks && s.DeadLetters && !s.Retry.Returned {
		s.ReturnsAreFree = false
	}
	if r.Rabbit43 && q.Type == typeQuorum && q.Role() == meta.RoleOrdinary {
		s.ReturnsAreFree, s.CountsApart, s.PurgesLetters = true, true, true
		s.RequeueToBack = s.RequeueToBack && s.DeliveryLimit == None
	}
}

// ExchangeSettings resolves an exchange's settings. Arguments override policies.
func ExchangeSettings(args wire.Table, e Effective) (Settings, Origins) {
	return resolve(args, &e, exchange)
}

// resolve lets each key set its winning value.
func resolve(args wire.Table, e *Effective, on target) (Settings, Origins) {
	s := Settings{Settings: queue.NoSettings, ConsumerTimeout: None, cache: dedup.Options{Header: DefaultDeduplicationHeader}}
	s.Session = e.session
	if on == quorum && !e.session {
		s.DeliveryLimit, s.ReturnsAreFree = DefaultDeliveryLimit, true
	}
	origins := make(Origins)
	for i := range known {
		k := &known[i]
		if k.set == nil {
			continue
		}
		if v, from, found := k.winner(args, e, on); found {
			k.set(&s, v)
			origins[cmp.Or(k.name, k.argument)] = from
		}
	}
	return s, origins
}

// winner returns the value of k that applies, if the arguments or the policies have one.
func (k *key) winner(args wire.Table, e *Effective, on target) (v value, from Origin, found bool) {
	set, found := e.Get(k.name)
	v = value{set.Number, set.Text}
	if arg, ok := k.fromArgument(args, on); ok && (!found || k.argumentWins(on, arg, v, set.Origin.Source)) {
		return arg, Origin{Source: Argument}, true
	}
	return v, set.Origin, found
}

// argumentWins reports whether an argument wins over the value that policies give.
func (k *key) argumentWins(on target, arg, set value, source Source) bool {
	switch k.rule {
	case minimum, limit, slowest:
		if on == stream && k.name == "max-length-bytes" {
			return false // the retention of a stream is the policy's
		}
		return !k.rule.less(set, arg)
	case policyFirst:
		return false
	case operatorFirst:
		return source != OperatorPolicy
	}
	return true
}

// fromArgument returns the value of k's argument if it is present, valid and applies to on.
func (k *key) fromArgument(args wire.Table, on target) (v value, ok bool) {
	a, ok := args.Get(k.argument)
	if !ok || k.argument == "" || k.targets&on == 0 {
		return v, false
	}
	v, ok = k.domain.read(a.ByValue())
	return v, ok && k.domain.check(v)
}
