package cluster

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// An alteration gives a queue or an exchange other arguments in place. Only those that a policy can
// set as well may change, because engines and routes already follow those while they run. The
// replaced arguments join the object's former ones, which a redeclare may still have.

// QueueAlteration returns the command that gives q the arguments args. It checks no permission, and
// reads only s and q. args is the complete table, but may leave out x-queue-type, and what
// ArgumentsOfType drops. If no argument differs, the command changes nothing. The error is a 406
// with the reason.
func QueueAlteration(s *meta.State, q *meta.Queue, args wire.Table) (meta.Command, error) {
	return queueAlteration(s, q, args)
}

func queueAlteration(s *meta.State, q *meta.Queue, args wire.Table) (c meta.SetQueueArguments, _ error) {
	r := resource{kindQueue, q.Name, q.VHost}
	if q.Role() != meta.RoleOrdinary {
		return c, errPrecondition("%s cannot be altered: MQTT decides its arguments, so use a policy", r)
	}
	current, err := alterableNow(s, r, q.Arguments)
	if err != nil {
		return c, err
	}
	changed := differences(current, args)
	for _, name := range changed {
		if err := checkQueueChange(r, q, name, args); err != nil {
			return c, err
		}
	}
	changed = slices.DeleteFunc(changed, func(name string) bool { return !policy.Alterable(name) })
	if slices.Contains(changed, argDeadLetter) { // its routing key cannot stay without it
		if err := checkArguments(r, args, *policy.QueueArgument(argDeadLetterKey)); err != nil {
			return c, err
		}
	}
	c = meta.SetQueueArguments{ID: q.ID, Arguments: q.Arguments, Former: q.Former, Replaces: meta.ArgumentsDigest(q.Arguments, q.Former)}
	if len(changed) == 0 {
		return c, nil
	}
	next := withValues(current, changed, args)
	for _, name := range changed {
		// The stored type of a converted queue may refuse an argument that its present type takes.
		if _, set := args.Get(name); set && !policy.QueueArgument(name).AcceptedBy(declaredType(current)) {
			next = next.Set(argQueueType, wire.String(q.Type))
		}
	}
	c.Arguments, c.Former = next.Encode(), formerAfter(q.Arguments, q.Former, next)
	return c, nil
}

// checkQueueChange returns why the named argument of q cannot become what it is in args, or nil.
func checkQueueChange(r resource, q *meta.Queue, name string, args wire.Table) error {
	v, set := args.Get(name)
	rule := policy.QueueArgument(name)
	switch {
	case name == argQueueType && (!set || v.Str == q.Type):
		return nil
	case rule != nil && !set && !rule.AcceptedBy(q.Type):
		return nil // it is from before a conversion, and exports leave it out
	case rule == nil || !policy.Alterable(name):
		return errFixed(r, name)
	case !set:
		return nil
	case !rule.AcceptedBy(q.Type):
		return errBadArgument(name, "invalid arg '%s' for %s of queue type %s", name, r, rabbitTypeName(q.Type))
	}
	return checkArguments(r, args, *rule)
}

// ExchangeAlteration is QueueAlteration for an exchange.
func ExchangeAlteration(s *meta.State, x *meta.Exchange, args wire.Table) (meta.Command, error) {
	return exchangeAlteration(s, x, args)
}

func exchangeAlteration(s *meta.State, x *meta.Exchange, args wire.Table) (c meta.SetExchangeArguments, _ error) {
	r := resource{kindExchange, x.Name, x.VHost}
	if reserved(x.Name) {
		return c, errPrecondition("%s cannot be altered: the broker declares it, so use a policy", r)
	}
	current, err := alterableNow(s, r, x.Arguments)
	if err != nil {
		return c, err
	}
	changed := differences(current, args)
	// An export names the present type of the stores, whatever was declared.
	kind, typed := args.Get(argQueueType)
	if stores := s.Stores(x); !typed || (len(stores) > 0 && kind.Str == stores[0].StorageType()) {
		changed = slices.DeleteFunc(changed, func(name string) bool { return name == argQueueType })
	}
	for _, name := range changed {
		if err := checkExchangeChange(r, name, args); err != nil {
			return c, err
		}
	}
	c = meta.SetExchangeArguments{VHost: x.VHost, Name: x.Name, Arguments: x.Arguments, Former: x.Former,
		Replaces: meta.ArgumentsDigest(x.Arguments, x.Former)}
	if len(changed) > 0 {
		next := withValues(current, changed, args)
		c.Arguments, c.Former = next.Encode(), formerAfter(x.Arguments, x.Former, next)
	}
	return c, nil
}

