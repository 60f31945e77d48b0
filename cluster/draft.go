package cluster

import (
	"context"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// Draft collects changes of definitions, which Commit then makes as one. Each is checked like a single
// change, against the state that the earlier ones would leave. Until Commit, the cluster is untouched.
//
// The methods of Admin for vhosts, users, permissions, policies, limits and parameters add to the draft.
// Exchanges, queues and bindings need the user's permissions, and have the errors that a client would
// get. After an error the draft is as before, or has the first part of that change.
//
// One goroutine may use a Draft.
type Draft struct {
	Admin
	user *auth.Identity // nil may do everything
	base *meta.State
	next *meta.Draft

	commands []drafted
	// groups are the replica groups that new queues need, by their IDs in next.
	groups map[uint64]meta.DeclareReplicaGroup
	// effect and strictEffect are the same digest, without and with the new objects.
	effect, strictEffect meta.Effect
	compiled             map[string]*policies // of next, by vhost; see policiesOf
	redirected           *[]*meta.Queue       // caches Redirected
	shortOfMemory        *string              // caches vhostWithoutRoom
}

// drafted is a command of a Draft.
type drafted struct {
	command meta.Command
	changes []meta.Change // that it has made to the draft
	seed    bool          // it is among the defaults of a new vhost
}

// NewDraft returns a draft on top of s, which must be a state of b. A nil user may do everything.
func (b *Broker) NewDraft(s *meta.State, user *auth.Identity) *Draft {
	d := &Draft{user: user, base: s, next: meta.NewDraft(s), strictEffect: meta.Effect{Creations: true},
		groups: map[uint64]meta.DeclareReplicaGroup{}, compiled: map[string]*policies{}}
	d.broker, d.draft = b, d
	return d
}

// State returns the metadata as the draft would leave it. It changes with the draft.
func (d *Draft) State() *meta.State { return d.next.State() }

// Len returns the number of commands. It is a mark for ChangesSince.
func (d *Draft) Len() int { return len(d.commands) }

// ChangesSince returns what the commands since a mark do, with their cascades.
func (d *Draft) ChangesSince(mark int) (list []meta.Change) {
	for _, c := range d.commands[mark:] {
		list = append(list, c.changes...)
	}
	return list
}

// Effect returns a digest of the objects that the draft replaces or deletes; see meta.Effect.
func (d *Draft) Effect() uint64 { return d.effect.Sum }

// add applies c to the draft, and keeps it if it changes something.
func (d *Draft) add(c meta.Command) (meta.Result, error) {
	r, err := d.next.Apply(c)
	changes := d.next.Changes()
	if err != nil || len(changes) == 0 {
		return r, err
	}
	if group, ok := c.(meta.DeclareReplicaGroup); ok {
		d.groups[r.Group.ID] = group
		return r, nil
	}
	d.commands = append(d.commands, drafted{command: c, changes: changes})
	d.effect.Add(c, changes)
	d.strictEffect.Add(c, changes)
	switch e := changes[0].Entity().(type) {
	case *meta.Policy:
		delete(d.compiled, e.VHost)
	case *meta.VHost:
		delete(d.compiled, e.Name)
	}
	return r, nil
}

// policiesOf returns a resolver for the policies that a vhost has in the draft.
func (d *Draft) policiesOf(vhost string) *policies {
	if p := d.compiled[vhost]; p != nil {
		return p
	}
	b, s := d.broker, d.State()
	b.mu.RLock()
	rules := b.policies.rules
	b.mu.RUnlock()
	v := s.VHost(vhost)
	live := policy.NewLive(v != nil && v.MergesPolicies())
	live.Rules = rules
	var steps []policy.Step
	for p := range s.PoliciesIn(vhost) {
		steps = append(steps, policy.Step{After: p})
	}
	live.Change(steps) // the broker logs the problems when it applies them
	p := &policies{byVHost: map[string]*policy.Live{vhost: live}, log: b.log, rules: rules, defaultUndo: b.policies.defaultUndo}
	p.freezer.restores = UnfinishedRestores(s)
	d.compiled[vhost] = p
	return p
}

// access is Broker.Act for the draft.
func (d *Draft) access(ctx context.Context, vhost string) (*Access, error) {
	if err := needVHost(d.State(), vhost); err != nil {
		return nil, err
	}
	user := d.user
	if user == nil {
		user = auth.Identity{Name: membership.ActorOf(ctx)}.Elevate()
	}
	if !user.AllowsVHost(vhost) {
		return nil, errVHostRefused(user, vhost)
	}
	return &Access{broker: d.broker, user: user, vhost: vhost, conn: connection{broker: d.broker}, ctx: ctx, draft: d}, nil
}

// PutVHost is Admin.PutVHost.
func (d *Draft) PutVHost(ctx context.Context, v meta.VHost) (created bool, err error) {
	first := len(d.commands)
	created, err = d.Admin.PutVHost(ctx, v)
	for i := first + 1; i < len(d.commands); i++ {
		d.commands[i].seed = true
	}
	return created, err
}

// DeclareExchange adds an exchange, or compares s with the one that exists.
func (d *Draft) DeclareExchange(ctx context.Context, vhost string, s ExchangeSpec) error {
	a, err := d.access(ctx, vhost)
	if err != nil {
		return err
	}
	return a.DeclareExchange(s)
}

// DeleteExchange deletes an exchange with its bindings, if it exists.
func (d *Draft) DeleteExchange(ctx context.Context, vhost, name string) error {
	a, err := d.access(ctx, vhost)
	if err != nil {
		return err
	}
	return a.DeleteExchange(name, false)
}

// DeclareQueue adds a queue that is not exclusive, or compares s with the one that exists.
func (d *Draft) DeclareQueue(ctx context.Context, vhost string, s QueueSpec) error {
	a, r, err := d.configure(ctx, kindQueue, vhost, s.Name)
	if err != nil {
		return err
	}
	s.dropUndefinedType()
	if q := d.State().Queue(vhost, s.Name); q != nil {
		_, err = checkQueueEquivalence(q, &s, a.conn)
		return err
	}
	_, _, err = a.createQueue(r, &s, false)
	return err
}

// DeleteQueue deletes a queue, if it exists. Undo keeps its messages if that is on for the queue
// before the draft or in it.
func (d *Draft) DeleteQueue(ctx context.Context, vhost, name string) error {
	a, _, err := d.configure(ctx, kindQueue, vhost, name)
	q := d.State().Queue(vhost, name)
	if err != nil || q == nil {
		return err
	}
	if err := a.checkExclusive(q); err != nil {
		return err
	}
	c := d.broker.deletionOf(q)
	if mayShelve(d.State(), q) {
		set, _ := d.policiesOf(vhost).currentSettings(d.State(), *q)
		c.Shelve = max(c.Shelve, shelveFor(set))
	}
	_, err = d.add(c)
	return err
}

// configure opens a vhost, and checks the permission to configure a queue or an exchange in it.
func (d *Draft) configure(ctx context.Context, kind, vhost, name string) (*Access, resource, error) {
	r := resource{kind, name, vhost}
	a, err := d.access(ctx, vhost)
	if err != nil {
		return nil, r, err
	}
	return a, r, a.check(auth.Configure, r)
}

// AlterQueue gives a queue the arguments args; see QueueAlteration.
func (d *Draft) AlterQueue(ctx context.Context, vhost, name string, args wire.Table) error {
	return d.alter(ctx, resource{kindQueue, name, vhost}, args)
}

// AlterExchange is AlterQueue for an exchange.
func (d *Draft) AlterExchange(ctx context.Context, vhost, name string, args wire.Table) error {
	return d.alter(ctx, resource{kindExchange, name, vhost}, args)
}

func (d *Draft) alter(ctx context.Context, r resource, args wire.Table) error {
	a, _, err := d.configure(ctx, r.kind, r.vhost, r.name)
	if err != nil {
		return err
	}
	o := findArgumentOwner(d.State(), r)
	if o == nil {
		return errNotFound(r)
	}
	arguments, former, err := o.altered(d.State(), args)
	if err != nil {
		return err
	}
	p := o.plan(arguments, former)
	if err := a.checkAltered(o, p); err != nil {
		return err
	}
	_, err = d.add(p.command)
	return err
}

// Bind adds a binding unless it exists.
func (d *Draft) Bind(ctx context.Context, b meta.Binding) error {
	a, err := d.access(ctx, b.VHost)
	if err != nil {
		return err
	}
	args, err := storedArguments(b.Arguments, destination(&b))
	if err != nil {
		return err
	}
	return a.bind(&b, args)
}

// Unbind deletes a binding if it exists. Its arguments are compared as for Admin.Unbind.
func (d *Draft) Unbind(ctx context.Context, b meta.Binding) error {
	a, err := d.access(ctx, b.VHost)
	if err != nil {
		return err
	}
	return a.unbind(&b)
}

// SetOwner gives an object of the draft to an owner; see meta.SetManagedBy. For an exchange, a queue or
// a binding, the user needs the permission to declare it.
func (d *Draft) SetOwner(ctx context.Context, object meta.Entity, owner string) (err error) {
	switch e := object.(type) {
	case *meta.Exchange:
		_, _, err = d.configure(ctx, kindExchange, e.VHost, e.Name)
	case *meta.Queue:
		_, _, err = d.configure(ctx, kindQueue, e.VHost, e.Name)
	case *meta.Binding:
		err = d.Bind(ctx, *e)
	}
	if err == nil {
		_, err = d.add(meta.SetManagedBy{Object: object, Name: owner})
	}
	return err
}
