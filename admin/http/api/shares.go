package api

import (
	"context"
	nethttp "net/http"
	"sync"
	"time"
)

// Limits on the requests of one user, which leave room for other users.
const (
	// userCalls are worked on at a time; more wait.
	userCalls = maxCalls / 4
	// userRequests may be there at a time, with those that wait and those whose answers are being read; more are refused.
	userRequests = 100
	// userRate is how many a second are served. Whoever asks more often waits, after the first userBurst.
	userRate  = 1000
	userBurst = 1000
)

var errTooMany = &problem{nethttp.StatusTooManyRequests, "too_many_requests", "so many requests of this user are under way that this one is refused"}

// shares has the users who have requests under way, or had some in the last seconds. It is safe for concurrent use.
type shares struct {
	mu    sync.Mutex
	users map[string]*share
}

// share is what one user has of the API.
type share struct {
	requests int           // guarded by shares.mu
	due      time.Time     // when the next request would be served if all came at userRate; guarded by shares.mu
	calls    chan struct{} // filled by requests that are worked on
}

// enter counts a request of a user and waits until it may be worked on. The caller calls done when it has been, and leave when its answer is sent.
// The error is errTooMany or that of ctx.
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
		turn := time.NewTimer(wait)
		defer turn.Stop()
		select {
		case <-turn.C:
		case <-ctx.Done():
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

// leave ends a request, and forgets users who have none and do not have to wait for the next one.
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
