package cluster

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Admin changes definitions for an operator: vhosts, users, permissions, policies, limits,
// parameters and topology. It is a client of the Broker, as an Access is, and is safe for
// concurrent use.
//
// Its operations do not authorize their caller; the admin API does. They return *ArgumentError for
// invalid input, *meta.NameError for a missing or protected entity, and package meta's errors for a
// change that could not be committed. On success the change is in effect on this node.
type Admin struct {
	broker    *Broker
	names     nameLocks
	newVHosts creations
	draft     *Draft // nil unless the changes go to a draft
}

// state returns the metadata against which changes are checked.
func (ad *Admin) state() *meta.State {
	if ad.draft != nil {
		return ad.draft.State()
	}
	return ad.broker.State()
}

// nameLocks serializes this node's read-modify-write operations, such as setting a user's tags, so
// that none undoes another. The locks are striped by name so that an import can run in parallel.
type nameLocks [64]tasks.Mutex

var nameSeed = maphash.MakeSeed()

// lock locks name. A caller must not hold two locks, since two names may share one.
func (l *nameLocks) lock(name string) (unlock func()) {
	m := &l[maphash.String(nameSeed, name)%uint64(len(l))]
	m.Lock()
	return m.Unlock
}

// put commits c unless one of the checks has failed.
func (ad *Admin) put(ctx context.Context, c meta.Command, checks ...error) (created bool, err error) {
	if err := cmp.Or(checks...); err != nil {
		return false, err
	}
	if ad.draft != nil {
		r, err := ad.draft.add(c)
		return r.Created, err
	}
	r, err := ad.broker.cluster.Propose(ad.broker.records.countCascade(c).in(ctx), c)
	return r.Created, err
}

// guarded is UndoGuards.Around. A draft gets its guards as a whole, from the caller of Commit.
func (ad *Admin) guarded(ctx context.Context, commit func(context.Context) error, changes ...SettingsChange) error {
	if ad.draft != nil {
		return commit(ctx)
	}
	return ad.broker.undo.guards.Around(ctx, commit, changes...)
}

// commit is put for a command that creates nothing.
func (ad *Admin) commit(ctx context.Context, c meta.Command, checks ...error) error {
	_, err := ad.put(ctx, c, checks...)
	return err
}

// PutVHost creates a vhost or replaces its properties.
func (ad *Admin) PutVHost(ctx context.Context, v meta.VHost) (created bool, err error) {
	done, err := ad.reserveVHost(ctx, v.Name)
	if err != nil {
		return false, err
	}
	defer done()
	if err := CheckVHost(&v); err != nil {
		return false, err
	}
	if err := ad.admitTags(ctx, "vhost", v.Tags); err != nil {
		return false, err
	}
	var changes []SettingsChange
	if v.Policies != meta.PoliciesUnsettled {
		changes = append(changes, SettingsChange{VHost: v.Name, Merge: new(v.MergesPolicies())})
	}
	err = ad.guarded(ctx, func(ctx context.Context) (err error) {
		created, err = ad.put(ctx, meta.PutVHost{VHost: v})
		return err
	}, changes...)
	if err == nil && ad.draft == nil && v.Name == ad.broker.events.VHost() {
		ad.broker.declareEventExchanges(ctx)
	}
	if err == nil && created {
		err = ad.SeedVHost(ctx, v.Name)
	}
	return created, err
}

// DeleteVHost deletes a vhost with everything in it, and closes its connections with 320. A
// protected one is refused.
func (ad *Admin) DeleteVHost(ctx context.Context, name string) error {
	if err := ad.commit(ctx, meta.DeleteVHost{Name: name}); err != nil {
		return err
	}
	return ad.Thaw(ctx, UnfinishedRestore{VHost: name})
}

// PutUser creates a user or replaces its secret and tags. Hashing may take tens of milliseconds.
func (ad *Admin) PutUser(ctx context.Context, name string, s Secret, tags []string) (created bool, err error) {
	u, err := ad.NewUser(ctx, name, s, tags)
	if err != nil {
		return false, err
	}
	return ad.StoreUser(ctx, u)
}

// NewUser is the first half of PutUser: it checks a user and hashes its password.
func (ad *Admin) NewUser(ctx context.Context, name string, s Secret, tags []string) (u meta.User, err error) {
	s = ad.tolerate(ctx, name, s)
	if err := CheckUser(name, s, tags); err != nil {
		return u, err
	}
	if err := ad.admitTags(ctx, "user", tags); err != nil {
		return u, err
	}
	u = meta.User{Name: name, Tags: slices.Clone(tags)}
	u.PasswordHash, u.HashAlgorithm, err = s.stored(ad.PasswordHash())
	return u, err
}

// StoreUser is the second half of PutUser. u must come from NewUser.
func (ad *Admin) StoreUser(ctx context.Context, u meta.User) (created bool, err error) {
	defer ad.names.lock(u.Name)()
	if ad.state().User(u.Name) == nil {
		// An interrupted deletion may have left limits behind.
		if err := ad.clearUserLimits(ctx, u.Name); err != nil {
			return false, err
		}
	}
	return ad.put(ctx, meta.PutUser{User: u})
}

