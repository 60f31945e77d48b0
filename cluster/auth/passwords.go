package auth

import (
	"context"
	"errors"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/slots"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// maxWrong bounds the wrong passwords that are remembered. An entry takes about 80 bytes.
	maxWrong = 1 << 15
	// maxLoginWait bounds the wait for a slow hash.
	maxLoginWait = time.Minute
)

// errUnchecked means that a password has not had its turn.
var errUnchecked = errors.New("too many logins are waiting for their passwords to be verified")

// passwords checks the passwords of stored users. It is safe for concurrent use.
//
// A right password with a fast hash never waits. A slow hash takes tens of milliseconds, so its
// result is remembered, and a login that needs one passes three lines: one for its name at its
// address, one for its name, and one for a processor, where addresses take turns. However many
// guesses wait, at most one for each name is thus ahead of another user.
//
// A login that must fail, such as one with an unknown name, passes the same lines but hands the
// processor on at once. refusalPace keeps the client from noticing.
type passwords struct {
	check func(u *meta.User, password string) bool // meta.VerifyPassword
	decoy func(password string)                    // meta.VerifyDummy

	slowUsers atomic.Int64  // stored users with a slow hash
	hashes    atomic.Uint64 // slow ones that were computed

	namesAt, names, processors slots.Pool
	pace                       refusalPace

	mu sync.Mutex
	// right has at most one entry for each stored user, by name, so nothing is ever evicted.
	right map[string]digest
	wrong map[digest]int64 // when the refusal may be told, by steady
}

// attempt is a login that needs a slow hash, or must seem to.
type attempt struct {
	name, password string
	source         string
	user           *meta.User // nil if the name is unknown
	digest         digest     // covers the stored hash, so no result outlives a change of password
}

func newPasswords(processors int) *passwords {
	return &passwords{
		check:      meta.VerifyPassword,
		decoy:      meta.VerifyDummy,
		namesAt:    slots.Pool{Size: math.MaxInt, Most: 1},
		names:      slots.Pool{Size: math.MaxInt, Most: 1},
		processors: slots.Pool{Size: slots.SizeFor(processors)},
		pace:       refusalPace{step: firstStep},
		right:      make(map[string]digest),
	}
}

// verify reports whether c has the password of u, which is nil for an unknown name. The only error
// is errUnchecked.
func (p *passwords) verify(ctx context.Context, c Credentials, u *meta.User) (right bool, err error) {
	if len(c.Password) > meta.MaxPasswordLen {
		return false, nil
	}
	if !u.HasSlowHash() {
		right = p.check(u, c.Password)
		if right || p.slowUsers.Load() == 0 { // without slow hashes, every refusal is equally fast
			return right, nil
		}
	}
	a := &attempt{name: c.Name, password: c.Password, user: u, digest: digestOf(c.Name, c.Password, storedSecret(u))}
	v, known := p.recall(a)
	if v.right {
		return true, nil
	}
	a.source = Source(c.Address)
	if c.Crowded {
		if !known {
			p.prepare(a)
		}
		return false, errUnchecked
	}
	if !known {
		if v, err = p.decide(ctx, a); err != nil {
			return false, err
		}
	}
	if !v.right && !sleepUntil(ctx, v.due) {
		return false, errUnchecked
	}
	return v.right, nil
}

// storedSecret changes whenever the password of u is set. u may be nil.
func storedSecret(u *meta.User) string {
	if u == nil {
		return ""
	}
	return u.HashAlgorithm + " " + string(u.PasswordHash)
}

// verdict is the result of an attempt.
type verdict struct {
	right bool
	due   int64 // when a refusal may be told, by steady
}

// decide takes a through the lines. A hash that has begun is finished and remembered even if ctx ends.
func (p *passwords) decide(ctx context.Context, a *attempt) (verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, maxLoginWait)
	defer cancel()
	here := p.namesAt.Take(ctx, slots.Owner{Name: a.source + " " + a.name}, 1)
	if here == nil {
		return verdict{}, errUnchecked
	}
	defer here.Release()
	name := p.names.Take(ctx, slots.Owner{Name: a.name}, 1)
	if name == nil {
		return verdict{}, errUnchecked
	}
	defer name.Release()
	if v, known := p.recall(a); known { // an equal login was ahead in the line
		return v, nil
	}

	due, step, alone := p.pace.join()
	right, began, err := p.hash(ctx, a, alone)
	if err != nil {
		return verdict{}, err
	}
	if !right && !alone {
		// The next guess at this name must not begin sooner because this one has skipped its hash.
		time.Sleep(step - time.Since(began))
	}
	v := verdict{right, due}
	p.remember(a, v)
	return v, nil
}

// hash waits for a processor, and checks the password there. began is the end of the wait.
func (p *passwords) hash(ctx context.Context, a *attempt, alone bool) (right bool, began time.Time, _ error) {
	processor := p.processors.Take(ctx, slots.Owner{Name: a.source}, 1)
	if processor == nil {
		return false, began, errUnchecked
	}
	defer processor.Release()
	began = time.Now()
	if a.user.HasSlowHash() {
		p.hashes.Add(1)
		right = p.check(a.user, a.password)
	} else if alone {
		p.hashes.Add(1)
		p.decoy(a.password)
	}
	if alone {
		p.pace.measured(time.Since(began))
	}
	return right, began, nil
}

// prepare checks the password of a client that cannot wait, so that its next attempt need not. There
// is at most one such goroutine for each stored user, and it waits for maxLoginWait at most.
func (p *passwords) prepare(a *attempt) {
	if !a.user.HasSlowHash() {
		return
	}
	name := p.names.TryTake(slots.Owner{Name: a.name})
	if name == nil {
		return
	}
	go func() {
		defer name.Release()
		ctx, cancel := context.WithTimeout(context.Background(), maxLoginWait)
		defer cancel()
		// A remembered refusal would come sooner than that of an unknown name.
		if right, _, err := p.hash(ctx, a, false); err == nil && right {
			p.remember(a, verdict{right: true})
		}
	}()
}

func (p *passwords) recall(a *attempt) (v verdict, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if d, ok := p.right[a.name]; ok && d == a.digest {
		return verdict{right: true}, true
	}
	v.due, known = p.wrong[a.digest]
	return v, known
}

func (p *passwords) remember(a *attempt, v verdict) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if v.right {
		p.right[a.user.Name] = a.digest
	} else {
		putBounded(&p.wrong, maxWrong, a.digest, v.due)
	}
}

// follow notes the change of one user. Either argument may be nil.
func (p *passwords) follow(before, after *meta.User) {
	if after.HasSlowHash() {
		p.slowUsers.Add(1)
	}
	if !before.HasSlowHash() {
		return
	}
	p.slowUsers.Add(-1)
	if storedSecret(before) != storedSecret(after) {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.right, before.Name)
	}
}

// reset replaces follow for a state that arrives whole.
func (p *passwords) reset(s *meta.State) {
	var slow int64
	for u := range s.Users() {
		if u.HasSlowHash() {
			slow++
		}
	}
	p.slowUsers.Store(slow)
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.right, func(name string, _ digest) bool { return !s.User(name).HasSlowHash() })
}

// sleepUntil waits for a time by steady. It returns false if ctx ends first.
func sleepUntil(ctx context.Context, due int64) bool {
	wait := time.Duration(due - steady())
	return wait <= 0 || tasks.Sleep(ctx, wait)
}
