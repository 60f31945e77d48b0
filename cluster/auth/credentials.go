package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"hash/maphash"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

const (
	// maxCredentials bounds the cache of right passwords, and that of wrong ones, in entries of some 100 bytes.
	maxCredentials = 4096
	// loginTurns is how many lines there are for verifications, and maxLoginWait how long anybody stands in one.
	loginTurns   = 64
	maxLoginWait = 10 * time.Second
)

// credentials remembers which passwords were found right or wrong, because a password hash costs some 20 ms of a core on purpose and
// clients that reconnect by the thousand would otherwise queue up for it. It holds digests, keyed with a secret of this process,
// of a login together with the stored hash that it is verified against: once the user has another hash, the digest is another,
// so no entry outlives the password. Safe for concurrent use.
//
// What it does not know waits in a line for one of the few verifications that run at a time (see meta.VerifyPassword). The name of the
// user decides which line that is, whether there is such a user or not. So somebody who tries many passwords is in the way of himself, and
// of one in loginTurns others.
type credentials struct {
	secret [sha256.Size]byte
	check  func(u *meta.User, password string) bool // meta.VerifyPassword
	wait   time.Duration                            // maxLoginWait
	seed   maphash.Seed
	turns  [loginTurns]chan struct{} // each holds one element while somebody has the turn

	mu    sync.Mutex
	right map[digest]struct{}
	wrong map[digest]struct{}
	// running are the verifications under way: those who ask the same meanwhile share the answer.
	running map[digest]*verification
}

// digest stands for a user name, a password, and the stored hash.
type digest [sha256.Size]byte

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
	rand.Read(c.secret[:]) // never fails
	return c
}

// digest returns the digest of a login; u is what the state has under this name, nil for nothing.
func (c *credentials) digest(name, password string, u *meta.User) (d digest) {
	h := hmac.New(sha256.New, c.secret[:])
	write := func(part []byte) {
		var n [8]byte
		binary.BigEndian.PutUint64(n[:], uint64(len(part)))
		h.Write(n[:])
		h.Write(part)
	}
	write([]byte(name))
	write([]byte(password))
	if u != nil {
		write([]byte(u.HashAlgorithm))
		write(u.PasswordHash)
	}
	h.Sum(d[:0])
	return d
}

// verify says whether password is that of u, which is what the state has under name, nil for nothing. Refusals are remembered, and
// shared while they are computed, whether u exists or not, so that the time does not tell which. The error is ErrLoginDelayed.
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
			remember(c.right, d)
		default:
			remember(c.wrong, d)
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
		v.err = ErrLoginDelayed
	}
	return v.right, v.err
}

// line returns the place in turns of a user name, which nobody can foresee.
func (c *credentials) line(name string) int { return int(maphash.String(c.seed, name) % loginTurns) }

// remember adds d, in the place of any other if there are too many.
func remember(known map[digest]struct{}, d digest) {
	if len(known) >= maxCredentials {
		for other := range known {
			delete(known, other)
			break
		}
	}
	known[d] = struct{}{}
}

// forget drops everything, so that digests of what was deleted or changed do not stay for ever.
func (c *credentials) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.right)
	clear(c.wrong)
}
