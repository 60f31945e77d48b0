package standby

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
)

// origin says that a vhost of this cluster and one of another cluster belong to the same tenant. A name
// cannot say so, because each side may delete a vhost and give its name away. An origin outlasts its
// vhost on a primary, and then proves that a user has deleted it.
type origin struct {
	Cluster    string
	Own, Their vhostRef
	Adopted    bool // Own was made for rescued messages, and not by the follower
}

// vhostRef is a meta.VHostIdentity that JSON cannot change.
type vhostRef struct {
	Name []byte
	ID   uint64
}

func refOf(v meta.VHostIdentity) vhostRef { return vhostRef{[]byte(v.Name), v.ID} }

func (v vhostRef) identity() meta.VHostIdentity {
	return meta.VHostIdentity{Name: string(v.Name), ID: v.ID}
}

const origins meta.PairNotes[origin] = "origin"

func (o origin) name() string { return fmt.Sprintf("%s %q %d", o.Cluster, o.Their.Name, o.Their.ID) }

// originsOf returns the origins in another cluster, by the vhosts there.
func originsOf(s *meta.State, cluster string) map[meta.VHostIdentity]origin {
	all := map[meta.VHostIdentity]origin{}
	for _, o := range origins.All(s) {
		if o.Cluster == cluster {
			all[o.Their.identity()] = o
		}
	}
	return all
}

// twinsOf returns the other cluster's vhost for each of this one that has an origin there.
func twinsOf(s *meta.State, cluster string) map[meta.VHostIdentity]meta.VHostIdentity {
	all := map[meta.VHostIdentity]meta.VHostIdentity{}
	for their, o := range originsOf(s, cluster) {
		all[o.Own.identity()] = their
	}
	return all
}

// tenantTest returns a function that reports whether a vhost of this cluster is the primary's.
func (f *follower) tenantTest(state *meta.State, h *history) func(own, its *meta.VHost) bool {
	known, twins := f.pair.Known, twinsOf(state, f.pair.Partner)
	for _, o := range h.Origins {
		twins[o.Their.identity()] = o.Own.identity()
	}
	return func(own, its *meta.VHost) bool {
		if known != 0 { // an origin from before a switchover may be outdated
			return its.ID <= known
		}
		if twin, ok := twins[own.Identity()]; ok {
			return twin == its.Identity()
		}
		// An earlier release has only names. A cluster that has never had a queue has nothing to leak.
		return !h.Proven || state.LastID() == 0
	}
}

// noteOrigins stores the origins of the copied vhosts, and deletes those of vhosts that are gone. No
// obsolete vhost may be left.
func (f *follower) noteOrigins(ctx context.Context) error {
	own := f.s.broker.State()
	if !own.Knows(meta.FeatureKeptCopies) {
		return nil
	}
	stored := origins.All(own)
	var changes []meta.Command
	for v := range f.defs.VHosts() {
		o := origin{Cluster: f.pair.Partner, Own: refOf(own.VHostIdentity(v.Name)), Their: refOf(v.Identity())}
		if was := stored[o.name()]; was.Adopted || was.Own.identity() != o.Own.identity() {
			changes = append(changes, origins.Put(o.name(), o))
		}
		delete(stored, o.name())
	}
	for name, o := range stored {
		if f.pair.Remembers && o.Cluster == f.pair.Replaced { // its rescue must find its tenants
			continue
		}
		if o.Adopted || !own.HasVHost(o.Own.identity()) || f.defs.VHost(string(o.Own.Name)) != nil {
			changes = append(changes, origins.Delete(name))
		}
	}
	return f.proposeAll(ctx, changes)
}

// tenant is a vhost whose messages go to the primary.
type tenant struct {
	VHost meta.VHost
	Twin  meta.VHostIdentity // by the sender's origins; without a name if it has none
}

func tenantsOf(s *meta.State, cluster string) map[string]tenant {
	all, twins := map[string]tenant{}, twinsOf(s, cluster)
	for v := range s.VHosts() {
		all[v.Name] = tenant{*v, twins[v.Identity()]}
	}
	return all
}

var errTenantGone = errors.New("its vhost has been deleted")

// vhostResolver finds the primary's vhosts for the tenants of a request.
type vhostResolver struct {
	s       *Service
	r       *request
	origins map[meta.VHostIdentity]origin
	byName  bool // only an earlier release has followed, so neither cluster has origins
	found   map[string]meta.VHostIdentity
}

func (s *Service) resolverOf(r *request) *vhostResolver {
	l := &vhostResolver{s: s, r: r, origins: originsOf(s.broker.State(), r.From.Cluster), found: map[string]meta.VHostIdentity{}}
	l.byName = !r.WentBack && !slices.ContainsFunc(slices.Collect(maps.Values(l.origins)), func(o origin) bool { return !o.Adopted })
	for _, t := range r.Tenants {
		l.byName = l.byName && t.Twin.Name == ""
	}
	return l
}

// vhost returns the place for the contents of the sender's vhost. Errors include errTenantGone.
func (l *vhostResolver) vhost(ctx context.Context, name string) (v meta.VHostIdentity, err error) {
	if v, ok := l.found[name]; ok {
		return v, nil
	}
	state, t := l.s.broker.State(), l.tenant(name)
	v = t.Twin
	if o, ok := l.origins[t.VHost.Identity()]; ok {
		v = o.Own.identity()
	}
	switch {
	case state.HasVHost(v):
	case v.Name != "" && !l.r.WentBack:
		return v, errTenantGone
	case l.byName && state.VHost(name) != nil:
		v = state.VHostIdentity(name)
	default:
		if v, err = l.create(ctx, t); err != nil {
			return v, err
		}
	}
	l.found[name] = v
	return v, nil
}

// tenant returns the sender's. An earlier release sends none, and is taken to have the copied one.
func (l *vhostResolver) tenant(name string) tenant {
	t, sent := l.r.Tenants[name]
	if !sent {
		t.VHost.Name = name
		for their := range l.origins {
			if their.Name == name {
				t.VHost.ID = their.ID
			}
		}
	}
	return t
}

// create makes a vhost in which nobody has permissions, under another name if that of t is taken.
func (l *vhostResolver) create(ctx context.Context, t tenant) (meta.VHostIdentity, error) {
	b := l.s.broker
	v := meta.VHost{Name: t.VHost.Name}
	if l.r.WentBack {
		v = essence(&t.VHost).(meta.VHost)
	}
	for n := 1; b.State().VHost(v.Name) != nil; n++ {
		v = meta.VHost{Name: fmt.Sprintf("%s.rescued-%d", t.VHost.Name, n)}
	}
	done, err := b.Cluster().Propose(ctx, meta.PutVHost{VHost: v})
	if err != nil {
		return meta.VHostIdentity{}, err
	} else if !done.Created {
		return meta.VHostIdentity{}, errChanged
	}
	made := b.State().VHostIdentity(v.Name)
	o := origin{Cluster: l.r.From.Cluster, Own: refOf(made), Their: refOf(t.VHost.Identity()), Adopted: true}
	_, err = b.Meta().Propose(ctx, origins.Put(o.name(), o))
	return made, err
}

// detours describes the vhosts whose contents have gone to another name.
func (l *vhostResolver) detours() (list []string) {
	for name, v := range l.found {
		if v.Name != name {
			list = append(list, fmt.Sprintf("%s is another one at the primary: its messages are in %s",
				describe(&meta.VHost{Name: name}), describe(&meta.VHost{Name: v.Name})))
		}
	}
	return list
}
