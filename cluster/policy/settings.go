package policy

import (
	"math"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
)

// None marks a number that is not set.
const None = -1

// DefaultDeliveryLimit applies to quorum queues that set no delivery limit.
const DefaultDeliveryLimit = 20

// DefaultDeduplicationHeader is the header by which messages are compared unless another one is
// set.
const DefaultDeduplicationHeader = "x-deduplication-header"

// Overflow says what a full queue does.
type Overflow uint8

const (
	DropHead         Overflow = iota // make room at the head
	RejectPublish                    // nack the new message
	RejectPublishDLX                 // nack the new message, and dead-letter it
	BlockPublish                     // hold back its publisher
)

var overflowNames = [...]string{"drop-head", "reject-publish", "reject-publish-dlx", "block-publish"}

// String returns the word that arguments and policies use.
func (o Overflow) String() string { return overflowNames[o] }

// DeadLetterStrategy is the delivery guarantee for dead letters.
type DeadLetterStrategy uint8

const (
	AtMostOnce  DeadLetterStrategy = iota // published without confirms
	AtLeastOnce                           // kept until all targets confirm, see Settings.KeepsDeadLetters
)

var strategyNames = [...]string{"at-most-once", "at-least-once"}

// String returns the word that arguments and policies use.
func (s DeadLetterStrategy) String() string { return strategyNames[s] }

// Settings are the resolved settings of a queue. Times are in milliseconds. Unset numbers are
// [None]; 0 is a valid value.
type Settings struct {
	MessageTTL int64 // 0 expires what cannot be delivered at once
	Expires    int64 // how long the queue may be unused

	MaxLength      int64 // ready messages
	MaxLengthBytes int64 // bytes of their bodies
	Overflow       Overflow

	DeadLetterExchange   *string // nil for none; empty for the default exchange
	DeadLetterRoutingKey *string // nil keeps the message's routing keys
	DeadLetterStrategy   DeadLetterStrategy

	DeliveryLimit   int64 // failed deliveries; quorum queues have [DefaultDeliveryLimit]
	ReturnsAreFree  bool  // the limit is the default, which does not count explicit requeues
	AckLease        int32 // 0 for none
	ConsumerTimeout int64

	// DelayedRetryType is disabled, all, failed or returned, empty for not set.
	DelayedRetryType string
	DelayedRetryMin  int64
	DelayedRetryMax  int64

	// These are the settings of streams only. Zero means not set.
	MaxAge             string // such as "7D"
	InitialClusterSize int64

	MaxPriority          uint8 // 0 for no priorities
	SingleActiveConsumer bool
	LeastBusy            bool    // dispatch
	Session              bool    // the queue is that of an MQTT session
	GroupMaxInFlight     int32   // 0 for not set
	GroupBy              *string // nil for no message groups
	Deduplication        Deduplication
}

// KeepsDeadLetters reports whether the queue keeps dead letters until all targets have confirmed
// them. That requires overflow reject-publish or block-publish, since kept dead letters count
// towards the queue's length.
func (s *Settings) KeepsDeadLetters() bool {
	return s.DeadLetterStrategy == AtLeastOnce && s.DeadLetterExchange != nil && (s.Overflow == RejectPublish || s.Overflow == BlockPublish)
}

// Deduplication configures how a queue or exchange drops duplicates.
type Deduplication struct {
	Enabled   bool
	CacheSize int64  // messages to remember
	CacheTTL  int64  // milliseconds for which to remember them
	Header    string // that identifies a message
}

// Equal reports whether s and t are the same.
func (s Settings) Equal(t Settings) bool {
	same := equalText(s.DeadLetterExchange, t.DeadLetterExchange) && equalText(s.DeadLetterRoutingKey, t.DeadLetterRoutingKey)
	s.DeadLetterExchange, s.DeadLetterRoutingKey = nil, nil
	t.DeadLetterExchange, t.DeadLetterRoutingKey = nil, nil
	same = same && equalText(s.GroupBy, t.GroupBy)
	s.GroupBy, t.GroupBy = nil, nil
	return same && s == t
}

func equalText(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }

// Origins maps each setting to its origin, by policy key or else by argument name. Settings with
// their default value are missing.
type Origins map[string]Origin