// checkExchangeChange is checkQueueChange for an exchange.
func checkExchangeChange(r resource, name string, args wire.Table) error {
	i := slices.IndexFunc(policy.AlterableExchangeArguments, func(a policy.ArgumentRule) bool { return a.Name == name })
	if i < 0 {
		return errFixed(r, name)
	}
	return checkArguments(r, args, policy.AlterableExchangeArguments[i])
}

// alterableNow decodes the stored arguments of r, unless the cluster cannot alter anything yet.
func alterableNow(s *meta.State, r resource, stored []byte) (wire.Table, error) {
	if err := s.Require(meta.FeatureAltering); err != nil {
		return nil, errPrecondition("%s cannot be altered yet: %v", r, err)
	}
	return storedArguments(stored, r)
}

// fixedBecause says why an argument cannot change, where there is more to say than that no policy
// sets it.
var fixedBecause = map[string]string{
	argQueueType:               "only a conversion changes the type",
	argGroupSize:               "it only chooses the first members, which can be added and removed",
	"x-max-priority":           "the messages are stored by their priorities",
	"x-single-active-consumer": "the consumers have subscribed under this rule",
	"x-message-deduplication":  becauseOfKeys,
	"x-deduplication-header":   becauseOfKeys,
	"x-cache-size":             becauseOfKeys,
	"x-cache-ttl":              becauseOfKeys,
}

const becauseOfKeys = "the keys of past messages are stored under this rule"

func errFixed(r resource, name string) error {
	why, ok := fixedBecause[name]
	if !ok {
		why = "only the arguments that a policy can also set for this " + r.kind + " can"
	}
	return errBadArgument(name, "arg '%s' of %s cannot change in place: %s", name, r, why)
}

// DifferOnlyInAlterable reports whether an alteration can lead from one table of stored arguments to
// another.
func DifferOnlyInAlterable(a, b []byte) bool {
	from, _ := wire.ParseTable(a) // validated before they were stored
	to, _ := wire.ParseTable(b)
	return !slices.ContainsFunc(differences(from, to), func(name string) bool { return !policy.Alterable(name) })
}

// differences returns the names of the arguments that only one of the tables has, or that have
// other values. The type of a number makes no difference.
func differences(a, b wire.Table) (names []string) {
	values := func(t wire.Table) map[string]wire.Value {
		m := make(map[string]wire.Value, len(t))
		for _, f := range slices.Backward(t) { // as for Table.Get, the first of a name counts
			m[f.Name] = f.Value.ByValue()
		}
		return m
	}
	inA, inB := values(a), values(b)
	for name, v := range inA {
		if w, ok := inB[name]; !ok || !v.Equal(w) {
			names = append(names, name)
		}
	}
	for name := range inB {
		if _, ok := inA[name]; !ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// withValues returns a copy of t in which the named arguments are as in from, or missing as there.
func withValues(t wire.Table, names []string, from wire.Table) wire.Table {
	t = slices.DeleteFunc(slices.Clone(t), func(f wire.Field) bool { return slices.Contains(names, f.Name) })
	for _, name := range names {
		if v, ok := from.Get(name); ok {
			t = append(t, wire.Field{Name: name, Value: asLong(v)})
		}
	}
	return t
}

// asLong returns a whole number as a long, which a redeclare matches with any type; see compareArgument.
func asLong(v wire.Value) wire.Value {
	if n := v.ByValue(); n.IsInteger() {
		return wire.Int64(n.Int)
	}
	return v
}

// formerAfter returns the former arguments of an object once next has replaced its present ones.
func formerAfter(replaced []byte, former [][]byte, next wire.Table) [][]byte {
	list := [][]byte{replaced}
	for _, f := range former {
		t, _ := wire.ParseTable(f) // validated before they were stored
		if len(list) < meta.MaxFormer && len(differences(t, next)) > 0 {
			list = append(list, f)
		}
	}
	return list
}
