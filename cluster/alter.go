package cluster

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// AlterSpec is a request to alter one queue or exchange. The arguments that it does not name stay.
type AlterSpec struct {
	Name         string
	Exchange     bool
	Set          wire.Table
	Remove       []string
	ForgetFormer bool   // also the arguments that this request replaces
	Fingerprint  string // if set, that of an earlier plan, since which the object must not have changed
}

// applyTo returns the complete arguments that s asks for.
func (s *AlterSpec) applyTo(current wire.Table) wire.Table {
	names := slices.Clone(s.Remove)
	for _, f := range s.Set {
		names = append(names, f.Name)
	}
	return withValues(current, names, s.Set)
}

// AlterPlan is a checked AlterSpec.
type AlterPlan struct {
	// One of these is set, to the object as it will be.
	Queue    *meta.Queue
	Exchange *meta.Exchange

	Arguments   []byte   // of that object
	Former      [][]byte // likewise
	Changed     bool     // false if the object is as it should be
	Fingerprint string   // identifies the object and its arguments before the change
	Warnings    []string

	r       resource
	command meta.Command
}

// argumentOwner is a queue or an exchange with its present and former arguments.
type argumentOwner struct {
	resource
	queue     *meta.Queue // nil for an exchange
	exchange  *meta.Exchange
	arguments []byte
	former    [][]byte
}

func queueAsOwner(q *meta.Queue) *argumentOwner {
	return &argumentOwner{resource: resource{kindQueue, q.Name, q.VHost}, queue: q, arguments: q.Arguments, former: q.Former}
}

func exchangeAsOwner(x *meta.Exchange) *argumentOwner {
	return &argumentOwner{resource: resource{kindExchange, x.Name, x.VHost}, exchange: x, arguments: x.Arguments, former: x.Former}
}

func resourceOf(vhost, name string, exchange bool) resource {
	if exchange {
		return resource{kindExchange, name, vhost}
	}
	return resource{kindQueue, name, vhost}
}

// findArgumentOwner returns the object r of s, or nil.
func findArgumentOwner(s *meta.State, r resource) *argumentOwner {
	if q := s.Queue(r.vhost, r.name); q != nil && r.kind == kindQueue {
		return queueAsOwner(q)
	}
	if x := s.Exchange(r.vhost, r.name); x != nil && r.kind == kindExchange {
		return exchangeAsOwner(x)
	}
	return nil
}

// table returns the present arguments.
func (o *argumentOwner) table() wire.Table {
	t, _ := wire.ParseTable(o.arguments) // validated before they were stored
	return t
}

// id tells o from the earlier objects with its name, as far as the metadata can.
func (o *argumentOwner) id(s *meta.State) uint64 {
	if o.queue != nil {
		return o.queue.ID
	}
	return s.VHostIdentity(o.vhost).ID
}

// altered returns the present and the former arguments of o once it has got args.
func (o *argumentOwner) altered(s *meta.State, args wire.Table) (arguments []byte, former [][]byte, _ error) {
	if o.queue != nil {
		c, err := queueAlteration(s, o.queue, args)
		return c.Arguments, c.Former, err
	}
	c, err := exchangeAlteration(s, o.exchange, args)
	return c.Arguments, c.Former, err
}

// plan returns the plan that gives o these present and former arguments.
func (o *argumentOwner) plan(arguments []byte, former [][]byte) *AlterPlan {
	was := meta.ArgumentsDigest(o.arguments, o.former)
	p := &AlterPlan{r: o.resource, Arguments: arguments, Former: former, Changed: meta.ArgumentsDigest(arguments, former) != was}
	if o.queue != nil {
		p.Queue = new(*o.queue)
		p.Queue.Arguments, p.Queue.Former = arguments, former
		p.command = meta.SetQueueArguments{ID: o.queue.ID, Arguments: arguments, Former: former, Replaces: was}
		return p
	}
	p.Exchange = new(*o.exchange)
	p.Exchange.Arguments, p.Exchange.Former = arguments, former
	p.command = meta.SetExchangeArguments{VHost: o.vhost, Name: o.name, Arguments: arguments, Former: former, Replaces: was}
	return p
}