// QueueSettings resolves a queue's settings from its arguments and policies (docs/behaviour.md
// 14.4). The zero Effective is a classic queue without policies. Invalid arguments are ignored; the
// declare has validated them.
//
// The smallest value wins for expires, message-ttl, max-length, max-length-bytes, delivery-limit
// (where negative means unlimited), consumer-timeout and delayed-retry-min and -max. The argument
// wins for dead-letter-*. The policy wins for delayed-retry-type, max-age and a stream's
// max-length-bytes. For overflow the order is operator policy, argument, policy. The argument wins
// for group-by and dispatch, and the smallest value for group-max-in-flight and ack-lease.
func QueueSettings(args wire.Table, e Effective) (Settings, Origins) {
	r := resolver{args: args, effective: &e, on: e.on, origins: make(Origins)}
	if r.on == 0 {
		r.on = classic
	}
	s := Settings{
		MessageTTL:      r.number("message-ttl"),
		Expires:         r.number("expires"),
		MaxLength:       r.number("max-length"),
		MaxLengthBytes:  r.number("max-length-bytes"),
		DeliveryLimit:   max(None, r.number("delivery-limit")),
		ConsumerTimeout: r.number("consumer-timeout"),
		AckLease:        int32(max(r.number("ack-lease"), 0)),
		DelayedRetryMin: r.number("delayed-retry-min"),
		DelayedRetryMax: r.number("delayed-retry-max"),

		InitialClusterSize: max(r.number("initial-cluster-size"), 0),

		Overflow:             Overflow(r.word("overflow", overflowNames[:])),
		DeadLetterExchange:   r.text("dead-letter-exchange"),
		DeadLetterRoutingKey: r.text("dead-letter-routing-key"),
		DeadLetterStrategy:   DeadLetterStrategy(r.word("dead-letter-strategy", strategyNames[:])),

		GroupBy:          r.text("group-by"),
		GroupMaxInFlight: int32(max(r.number("group-max-in-flight"), 0)),
		LeastBusy:        r.word("dispatch", dispatchNames) > 0,
		Session:          e.session,

		SingleActiveConsumer: r.flag("x-single-active-consumer"),
		Deduplication:        r.deduplication(),
	}
	if t := r.text("delayed-retry-type"); t != nil {
		s.DelayedRetryType = *t
	}
	if t := r.text("max-age"); t != nil {
		s.MaxAge = *t
	}
	if _, set := r.origins["delivery-limit"]; !set && r.on == quorum && !e.session {
		s.DeliveryLimit, s.ReturnsAreFree = DefaultDeliveryLimit, true
	}
	if n := r.argument("x-max-priority", maxPriority); n != None {
		s.MaxPriority = uint8(n)
	}
	return s, r.origins
}

// deduplication reads the deduplication arguments, which have no policy keys.
func (r *resolver) deduplication() Deduplication {
	d := Deduplication{
		Enabled:   r.flag("x-message-deduplication"),
		CacheSize: r.argument("x-cache-size", math.MaxInt64),
		CacheTTL:  r.argument("x-cache-ttl", math.MaxInt64),
		Header:    DefaultDeduplicationHeader,
	}
	if v, ok := r.args.Get("x-deduplication-header"); ok && v.Kind == wire.KindString && v.Str != "" {
		d.Header = v.Str
		r.origins["x-deduplication-header"] = Origin{Source: Argument}
	}
	return d
}

const maxPriority = 255

// ExchangeConfig holds the resolved settings of an exchange.
type ExchangeConfig struct {
	AlternateExchange *string // nil for none
	Deduplication     Deduplication
}

// ExchangeSettings resolves an exchange's settings. Arguments override policies.
func ExchangeSettings(args wire.Table, e Effective) (ExchangeConfig, Origins) {
	r := resolver{args: args, effective: &e, on: exchange, origins: make(Origins)}
	return ExchangeConfig{AlternateExchange: r.text("alternate-exchange"), Deduplication: r.deduplication()}, r.origins
}

// resolver finds the values of settings and notes where they come from.
type resolver struct {
	args      wire.Table
	effective *Effective
	on        target
	origins   Origins
}

// resolve returns the winning value of a key.
func (r *resolver) resolve(name string) (v value, ok bool) {
	k := &keys[keyOf(name)]
	arg, hasArg := k.fromArgument(r.args, r.on)
	set, hasSet := r.effective.Get(name)
	if !hasArg && !hasSet {
		return v, false
	}
	v, from := value{set.Number, set.Text}, set.Origin
	if hasArg && (!hasSet || k.argumentWins(r.on, arg, v, from.Source)) {
		v, from = arg, Origin{Source: Argument}
	}
	r.origins[name] = from
	return v, true
}

// argumentWins reports whether an argument wins over the value that policies give.
func (k *key) argumentWins(on target, arg, set value, source Source) bool {
	switch k.rule {
	case minimum, limit:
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
	if k.argument == "" {
		return v, false
	}
	a, ok := args.Get(k.argument)
	a = a.ByValue()
	switch {
	case !ok:
		return v, false
	case k.domain.text:
		v.text, ok = a.Str, a.Kind == wire.KindString
	default:
		v.number, ok = a.Int, a.IsInteger()
	}
	return v, ok && k.domain.check(v) && k.whyNot(on) == ""
}

func (r *resolver) number(name string) int64 {
	if v, ok := r.resolve(name); ok {
		return v.number
	}
	return None
}

func (r *resolver) text(name string) *string {
	if v, ok := r.resolve(name); ok {
		return &v.text
	}
	return nil
}

// word returns the index of the value in words, or 0 if it is not set.
func (r *resolver) word(name string, words []string) int {
	v, _ := r.resolve(name)
	return max(0, slices.Index(words, v.text))
}

// flag returns a setting that only arguments have.
func (r *resolver) flag(argument string) bool {
	v, ok := r.args.Get(argument)
	if !ok || v.Kind != wire.KindBool {
		return false
	}
	r.origins[argument] = Origin{Source: Argument}
	return v.Int != 0
}

// argument returns a number of 0 to limit that only arguments have.
func (r *resolver) argument(argument string, limit int64) int64 {
	v, ok := r.args.Get(argument)
	v = v.ByValue()
	if !ok || !v.IsInteger() || v.Int < 0 || v.Int > limit {
		return None
	}
	r.origins[argument] = Origin{Source: Argument}
	return v.Int
}
