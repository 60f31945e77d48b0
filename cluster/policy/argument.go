package policy

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
)

// ArgumentRule describes an argument that the broker validates. Arguments without a rule are
// accepted with any value.
type ArgumentRule struct {
	Name string
	// Inert means that the argument is stored and compared on a redeclare, but has no effect.
	Inert bool
	// Late means that an earlier release has stored the argument with any value.
	Late bool
	// Header means that STOMP takes the argument from the header of its name.
	Header bool

	targets target
	domain  domain
}

var (
	// QueueArguments are the rules for queue.declare, in the order in which RabbitMQ applies them.
	QueueArguments = argumentRules(func(k key) bool { return k.targets&queues != 0 })
	// ExchangeArguments are the rules for the deduplication arguments of exchange.declare.
	ExchangeArguments = argumentRules(func(k key) bool { return k.targets&exchange != 0 && k.name == "" })
	// AlterableExchangeArguments are the rules for those arguments of an exchange that are Alterable.
	AlterableExchangeArguments = argumentRules(func(k key) bool { return k.targets&exchange != 0 && k.name != "" })
	// ConsumeArguments are the rules for basic.consume.
	ConsumeArguments = []ArgumentRule{{Name: "x-priority"}, {Name: "x-consumer-timeout", domain: amount}, {Name: "x-ack-lease", domain: consumerLease}}
)

func argumentRules(match func(key) bool) (rules []ArgumentRule) {
	for _, k := range known {
		if k.argument != "" && match(k) {
			rules = append(rules, ArgumentRule{k.argument, k.traits&inert != 0, k.traits&late != 0, k.traits&header != 0, k.targets, k.domain})
		}
	}
	return rules
}

// QueueArgument returns the rule for the named argument of queue.declare, or nil.
func QueueArgument(name string) *ArgumentRule {
	if i := slices.IndexFunc(QueueArguments, func(a ArgumentRule) bool { return a.Name == name }); i >= 0 {
		return &QueueArguments[i]
	}
	return nil
}

// Alterable reports whether a policy can also set the named argument, which can therefore change in
// place.
func Alterable(argument string) bool {
	return argument != "" && slices.ContainsFunc(keys, func(k key) bool { return k.argument == argument })
}

// Tolerated reports whether RabbitMQ 4.2 stores the argument with any value, so that applications and
// exports have wrong ones. Resolving the settings skips those. It is false for the bounds of
// deduplication, without which more messages would be dropped.
func (a *ArgumentRule) Tolerated() bool {
	switch a.Name {
	case "x-delivery-limit", "x-consumer-timeout", "x-consumer-disconnected-timeout", "x-queue-master-locator",
		"x-quorum-target-group-size", "x-member-placement-tag", "x-message-deduplication",
		"x-delayed-retry-type", "x-delayed-retry-min", "x-delayed-retry-max":
		return true
	}
	return false
}

// Kind returns the type of the argument's values. KindInt64 stands for all integers.
func (a *ArgumentRule) Kind() wire.Kind {
	switch {
	case a.domain.text:
		return wire.KindString
	case a.domain.boolean:
		return wire.KindBool
	}
	return wire.KindInt64
}

// Values describes the valid values for the manual.
func (a *ArgumentRule) Values() string { return a.domain.want }

// AppliesTo reports whether queues of the given type have this setting.
func (a *ArgumentRule) AppliesTo(queueType string) bool { return a.targets&queueTypes[queueType] != 0 }

// AcceptedBy reports whether a queue of the given type may be declared with the argument. Quorum
// queues tolerate those of classic queues, so that clients work whichever type is the default.
func (a *ArgumentRule) AcceptedBy(queueType string) bool {
	return a.AppliesTo(queueType) || queueType == typeQuorum && a.AppliesTo(typeClassic)
}

// Check validates the argument in args. It returns "" if the argument is missing or valid, and
// otherwise the end of RabbitMQ's reply text.
func (a *ArgumentRule) Check(args wire.Table) string {
	given, ok := args.Get(a.Name)
	if !ok {
		return ""
	}
	given = given.ByValue()
	d := &a.domain
	v, typed := d.read(given)
	switch {
	case d.explained && !(typed && d.check(v)):
		return "expected " + d.want
	case !typed && (d.text || d.boolean):
		return "{unacceptable_type," + given.Kind.String() + "}"
	case !typed:
		return `"expected integer, got ` + given.Kind.String() + `"`
	case d.refusal != nil && !d.check(v):
		return d.refusal(v)
	case a.Name == "x-dead-letter-routing-key":
		if _, ok := args.Get("x-dead-letter-exchange"); !ok {
			return "routing_key_but_no_dlx_defined"
		}
	}
	return ""
}
