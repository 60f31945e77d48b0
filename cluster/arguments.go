package cluster

import (
	"math"
	"slices"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// Arguments of queue.declare that this package reads. Package policy validates them.
const (
	argQueueType  = "x-queue-type"
	argDeadLetter = "x-dead-letter-exchange"
	argNamePrefix = "x-name-prefix"

	argDeadLetterKey = "x-dead-letter-routing-key"

	argConsumerTimeout = "x-consumer-timeout" // of basic.consume, too
	argAckLease        = "x-ack-lease"        // likewise
)

// Values of x-queue-type.
const (
	typeClassic = meta.TypeClassic
	typeQuorum  = meta.TypeQuorum
	typeStream  = meta.TypeStream
)

// rabbitTypeName returns RabbitMQ's name for a queue type in reply texts and events.
func rabbitTypeName(queueType string) string { return "rabbit_" + queueType + "_queue" }

// checkArguments returns 406 for the first rule that args violate.
func checkArguments(r resource, args wire.Table, rules ...policy.ArgumentRule) error {
	for _, a := range rules {
		if detail := a.Check(args); detail != "" {
			return errBadArgument(a.Name, "invalid arg '%s' for %s: %s", a.Name, r, detail)
		}
	}
	return nil
}

// checkQueueArguments checks the arguments of a queue that does not exist yet.
func checkQueueArguments(r resource, args wire.Table) error {
	if len(args) == 0 {
		return nil
	}
	// The type goes first: it decides what else is allowed.
	if err := checkArguments(r, args, *policy.QueueArgument(argQueueType)); err != nil {
		return err
	}
	if err := checkArguments(r, args, policy.QueueArguments...); err != nil {
		return err
	}
	kind := declaredType(args)
	for _, a := range policy.QueueArguments {
		if _, ok := args.Get(a.Name); ok && !a.AcceptedBy(kind) {
			return errBadArgument(a.Name, "invalid arg '%s' for %s of queue type %s", a.Name, r, rabbitTypeName(kind))
		}
	}
	return nil
}

// ArgumentsOfType adapts the arguments of a converted queue to its current type, so that it can be
// declared again: it sets x-queue-type and drops arguments that the type refuses.
func ArgumentsOfType(queueType string, args wire.Table) wire.Table {
	if declaredType(args) == queueType {
		return args
	}
	of := make(wire.Table, 0, len(args)+1)
	for _, f := range args {
		if a := policy.QueueArgument(f.Name); f.Name != argQueueType && (a == nil || a.AcceptedBy(queueType)) {
			of = append(of, f)
		}
	}
	return append(of, wire.Field{Name: argQueueType, Value: wire.String(queueType)})
}

// checkQueueType refuses flags that the queue type does not allow. s.Arguments must be valid.
func checkQueueType(r resource, s *QueueSpec) error {
	switch {
	case declaredType(s.Arguments) == typeClassic:
	case s.AutoDelete:
		return errPrecondition("invalid property 'auto-delete' for %s", r)
	case s.Exclusive:
		return errPrecondition("invalid property 'exclusive-owner' for %s", r)
	case !s.Durable:
		return errPrecondition("invalid property 'non-durable' for %s", r)
	}
	return nil
}

// inertArguments returns the arguments in args that have no meaning here.
func inertArguments(args wire.Table) (keys []string) {
	for _, a := range policy.QueueArguments {
		if _, ok := args.Get(a.Name); ok && a.Inert {
			keys = append(keys, a.Name)
		}
	}
	return keys
}

// validArgument reports whether the named argument of a queue has a valid value in args, or no rule.
func validArgument(name string, args wire.Table) bool {
	a := policy.QueueArgument(name)
	return a == nil || a.Check(args) == ""
}

// ConsumeArguments are the parsed arguments of basic.consume.
type ConsumeArguments struct {
	Priority int32 // clamped to 32 bits
	Timeout  int64 // for acknowledgements, in ms; 0 for no limit, queue.None if not set
	Lease    int32 // in ms; 0 for none, queue.None if not set
	// Reading is set for a stream.
	Reading *queue.Reading
}

// TolerateConsumeArguments returns args without the invalid ones among those that RabbitMQ does not
// know in basic.consume, and the names of these.
func TolerateConsumeArguments(args wire.Table) (kept wire.Table, ignored []string) {
	for _, rule := range policy.ConsumeArguments {
		if (rule.Name == argConsumerTimeout || rule.Name == argAckLease) && rule.Check(args) != "" {
			args = slices.DeleteFunc(slices.Clone(args), func(f wire.Field) bool { return f.Name == rule.Name })
			ignored = append(ignored, rule.Name)
		}
	}
	return args, ignored
}

// CheckConsumeArguments validates and parses the arguments of basic.consume. Errors are 406.
func CheckConsumeArguments(queueName, vhost string, args wire.Table) (c ConsumeArguments, err error) {
	c.Timeout, c.Lease = queue.None, queue.None
	r := resource{kindQueue, CleanName(queueName), vhost}
	if err := checkArguments(r, args, policy.ConsumeArguments...); err != nil {
		return c, err
	}
	if v, ok := args.Get("x-priority"); ok {
		c.Priority = int32(max(math.MinInt32, min(v.ByValue().Int, math.MaxInt32)))
	}
	if v, ok := args.Get(argConsumerTimeout); ok {
		c.Timeout = v.ByValue().Int
	}
	if v, ok := args.Get(argAckLease); ok {
		c.Lease = int32(v.ByValue().Int)
	}
	for _, key := range streamOnlyArguments {
		if _, ok := args.Get(key); ok {
			return c, errBadArgument(key, "invalid arg '%s' for %s of queue type %s", key, r, rabbitTypeName(typeClassic))
		}
	}
	return c, nil
}
