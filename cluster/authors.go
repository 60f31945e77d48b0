package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
)

// Authors decides with whose rights shovels and upstreams run. They are parameters that the cluster
// acts on for their author. The packages that run them are above this one, and register their
// checks here. It is safe for concurrent use.
type Authors struct {
	cluster  *membership.Cluster
	users    *auth.Users
	backends *auth.Chain
	watches  *auth.Watches

	checks sync.Map // by component; see CheckParameters
}

type (
	authorKey   struct{}
	holdBackKey struct{}
	topologyKey struct{}
)

// Topology is what a link is checked against. The Broker is the current one.
type Topology interface {
	State() *meta.State
	Routes(vhost string) *routing.VHost
}

// WithTopology returns a context in which Authorize checks links against t.
func WithTopology(ctx context.Context, t Topology) context.Context {
	return context.WithValue(ctx, topologyKey{}, t)
}

// WithAuthor returns a context in which PutParameter enables shovels and upstreams for a. Without
// an author it stores them disabled.
func WithAuthor(ctx context.Context, a meta.Author) context.Context {
	return context.WithValue(ctx, authorKey{}, a)
}

// HoldBack returns a context in which PutParameter stores shovels and upstreams disabled and
// unchecked, whatever the author.
func HoldBack(ctx context.Context) context.Context {
	return context.WithValue(ctx, holdBackKey{}, true)
}

// CheckParameters makes PutParameter record the author of a component's parameters, and refuse
// those for which check returns an error, which should be an *ArgumentError. check may clear the
// author, to have the parameter stored disabled. Its Topology is nil for the current one.
func (au *Authors) CheckParameters(component string, check func(*meta.Parameter, Topology) error) {
	au.checks.Store(component, check)
}

// Authored reports whether the parameters of a component act only if they are enabled.
func (au *Authors) Authored(component string) bool {
	_, ok := au.checks.Load(component)
	return ok
}

// Authorize checks p as PutParameter does for the author of ctx, and sets p.Author and p.Revision.
// While a node of an earlier release is in the cluster, p stays disabled.
func (au *Authors) Authorize(ctx context.Context, p *meta.Parameter) error {
	p.Author, p.Revision, p.Moved = meta.Author{}, 0, 0
	check, ok := au.checks.Load(p.Component)
	if !ok || p.VHost == "" || ctx.Value(holdBackKey{}) != nil {
		return nil
	}
	if p.Author, _ = ctx.Value(authorKey{}).(meta.Author); !p.Enabled() {
		return nil
	}
	topology, _ := ctx.Value(topologyKey{}).(Topology)
	err := check.(func(*meta.Parameter, Topology) error)(p, topology)
	if err != nil || au.cluster.State().Require(meta.FeatureJobs) != nil {
		p.Author = meta.Author{}
	}
	if p.Enabled() {
		p.Revision = rand.Uint64()
	}
	return err
}

// IdentityOf returns the identity under which the cluster acts for an author. That of an
// administrator may do everything and keep any user-id. Other authors have their current
// permissions in their own backend, which must know them without a secret.
func (au *Authors) IdentityOf(ctx context.Context, a meta.Author) (*auth.Identity, error) {
	if a.Administrator {
		// "none" is what RabbitMQ lists as the user of such connections.
		return &auth.Identity{Name: "none", Backend: linkBackend, Tags: []string{impersonator}, Grants: allGrants{}}, nil
	}
	if !auth.IsStoredKey(a.Name) {
		id, err := au.backends.Recall(ctx, a.Name)
		if errors.Is(err, auth.ErrLoginRefused) {
			err = fmt.Errorf("%w; name a user and a password in the URI", err)
		}
		return id, err
	}
	id, err := au.users.Login(ctx, auth.Credentials{Name: a.Name, Verified: true})
	if err == nil {
		id.Backend = auth.Internal
	}
	return id, err
}

// ErrAuthor is the cause of the errors of Authors.While that blame the author. It begins their texts.
var ErrAuthor = errors.New("its author")

// While is auth.Watches.While for the right to set a link in vhost. It watches only stored
// users. The links of administrators belong to the cluster, and other backends may tell a user's
// tags only during a login.
func (au *Authors) While(ctx context.Context, a meta.Author, vhost string) (_ context.Context, stop func(), _ error) {
	if a.Administrator || a.Name == "" || !auth.IsStoredKey(a.Name) {
		return ctx, func() {}, nil
	}
	id, err := au.IdentityOf(ctx, a)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %s", ErrAuthor, auth.Cause(err))
	}
	ctx, stop = au.watches.While(ctx, id, func(now *auth.Identity) error {
		switch {
		case slices.Contains(now.Tags, "administrator"):
		case !now.AllowsVHost(vhost):
			return fmt.Errorf("%w '%s' has no access to vhost '%s'", ErrAuthor, a.Name, vhost)
		case !slices.Contains(now.Tags, "policymaker") && !au.backends.LendsTags():
			return fmt.Errorf("%w '%s' lacks the tag policymaker", ErrAuthor, a.Name)
		}
		return nil
	})
	return ctx, stop, nil
}

// linkBackend is the backend of the links that administrators have set.
const linkBackend = "link"

// allGrants allows everything. Unlike auth.Identity.Elevate, it opens no exclusive queue.
type allGrants struct{}

func (allGrants) AllowsVHost(string) bool                                { return true }
func (allGrants) Allows(auth.Operation, auth.Resource) bool              { return true }
func (allGrants) AllowsSome(auth.Operation, string) bool                 { return true }
func (allGrants) AllowsTopic(auth.Operation, auth.Resource, []byte) bool { return true }

// DisabledWarning returns a warning if p is stored as a disabled shovel or upstream, or "".
func (au *Authors) DisabledWarning(p *meta.Parameter) string {
	s := au.cluster.State()
	if p = s.Parameter(p.VHost, p.Component, p.Name); p == nil || p.Enabled() || !au.Authored(p.Component) {
		return ""
	}
	warning := fmt.Sprintf("%s '%s' in vhost '%s' is stored disabled; its status says how to start it", p.Component, p.Name, p.VHost)
	if err := s.Require(meta.FeatureJobs); err != nil {
		warning += " once all nodes are upgraded"
	}
	return warning
}