// PlanAlteration makes all checks for s, and changes nothing. The user needs the permissions of a
// declaration with the new arguments. Errors: 403, 404, 405, 406 with the reason, and 541.
func (a *Access) PlanAlteration(s AlterSpec) (*AlterPlan, error) {
	r := resourceOf(a.vhost, CleanName(s.Name), s.Exchange)
	o, err := a.alterable(r)
	if err != nil {
		return nil, err
	}
	state := a.State()
	fingerprint := fmt.Sprintf("%x-%x", o.id(state), meta.ArgumentsDigest(o.arguments, o.former))
	if s.Fingerprint != "" && s.Fingerprint != fingerprint {
		return nil, errArgumentsChanged(r)
	}
	if err := o.checkTypeStays(&s); err != nil {
		return nil, err
	}
	arguments, former, err := o.altered(state, s.applyTo(o.table()))
	if err != nil {
		return nil, err
	}
	if s.ForgetFormer {
		former = nil
	}
	p := o.plan(arguments, former)
	if !bytes.Equal(arguments, o.arguments) {
		if err := a.checkAltered(o, p); err != nil {
			return nil, err
		}
	}
	p.Fingerprint, p.Warnings = fingerprint, a.alterWarnings(o, &s, p)
	return p, nil
}

// alterable returns the object r as it is now, if the user may configure it.
func (a *Access) alterable(r resource) (*argumentOwner, error) {
	if r.kind == kindExchange && r.name == "" {
		return nil, errDefaultExchange
	}
	if err := a.check(auth.Configure, r); err != nil {
		return nil, err
	}
	// A node that is behind could find nothing to do where there is something.
	if err := a.broker.finder.catchUp(r); err != nil {
		return nil, err
	}
	o := findArgumentOwner(a.State(), r)
	if o == nil {
		return nil, errNotFound(r)
	}
	if o.queue != nil {
		return o, a.checkExclusive(o.queue)
	}
	return o, nil
}

// checkTypeStays refuses what s asks of the type. A complete table may leave the type out or name the
// declared one, so the alteration itself would pass over it.
func (o *argumentOwner) checkTypeStays(s *AlterSpec) error {
	v, set := s.Set.Get(argQueueType)
	if slices.Contains(s.Remove, argQueueType) || (set && o.queue != nil && v.Str != o.queue.Type) {
		return errFixed(o.resource, argQueueType)
	}
	return nil
}

// checkAltered makes the checks of a new declaration that depend on the user and the vhost.
func (a *Access) checkAltered(o *argumentOwner, p *AlterPlan) error {
	args, _ := wire.ParseTable(p.Arguments) // just encoded
	target := argDeadLetter
	if o.queue == nil {
		target = alternateExchange
	}
	if err := a.checkTarget(o.resource, args, target); err != nil {
		return err
	}
	// A small change always passes, because a limit may be what the vhost needs.
	if len(p.Arguments) > smallSetting && !hasFullRoom(a.broker, a.vhost) {
		return errPrecondition("cannot alter '%s': "+shareUsedUp, o.name, a.vhost)
	}
	return nil
}

// placingArguments are read only when a queue or the store of an exchange gets its nodes. The same
// holds for their policy keys.
var placingArguments = []string{argLocator, argTargetSize, "x-initial-cluster-size"}

