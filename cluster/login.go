package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/cluster/records/audit"
)

// Backends returns the authentication backends that all listeners share. At first it has only the
// one for the users in the metadata.
func (b *Broker) Backends() *auth.Chain { return &b.backends }

// Watches returns the registry of the work that must end when its identity loses a right.
func (b *Broker) Watches() *auth.Watches { return &b.watches }

// Authenticate logs a client in by password. loopback reports whether the client is on this
// machine, which Options.LoopbackUsers must be. Errors wrap auth.ErrLoginRefused or
// auth.ErrLoginDelayed. A call can take tens of milliseconds, or many seconds when many clients log
// in at once.
func (b *Broker) Authenticate(user, password string, loopback bool) (*auth.Identity, error) {
	return b.Login(b.tasks.Context(), auth.Credentials{Name: user, Password: password, Loopback: loopback})
}

// AuthenticateExternal is like Authenticate for a name that the caller has already verified, for
// example by a client certificate.
func (b *Broker) AuthenticateExternal(user string, loopback bool) (*auth.Identity, error) {
	return b.Login(b.tasks.Context(), auth.Credentials{Name: user, Verified: true, Loopback: loopback})
}

// Login is Authenticate for any credentials. It records the outcome, with the address and protocol
// of the audit.Actor of ctx.
func (b *Broker) Login(ctx context.Context, c auth.Credentials) (*auth.Identity, error) {
	if err := b.AwaitRights(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", auth.ErrLoginDelayed, err)
	}
	id, err := b.backends.Login(ctx, c)
	if err == nil && !c.Loopback && b.OnlyLoopback(id) {
		id, err = nil, fmt.Errorf("%w: user '%s' can only connect via localhost", auth.ErrLoginRefused, id.Name)
	}
	if err == nil {
		b.events.Authenticated(id.Name, nil, events.DetailsIn(ctx))
		b.noteLogin(id, audit.ActorOf(ctx))
	} else if !errors.Is(err, auth.ErrLoginDelayed) {
		b.events.Authenticated(c.ShownName(), err, events.DetailsIn(ctx))
		by := audit.ActorOf(ctx)
		b.records.audit.Refused(c.ShownName(), by.Address, by.Protocol, err)
	}
	return id, err
}

// AwaitRights waits, for at most CommitTimeout, until the users that this node knows are current.
func (b *Broker) AwaitRights(ctx context.Context) error {
	if b.cluster.Current() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, b.opts.CommitTimeout)
	defer cancel()
	return b.cluster.AwaitRights(ctx.Done())
}

// OnlyLoopback reports whether id may log in only from this machine. As in RabbitMQ, that goes by
// the name, whatever the backend.
func (b *Broker) OnlyLoopback(id *auth.Identity) bool {
	return slices.Contains(b.opts.LoopbackUsers, id.Name)
}

// readIndex waits until this node has applied what the cluster has committed. If the cluster does
// not answer within CommitTimeout, the caller proceeds with the local state.
func (b *Broker) readIndex(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, b.opts.CommitTimeout)
	defer cancel()
	_ = b.cluster.Meta().ReadIndex(ctx)
}

// ConnectionsOf returns the IDs of the connections that user has open on this node.
func (b *Broker) ConnectionsOf(user *auth.Identity) map[uint64]bool {
	key := user.Key()
	return b.usage.connections(func(a *Access) bool { return a.user.Key() == key })
}
