package auth

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Internal is the name of the [Users] backend.
const Internal = "internal"

// Users is the backend for the users and permissions in the cluster's metadata.
type Users struct {
	state     func() *meta.State
	catchUp   func(context.Context)
	passwords *passwords
	// topicPermissions counts the topic permissions of all users. It is updated before a new state
	// becomes current, so that no check misses a permission that the state contains.
	topicPermissions atomic.Int64
}

// NewUsers returns the backend. state returns this node's current metadata without blocking.
// catchUp waits, for a bounded time, until that includes everything the cluster has committed.
func NewUsers(state func() *meta.State, catchUp func(context.Context)) *Users {
	return &Users{state: state, catchUp: catchUp, passwords: newPasswords(meta.ParallelHashes())}
}

// Name implements Backend.
func (*Users) Name() string { return Internal }

// Login implements Backend. Refusing an unknown user takes as long as refusing a wrong password.
func (b *Users) Login(ctx context.Context, c Credentials) (*Identity, error) {
	u := b.state().User(c.Name)
	valid, err := b.verify(ctx, c, u)
	if err == nil && !valid {
		b.catchUp(ctx) // the user or password may just have been set through another node
	}
	// The user may also have changed while the login waited for its hash.
	if latest := b.state().User(c.Name); err == nil && latest != u {
		u = latest
		valid, err = b.verify(ctx, c, u)
	}
	switch {
	case err != nil:
		return nil, Delayed("%w", err)
	case u == nil:
		return nil, fmt.Errorf("%w: unknown user '%s'", ErrLoginRefused, c.Name)
	case !valid:
		return nil, fmt.Errorf("%w: wrong password for user '%s'", ErrLoginRefused, c.Name)
	}
	grants := &storedGrants{state: b.state, user: u.Name, clientID: c.ClientID}
	return &Identity{Name: u.Name, Tags: slices.Clone(u.Tags), Grants: grants, users: b, atLogin: u}, nil
}

// has reports whether there is a user who can log in with credentials of this kind.
func (b *Users) has(c Credentials) bool {
	u := b.state().User(c.Name)
	return u != nil && (c.Verified || len(u.PasswordHash) > 0)
}

func (b *Users) verify(ctx context.Context, c Credentials, u *meta.User) (bool, error) {
	if c.Verified {
		return u != nil, nil
	}
	return b.passwords.verify(ctx, c, u)
}

// Follow must be called with every change of the metadata, before the new state becomes current.
func (b *Users) Follow(c meta.Change) {
	switch c.Entity().(type) {
	case *meta.User:
		before, _ := c.Before.(*meta.User)
		after, _ := c.After.(*meta.User)
		b.passwords.follow(before, after)
	case *meta.TopicPermission:
		if c.Created() {
			b.topicPermissions.Add(1)
		} else if c.Deleted() {
			b.topicPermissions.Add(-1)
		}
	}
}

// Reset replaces Follow for a state that arrives whole: at startup, or from a Raft snapshot.
func (b *Users) Reset(s *meta.State) {
	b.passwords.reset(s)
	var n int64
	for range s.TopicPermissions() {
		n++
	}
	b.topicPermissions.Store(n)
}
