package api

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// TestShares has one user ask for more than his share while others are served at once.
func TestShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s shares
		ctx, cancel := context.WithCancel(t.Context())
		working, refused := 0, 0
		ended := make(chan func(), userRequests)
		for range userRequests + 10 {
			go func() {
				done, leave, err := s.enter(ctx, "greedy")
				switch {
				case errors.Is(err, errTooMany):
					refused++
				case err == nil:
					working++
					ended <- func() { done(); leave() }
				}
			}()
			synctest.Wait()
		}
		if working != userCalls || refused != 10 {
			t.Errorf("%d requests are worked on and %d refused, want %d and 10", working, refused, userCalls)
		}
		done, leave, err := s.enter(ctx, "other")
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
		var s shares
		ask := func(n int) time.Duration {
			begin := time.Now()
			for range n {
				done, leave, err := s.enter(t.Context(), "u")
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
