package auth

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

const (
	// maxCredentials bounds each of the caches of right and wrong passwords. An entry takes about
	// 100 bytes.
	maxCredentials = 4096
	// loginTurns is the number of waiting lines for verifications. maxLoginWait bounds the wait in
	// one.
	loginTurns   = 64
	maxLoginWait = 10 * time.Second
)

// credentials caches the results of password checks. A hash deliberately costs about 20 ms of CPU,
// which thousands of reconnecting clients would otherwise queue for. An entry is an HMAC, keyed per
// process, of name, password and stored hash, so a password change invalidates it. It is safe for
// concurrent use.
//
// A cache miss waits in a line for one of the few hashes that run at a time (see
// meta.VerifyPassword). The user name selects the line, whether or not the user exists. A client
// that guesses one user's passwords thus delays only itself and one in loginTurns other users.
type credentials struct {
	check func(u *meta.User, password string) bool // meta.VerifyPassword
	wait  time.Duration                            // maxLoginWait
	seed  maphash.Seed
	turns [loginTurns]chan struct{} // one semaphore per waiting line

	mu    sync.Mutex
	right map[digest]struct{}
	wrong map[digest]struct{}
	// running holds the verifications in progress. Identical logins share the result.
	running map[digest]*verification
}

// verification is one run of a password hash. right and err are set before done is closed.
type verification struct {
	done  chan struct{}
	right bool
	err   error
}

func newCredentials() *credentials {
	c := &credentials{
		check:   meta.VerifyPassword,
		wait:    maxLoginWait,
		seed:    maphash.MakeSeed(),
		right:   make(map[digest]struct{}),
		wrong:   make(map[digest]struct{}),
		running: make(map[digest]*verification),
	}
	for i := range c.turns {
		c.turns[i] = make(chan struct{}, 1)
	}
	return c
}

// digest returns the cache key of a login. u is nil for an unknown user.
func (c *credentials) digest(name, password string, u *meta.User) digest {
	if u == nil {
		return digestOf(name, password)
	}
	return digestOf(name, password, u.HashAlgorithm, string(u.PasswordHash))
}

// verify reports whether password is u's; u is nil for an unknown name. Refusals are cached and
// shared in both cases, so that timing does not reveal whether the user exists. The only error
// wraps ErrLoginDelayed.
func (c *credentials) verify(name, password string, u *meta.User) (right bool, err error) {
	d := c.digest(name, password, u)
	c.mu.Lock()
	_, right = c.right[d]
	if _, wrong := c.wrong[d]; right || wrong {
		c.mu.Unlock()
		return right, nil
	}
	if v := c.running[d]; v != nil {
		c.mu.Unlock()
		<-v.done
		return v.right, v.err
	}
	v := &verification{done: make(chan struct{})}
	c.running[d] = v
	c.mu.Unlock()

	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.running, d)
		switch {
		case v.err != nil:
		case v.right:
			putBounded(&c.right, maxCredentials, d, struct{}{})
		default:
			putBounded(&c.wrong, maxCredentials, d, struct{}{})
		}
		close(v.done)
	}()
	turn := c.turns[c.line(name)]
	patience := time.NewTimer(c.wait)
	defer patience.Stop()
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
		v.right = c.check(u, password)
	case <-patience.C:
		v.err = Delayed("too many logins are waiting for their passwords to be verified")
	}
	return v.right, v.err
}

// line returns a name's index in turns. Clients cannot predict it.
func (c *credentials) line(name string) int { return int(maphash.String(c.seed, name) % loginTurns) }

// forget empties the caches, so that digests of old passwords do not stay in memory.
func (c *credentials) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.right)
	clear(c.wrong)
}
