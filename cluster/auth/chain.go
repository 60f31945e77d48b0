package auth

import (
	"context"
	"errors"
	"slices"
	"sync"
)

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

// Backend returns the backend with this name, or nil.
func (c *Chain) Backend(name string) Backend {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.backends, func(b Backend) bool { return b.Name() == name }); i >= 0 {
		return c.backends[i]
	}
	return nil
}

// Login returns the identity from the first backend that accepts the credentials, or else the last
// refusal. A backend that cannot answer ends the search, so that the identity a client gets does
// not depend on load or outages.
func (c *Chain) Login(ctx context.Context, given Credentials) (id *Identity, err error) {
	c.mu.Lock()
	backends := c.backends
	c.mu.Unlock()
	claims := func(b Backend) bool { c, ok := b.(Claimer); return ok && c.Claims(given) }
	token := given.Bearer || slices.ContainsFunc(backends, claims)
	err = ErrLoginRefused
	for _, b := range backends {
		if _, claimer := b.(Claimer); claimer != token {
			continue
		}
		given.Trace.of(b)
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
