package api

import (
	"context"
	nethttp "net/http"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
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

// shares tracks the users with current or recent requests. It is safe for concurrent use.
type shares struct {
	mu    sync.Mutex
	users map[string]*share
}

// share is one user's usage.
type share struct {
	requests int           // guarded by shares.mu
	due      time.Time     // the next request's turn at userRate; guarded by shares.mu
	calls    chan struct{} // semaphore for userCalls
}

// enter waits for one of the user's worker slots. Call done after the work, and leave after the
// response is sent. The error is errTooMany or that of ctx.
func (s *shares) enter(ctx context.Context, user string) (done, leave func(), err error) {
	now := time.Now()
	s.mu.Lock()
	u := s.users[user]
	if u == nil {
		if s.users == nil {
			s.users = make(map[string]*share)
		}
		u = &share{calls: make(chan struct{}, userCalls)}
		s.users[user] = u
	}
	if u.requests >= userRequests {
		s.mu.Unlock()
		return nil, nil, errTooMany
	}
	u.requests++
	if earliest := now.Add(-userBurst * time.Second / userRate); u.due.Before(earliest) {
		u.due = earliest
	}
	u.due = u.due.Add(time.Second / userRate)
	wait := u.due.Sub(now)
	s.mu.Unlock()
	leave = func() { s.leave(u) }
	if wait > 0 {
		if !tasks.Sleep(ctx, wait) {
			leave()
			return nil, nil, ctx.Err()
		}
	}
	select {
	case u.calls <- struct{}{}:
		return func() { <-u.calls }, leave, nil
	case <-ctx.Done():
		leave()
		return nil, nil, ctx.Err()
	}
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
