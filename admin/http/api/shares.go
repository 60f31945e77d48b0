package api

import (
	"context"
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
	// maxRequests and maxLogins each leave some of the listener's connections to others.
	maxRequests, reservedRequests = 2 * userRequests, 32
	maxLogins                     = 200
)

// Limits on the requests of one user, which leave room for other users.
const (
	// userCalls is the number of worker slots; further requests wait.
	userCalls = maxCalls / 4
	// userRequests includes waiting and sending requests; further ones are refused.
	userRequests = 100
	// userRate is in requests per second. After userBurst, faster requests wait.
	userRate  = 1000
	userBurst = 1000
)

var errTooMany = &problem{nethttp.StatusTooManyRequests, "too_many_requests", "so many requests of this user are under way that this one is refused"}

// shares divides the API among its users. It is safe for concurrent use.
type shares struct {
	strict func() bool // upgrade.HTTPShares is adopted

	logins   slots.Pool // in progress, by address
	requests slots.Pool // from the login until the response is sent
	calls    slots.Pool // worker slots
	answers  slots.Pool // bytes; see maxAnswers

	mu    sync.Mutex
	users map[string]*share // with current or recent requests
}

func newShares(strict func() bool) *shares {
	return &shares{
		strict:   strict,
		logins:   slots.Pool{Size: maxLogins},
		requests: slots.Pool{Size: maxRequests, Reserve: reservedRequests},
		calls:    slots.Pool{Size: maxCalls, Reserve: userCalls, Most: userCalls},
		answers:  slots.Pool{Size: maxAnswers, Reserve: maxAnswers / 4},
		users:    make(map[string]*share),
	}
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
	place := s.requests.TryTake(user)
	if place == nil && s.strict() {
		return nil, errTooMany
	}
	u, wait := s.count(user.Name)
	if u == nil {
		place.Release()
		return nil, errTooMany
	}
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

// count adds a request to a user's usage. It returns nil beyond userRequests.
func (s *shares) count(user string) (u *share, wait time.Duration) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	u = s.users[user]
	if u == nil {
		u = new(share)
		s.users[user] = u
	}
	if u.requests >= userRequests {
		return nil, 0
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