// alterWarnings says where p does less, or more, than s may be meant to.
func (a *Access) alterWarnings(o *argumentOwner, s *AlterSpec, p *AlterPlan) (list []string) {
	current := o.table()
	for _, name := range s.Remove {
		if _, ok := current.Get(name); !ok {
			list = append(list, fmt.Sprintf("%s has no argument %s", o.resource, name))
		}
	}
	settings, _ := a.broker.EffectiveSettings(p.Queue, p.Exchange)
	for _, f := range s.Set {
		if slices.Contains(placingArguments, f.Name) {
			list = append(list, f.Name+" moves no leader and changes no members, because it is read when these are first chosen")
		}
		for _, set := range settings {
			if set.Key == policy.KeyOfArgument(f.Name) && set.Origin.Source == policy.Argument && set.Ignored != "" {
				list = append(list, fmt.Sprintf("%s is stored, but without effect (%s)", f.Name, set.Ignored))
			}
		}
	}
	if n := len(o.former); n > 0 && !s.ForgetFormer && !p.accepts(o.former[n-1]) {
		list = append(list, fmt.Sprintf("the oldest former arguments are no longer accepted, because only %d sets are", meta.MaxFormer))
	}
	return list
}

// accepts reports whether these will be the present or former arguments.
func (p *AlterPlan) accepts(arguments []byte) bool {
	wanted, _ := wire.ParseTable(arguments) // validated before they were stored
	return slices.ContainsFunc(append([][]byte{p.Arguments}, p.Former...), func(encoded []byte) bool {
		t, _ := wire.ParseTable(encoded)
		return len(differences(t, wanted)) == 0
	})
}

// Alter carries out a plan. Errors: 404, 406 if the arguments have changed since, and 541.
func (a *Access) Alter(p *AlterPlan) error {
	if !p.Changed {
		return nil
	}
	var changes []SettingsChange
	if p.Queue != nil {
		changes = append(changes, SettingsChange{VHost: a.vhost, Arguments: map[string][]byte{p.Queue.Name: p.Arguments}})
	}
	err := a.broker.undo.guards.Around(a.context(), func(context.Context) error {
		_, err := a.propose(p.command)
		return err
	}, changes...)
	return clientError(err, p.r)
}

// RestoreFormer lets an object that was declared anew accept the former arguments that it had, and a
// converted queue the type of its first declaration. saved holds the arguments that it had then. It
// leaves alone an object that is missing, has been altered itself, or has other arguments, because
// that is another one. Errors: 403, 406, 541.
func (a *Access) RestoreFormer(name string, exchange bool, saved []byte, former [][]byte) error {
	r, s := resourceOf(a.vhost, name, exchange), a.State()
	o := findArgumentOwner(s, r)
	was, _ := wire.ParseTable(saved) // unreadable ones match only an object without arguments
	retyped := o != nil && o.queue != nil && convertedFrom(o.queue, was)
	if len(former) == 0 && !retyped {
		return nil
	}
	if err := a.check(auth.Configure, r); err != nil {
		return err
	}
	if o == nil || len(o.former) > 0 {
		return nil
	}
	arguments := o.arguments
	if retyped {
		arguments = withValues(o.table(), []string{argQueueType}, was).Encode()
	}
	if o.queue != nil {
		was = ArgumentsOfType(o.queue.Type, was)
	}
	// Other arguments may have changed their types on the way through JSON.
	if slices.ContainsFunc(differences(was, o.table()), policy.Alterable) {
		return nil
	}
	if len(former) == 0 { // older releases can read this, so a downgrade stays possible
		_, err := a.propose(meta.SetQueueArguments{ID: o.queue.ID, Arguments: arguments})
		return clientError(err, r)
	}
	if _, err := alterableNow(s, r, o.arguments); err != nil {
		return err
	}
	_, err := a.propose(o.plan(arguments, former[:min(len(former), meta.MaxFormer)]).command)
	return clientError(err, r)
}

// Converted reports whether q has another type than the one with which it was declared.
func Converted(q *meta.Queue) bool { return convertedFrom(q, queueAsOwner(q).table()) }

// convertedFrom reports whether a conversion can have led from a declaration with args to q.
func convertedFrom(q *meta.Queue, args wire.Table) bool {
	kind := declaredType(args)
	return q.Role() == meta.RoleOrdinary && convertible(q) && kind != q.Type && (kind == typeClassic || kind == typeQuorum)
}
