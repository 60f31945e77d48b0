package api

import (
	"cmp"
	"context"
	"math"
	nethttp "net/http"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/slots"
	"github.com/brokerd/brokerd/internal/tasks"
)

// The sizes of the pools; see package slots.
const (
	// maxCalls is the number of worker slots. Sending a response does not occupy one.
	maxCalls = 32
	// These are the sizes for a listener with enough connections; see newShares.
	maxRequests, reservedRequests = 2 * userRequests, 32
	maxLogins                     = 200
	// leastConnections keeps the pools usable on a tiny listener, where HTTP/2 may carry many requests.
	leastConnections = 64
)

// Limits on the requests of one user, which leave room for other users.
const (
	// userCalls is the number of worker slots; further requests wait.
	userCalls = maxCalls / 4
	// userRequests includes waiting and sending requests; further ones are refused after slots.Patience.
	userRequests = 100
	// userRate is in requests per second. After userBurst, faster requests wait.
	userRate  = 1000
	userBurst = 1000
)

var errTooMany = &problem{nethttp.StatusTooManyRequests, "too_many_requests", "so many requests of this user are under way that this one is refused"}

// shares divides the API among its users. It is safe for concurrent use.
type shares struct {
	strict func() bool // upgrade.HTTPShares is adopted

	logins      slots.Pool // in progress, by address
	laxLogins   slots.Pool // replaces logins unless strict
	requests    slots.Pool // from the login until the response is sent
	laxRequests slots.Pool // replaces requests unless strict
	calls       slots.Pool // worker slots
	answers     slots.Pool // bytes; see maxAnswers

	mu    sync.Mutex
	users map[string]*share // with current or recent requests
}

// newShares divides the connections of a listener, since each request and each waiting login may
// hold one. Together they leave one reserve to administrators, and another to probes.
func newShares(connections int, strict func() bool) *shares {
	connections = max(connections, leastConnections)
	reserve := min(connections/16, reservedRequests)
	rest := connections - 2*reserve
	requests := min(rest*9/10, maxRequests)
	return &shares{
		strict:      strict,
		logins:      slots.Pool{Size: min(rest-requests, maxLogins)},
		laxLogins:   slots.Pool{Size: maxLogins},
		requests:    slots.Pool{Size: requests, Reserve: reserve, Most: userRequests},
		laxRequests: slots.Pool{Size: math.MaxInt, Most: userRequests},
		calls:       slots.Pool{Size: maxCalls, Reserve: userCalls, Most: userCalls},
		answers:     slots.Pool{Size: maxAnswers, Reserve: maxAnswers / 4},
		users:       make(map[string]*share),
	}
}

// enterLogin returns a place for a waiting login, or nil beyond the share of its address.
func (s *shares) enterLogin(address slots.Owner) *slots.Claim {
	if s.strict() {
		return s.logins.TryTake(address)
	}
	return s.laxLogins.TryTake(address)
}

// owner returns whose share the request uses.
func (c *call) owner() slots.Owner {
	switch {
	case c.user == nil: // such requests are short, and include the probes that keep the node in service
		return slots.Owner{Rank: slots.Cluster}
	case c.isAdministrator():
		return slots.Owner{Name: c.user.Key(), Rank: slots.Operator}
	}
	return slots.Owner{Name: c.user.Key()}
}

// share is one user's usage.
type share struct {
	requests int       // guarded by shares.mu
	due      time.Time // the next request's turn at userRate; guarded by shares.mu
}

// enter admits a request of a user, and waits for its turn at userRate. Call leave after the
// response is sent. The error is errTooMany or that of ctx.
func (s *shares) enter(ctx context.Context, user slots.Owner) (leave func(), err error) {
	pool := &s.requests
	if !s.strict() {
		pool = &s.laxRequests
	}
	place := pool.TakeSoon(ctx, user)
	if place == nil {
		return nil, cmp.Or(ctx.Err(), error(errTooMany))
	}
	u, wait := s.count(user.Name)
	leave = func() {
		s.leave(u)
		place.Release()
	}
	if wait > 0 && !tasks.Sleep(ctx, wait) {
		leave()
		return nil, ctx.Err()
	}
	return leave, nil
}

// count adds a request to a user's usage.
func (s *shares) count(user string) (u *share, wait time.Duration) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	u = s.users[user]
	if u == nil {
		u = new(share)
		s.users[user] = u
	}
	u.requests++
	if earliest := now.Add(-userBurst * time.Second / userRate); u.due.Before(earliest) {
		u.due = earliest
	}
	u.due = u.due.Add(time.Second / userRate)
	return u, u.due.Sub(now)
}

// leave ends a request, and forgets users who are idle and not throttled.
func (s *shares) leave(of *share) {
	s.mu.Lock()
	defer s.mu.Unlock()
	of.requests--
	if len(s.users) < 2 {
		return
	}
	for name, u := range s.users {
		if u.requests == 0 && time.Since(u.due) > 0 {
			delete(s.users, name)
		}
	}
}
