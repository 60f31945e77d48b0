package auth

import (
	"context"
	"errors"
	"sync"
)

var (
	// ErrLoginRefused means that the credentials are not valid. Errors that wrap it give the
	// reason, which is for the log and must not be sent to the client.
	ErrLoginRefused = errors.New("login refused")
	// ErrLoginDelayed means that the credentials could not be checked in time. They may be valid.
	ErrLoginDelayed = errors.New("too many logins are waiting for their passwords to be verified")
)

// Credentials are what a client presents to log in.
type Credentials struct {
	Name, Password string
	// Verified means that the listener has already proved Name, for example by a client
	// certificate. Password is then ignored.
	Verified bool
}

// Backend is a source of identities.
type Backend interface {
	// Name identifies the backend. It is printable ASCII, unique in a Chain, and the same on all
	// nodes.
	Name() string
	// Login returns a new Identity with a name and Grants, or an error that wraps ErrLoginRefused
	// or ErrLoginDelayed. It may block, and is called concurrently.
	Login(ctx context.Context, c Credentials) (*Identity, error)
}

// Chain is an ordered list of backends. The zero value refuses every login.
type Chain struct {
	mu       sync.Mutex
	backends []Backend // append-only
}

// Append adds a backend, which is asked after those added earlier.
func (c *Chain) Append(b Backend) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.backends = append(c.backends, b)
}

// Login returns the identity from the first backend that accepts the credentials, or else the last
// refusal. A backend that cannot answer ends the search, so that the identity a client gets does
// not depend on load or outages.
func (c *Chain) Login(ctx context.Context, given Credentials) (id *Identity, err error) {
	c.mu.Lock()
	backends := c.backends
	c.mu.Unlock()
	err = ErrLoginRefused
	for _, b := range backends {
		if id, err = b.Login(ctx, given); err == nil {
			id.Backend = b.Name()
			return id, nil
		}
		if !errors.Is(err, ErrLoginRefused) {
			break
		}
	}
	return nil, err
}