// SetUserSecret replaces a user's password. The old one stops working at once, but open connections
// stay. Hashing may take tens of milliseconds.
func (ad *Admin) SetUserSecret(ctx context.Context, name string, s Secret) error {
	s = ad.tolerate(ctx, name, s)
	hash, algorithm, err := s.stored(ad.PasswordHash())
	if err != nil {
		return err
	}
	return ad.editUser(ctx, name, func(u *meta.User) { u.PasswordHash, u.HashAlgorithm = hash, algorithm })
}

// SetUserTags replaces a user's tags, with immediate effect.
func (ad *Admin) SetUserTags(ctx context.Context, name string, tags []string) error {
	if err := ad.admitTags(ctx, "user", tags); err != nil {
		return err
	}
	return ad.editUser(ctx, name, func(u *meta.User) { u.Tags = slices.Clone(tags) })
}

// editUser replaces a part of a user.
func (ad *Admin) editUser(ctx context.Context, name string, edit func(*meta.User)) error {
	defer ad.names.lock(name)()
	old := ad.state().User(name)
	if old == nil {
		return &meta.NameError{Err: meta.ErrNoUser, Name: name}
	}
	u := *old
	edit(&u)
	return ad.commit(ctx, meta.PutUser{User: u})
}

// DeleteUser deletes a user with its permissions and limits, and closes its connections with 320.
func (ad *Admin) DeleteUser(ctx context.Context, name string) error {
	defer ad.names.lock(name)()
	if err := ad.commit(ctx, meta.DeleteUser{Name: name}); err != nil {
		return err
	}
	return ad.clearUserLimits(ctx, name)
}

func (ad *Admin) clearUserLimits(ctx context.Context, user string) error {
	return ad.setLimits(ctx, limitsParameter(UserLimitsComponent, user), nil)
}

// SetPermission sets a user's permission patterns in a vhost. They apply to open connections at
// once.
func (ad *Admin) SetPermission(ctx context.Context, p meta.Permission) (created bool, err error) {
	if err := CheckCost(ctx, ad.state(), &p); err != nil {
		return false, err
	}
	return ad.put(ctx, meta.SetPermission{Permission: p}, CheckPermission(&p))
}

// ClearPermission removes a user's permission in a vhost, if any. The user's connections stay open,
// but every later permission check fails.
func (ad *Admin) ClearPermission(ctx context.Context, user, vhost string) error {
	return ad.commit(ctx, meta.ClearPermission{User: user, VHost: vhost}, needUser(ad.state(), user), needVHost(ad.state(), vhost))
}

// SetTopicPermission restricts the routing keys with which a user may publish and bind on a topic
// exchange, which need not exist. In the patterns, {username} and {vhost} match those names
// literally.
func (ad *Admin) SetTopicPermission(ctx context.Context, p meta.TopicPermission) (created bool, err error) {
	if err := CheckCost(ctx, ad.state(), &p); err != nil {
		return false, err
	}
	return ad.put(ctx, meta.SetTopicPermission{TopicPermission: p}, CheckTopicPermission(&p))
}

// ClearTopicPermission removes a user's restriction on one exchange, if any.
func (ad *Admin) ClearTopicPermission(ctx context.Context, user, vhost, exchange string) error {
	return ad.commit(ctx, meta.ClearTopicPermission{User: user, VHost: vhost, Exchange: exchange}, needUser(ad.state(), user), needVHost(ad.state(), vhost))
}

// ClearTopicPermissions removes a user's restrictions on all exchanges of a vhost.
func (ad *Admin) ClearTopicPermissions(ctx context.Context, user, vhost string) error {
	return ad.commit(ctx, meta.ClearTopicPermission{User: user, VHost: vhost, All: true}, needUser(ad.state(), user), needVHost(ad.state(), vhost))
}

// PutPolicy creates or replaces a policy or operator policy. See CheckPolicy for errors.
func (ad *Admin) PutPolicy(ctx context.Context, p meta.Policy) (created bool, err error) {
	if err := CheckCost(ctx, ad.state(), &p); err != nil {
		return false, err
	}
	if err := CheckPolicy(ctx, &p); err != nil {
		return false, err
	}
	if err := checkShare(ctx, ad.broker, p.VHost, &p); err != nil {
		return false, err
	}
	change := SettingsChange{VHost: p.VHost, Policies: []policy.Step{{After: &p}}}
	err = ad.guarded(ctx, func(ctx context.Context) (err error) {
		created, err = ad.put(ctx, meta.PutPolicy{Policy: p})
		return err
	}, change)
	return created, err
}

// DeletePolicy deletes a policy, or an operator policy.
func (ad *Admin) DeletePolicy(ctx context.Context, vhost, name string, operator bool) error {
	change := SettingsChange{VHost: vhost, Policies: []policy.Step{{Before: &meta.Policy{Name: name, Operator: operator}}}}
	return ad.guarded(ctx, func(ctx context.Context) error {
		return ad.commit(ctx, meta.DeletePolicy{VHost: vhost, Name: name, Operator: operator})
	}, change)
}

func needUser(s *meta.State, name string) error {
	if s.User(name) == nil {
		return &meta.NameError{Err: meta.ErrNoUser, Name: name}
	}
	return nil
}

func needVHost(s *meta.State, name string) error {
	if s.VHost(name) == nil {
		return &meta.NameError{Err: meta.ErrNoVHost, Name: name}
	}
	return nil
}
