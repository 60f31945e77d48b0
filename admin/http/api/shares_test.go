package api

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/internal/slots"
)

func strictShares() *shares { return newShares(256, func() bool { return true }) }

func callOf(ctx context.Context, a *API, w *httptest.ResponseRecorder, user string, tags ...string) *call {
	return &call{api: a, w: w, r: httptest.NewRequestWithContext(ctx, "GET", "/api/queues", nil),
		user: &auth.Identity{Name: user, Backend: auth.Internal, Tags: tags}}
}

// startWork waits until a request of the user is worked on.
func startWork(ctx context.Context, s *shares, user string, tags ...string) (done, leave func(), err error) {
	c := callOf(ctx, &API{shares: s}, nil, user, tags...)
	if err = c.work(); err != nil && c.leave != nil {
		c.leave()
	}
	return c.release, c.leave, err
}

func TestTenantsLeaveAReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := strictShares()
		for i := range 1000 {
			go func() { _, _, _ = startWork(t.Context(), s, fmt.Sprint(i/20)) }()
			synctest.Wait()
		}
		if s.calls.Used() != maxCalls || s.requests.Used() != maxRequests {
			t.Errorf("tenants hold %d worker slots and %d requests", s.calls.Used(), s.requests.Used())
		}
		if _, _, err := startWork(t.Context(), s, "root", "administrator"); err != nil {
			t.Error(err)
		}
		s.answers.Take(t.Context(), slots.Owner{Name: "slow reader"}, maxAnswers)
		w := httptest.NewRecorder()
		callOf(t.Context(), &API{shares: s}, w, "root", "administrator").send(200, strings.Repeat("x", 2*smallAnswer))
		if w.Code != 200 {
			t.Errorf("an administrator's large answer: %d", w.Code)
		}
	})
}

// TestShares has one user ask for more than his share while others are served at once.
func TestShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := strictShares()
		ctx, cancel := context.WithCancel(t.Context())
		working, refused := 0, new(atomic.Int32)
		ended := make(chan func(), userRequests)
		for range userRequests + 10 {
			go func() {
				done, leave, err := startWork(ctx, s, "greedy")
				switch {
				case errors.Is(err, errTooMany):
					refused.Add(1)
				case err == nil:
					working++
					ended <- func() { done(); leave() }
				}
			}()
			synctest.Wait()
		}
		if refused.Load() > 0 {
			t.Error("a request is refused without a wait")
		}
		time.Sleep(slots.Patience) // no request ends meanwhile
		synctest.Wait()
		if working != userCalls || refused.Load() != 10 {
			t.Errorf("%d requests are worked on and %d refused, want %d and 10", working, refused.Load(), userCalls)
		}
		done, leave, err := startWork(ctx, s, "other")
		if err != nil {
			t.Fatal(err)
		}
		done()
		leave()
		(<-ended)()
		synctest.Wait()
		if working != userCalls+1 {
			t.Errorf("%d requests were worked on after one had ended", working)
		}
		cancel()
		synctest.Wait()
		for range userCalls {
			(<-ended)()
		}
		if n := s.users["greedy"].requests; n != 0 {
			t.Errorf("%d requests are left", n)
		}
	})
}

// TestRateLimit has a user ask as fast as he can.
func TestRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := strictShares()
		ask := func(n int) time.Duration {
			begin := time.Now()
			for range n {
				done, leave, err := startWork(t.Context(), s, "u")
				if err != nil {
					t.Fatal(err)
				}
				done()
				leave()
			}
			return time.Since(begin)
		}
		if took := ask(userBurst); took != 0 {
			t.Errorf("the first requests waited for %v", took)
		}
		if took := ask(5 * userRate); took != 5*time.Second {
			t.Errorf("five times as many as are served a second took %v", took)
		}
	})
}

func TestPoolsFitTheListener(t *testing.T) {
	for _, connections := range []int{64, 100, 256, 400, 65535} {
		s, held := newShares(connections, func() bool { return true }), 0
		for i := range 1000 {
			if s.enterLogin(slots.Owner{Name: fmt.Sprint(i)}) != nil {
				held++
			}
			if s.requests.TryTake(slots.Owner{Name: fmt.Sprint(i), Rank: slots.Operator}) != nil {
				held++
			}
		}
		if held >= connections || s.logins.Used() == 0 {
			t.Errorf("of %d connections %d are held, %d of them by logins", connections, held, s.logins.Used())
		}
	}
}
