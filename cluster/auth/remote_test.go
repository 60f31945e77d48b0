package auth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const ttl, timeout, latency = 15 * time.Second, 5 * time.Second, 10 * time.Millisecond

// server accepts the password "right". It grants rules if it has some, and else what it is asked.
type server struct {
	Provider
	rules          []Rule
	hangs, refuses atomic.Bool
}

func (*server) Name() string    { return "fake" }
func (*server) PerClient() bool { return false }
func (*server) Close()          {}

func (s *server) answer(ctx context.Context, _ Credentials, _ Question) error {
	if s.hangs.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	if pass(latency); s.refuses.Load() {
		return ErrLoginRefused
	}
	return nil
}

func (s *server) Login(ctx context.Context, c Credentials) (*Account, error) {
	if !c.Verified && c.Password != "right" {
		return nil, ErrLoginRefused
	}
	a := &Account{Name: c.Name, Rules: s.rules, Reload: true}
	if s.rules == nil {
		a.Ask = s.answer
	}
	return a, s.answer(ctx, c, Question{})
}

// pass advances the fake clock of a bubble.
func pass(d time.Duration) { <-time.After(d) }

func timed(f func()) time.Duration {
	begin := time.Now()
	f()
	return time.Since(begin)
}

func (s *server) remote(t testing.TB) *Remote {
	r := NewRemote(s, RemoteOptions{timeout, CacheOptions{ttl, time.Second, 100}, slog.New(slog.DiscardHandler), nil})
	t.Cleanup(func() { _ = r.Close() })
	return r
}

var (
	ann    = Credentials{Name: "a.n", Password: "right", ClientID: "c1"}
	orders = Resource{"exchange", "orders", "/"}
)

func TestLoginsAfresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(server)
		r := s.remote(t)
		r.opts.Afresh = func() bool { return true }
		for _, allowed := range []bool{true, false, true} {
			s.refuses.Store(false)
			id, err := r.Login(t.Context(), ann)
			if err != nil {
				t.Fatal("a login meets an earlier refusal:", err)
			}
			s.refuses.Store(!allowed)
			before := r.requests.Load()
			for range 3 {
				if id.AllowsVHost("/") != allowed {
					t.Errorf("a new login has an earlier answer; want %v", allowed)
				}
			}
			if n := r.requests.Load() - before; n != 1 {
				t.Errorf("got %d requests for one right, want 1", n)
			}
			if _, err := r.Login(t.Context(), ann); (err == nil) != allowed {
				t.Errorf("a login that is allowed (%v): %v", allowed, err)
			}
		}
	})
}

func TestEqualLoginsAreJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := new(server).remote(t)
		for _, round := range []struct {
			after    time.Duration
			requests uint64
		}{{0, 2}, {ttl / 2, 2}, {ttl, 4}} {
			pass(round.after)
			var wg sync.WaitGroup
			for i := range 5000 {
				wg.Go(func() {
					c := ann
					c.ClientID = fmt.Sprint(i)
					if id, err := r.Login(t.Context(), c); err != nil || !id.AllowsVHost("/") {
						t.Error("refused:", err)
					}
				})
			}
			if wg.Wait(); r.requests.Load() != round.requests {
				t.Errorf("%+v: got %d requests", round, r.requests.Load())
			}
		}
		if _, err := r.Login(t.Context(), Credentials{Name: ann.Name, Password: "wrong"}); !errors.Is(err, ErrLoginRefused) {
			t.Errorf("a wrong password after a cached login: %v", err)
		}
	})
}

func TestRightsOutlastAnOutageAndFollowChanges(t *testing.T) {
	for _, s := range []*server{{}, {rules: []Rule{{VHost: "/", Write: "^orders$"}}}} {
		synctest.Test(t, func(t *testing.T) {
			id, _ := s.remote(t).Login(t.Context(), ann)
			id.Allows(Write, orders)
			s.hangs.Store(true)
			for range 3 {
				pass(2 * ttl)
				allowed := false
				if took := timed(func() { allowed = id.Allows(Write, orders) }); !allowed || took > 0 {
					t.Errorf("during the outage: allowed %v after %v", allowed, took)
				}
			}
			allowed := false
			if took := timed(func() { allowed = id.Allows(Read, orders) || id.Allows(Configure, orders) }); allowed || took > timeout {
				t.Errorf("new rights during the outage: allowed %v after %v", allowed, took)
			}
			pass(ttl)
			s.hangs.Store(false)
			s.refuses.Store(true)
			id.Allows(Write, orders)
			if pass(2 * latency); id.Allows(Write, orders) {
				t.Error("a revoked right is still in force")
			}
		})
	}
}

func TestFewLoginsWaitForAHangingProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(server)
		r := s.remote(t)
		s.hangs.Store(true)
		login := func() {
			if _, err := r.Login(t.Context(), ann); !errors.Is(err, ErrLoginDelayed) || !strings.Contains(err.Error(), "no answer") {
				t.Errorf("got %v, want the cause", err)
			}
		}
		if took := timed(login); took != timeout {
			t.Errorf("the login took %v", took)
		}
		for range 100 {
			go login()
		}
		if synctest.Wait(); r.waiting.Load() != maxStuck {
			t.Errorf("%d logins wait", r.waiting.Load())
		}
		pass(2 * timeout)
		s.hangs.Store(false)
		if _, err := r.Login(t.Context(), ann); err != nil {
			t.Errorf("after the outage: %v", err)
		}
	})
}

func TestRules(t *testing.T) {
	s := &server{rules: []Rule{
		{VHost: Any, Write: "^orders$", Topics: []TopicRule{{Exchange: "orders", Write: "^{username}/{client_id}$"}}},
		{VHost: "/", Write: "^other$"},
		{VHost: "free", Write: "^orders$"},
	}}
	id, _ := s.remote(t).Login(t.Context(), ann)
	for what, want := range map[string]bool{"/ a.n/c1": true, "/ axn/c1": false, "/ a.n/c2": false, "free x": true} {
		vhost, key, _ := strings.Cut(what, " ")
		if id.Grants.AllowsTopic(Write, Resource{"exchange", "orders", vhost}, []byte(key)) != want {
			t.Errorf("%s: want %v", what, want)
		}
		if all := id.AllowsAllTopics(Write, Resource{"exchange", "orders", vhost}); all != (vhost == "free") {
			t.Errorf("all topics in %s: %v", vhost, all)
		}
	}
}

func TestKnownRightsAllocateNothing(t *testing.T) {
	key := []byte(strings.Repeat("k", 100))
	for _, s := range []*server{{}, {rules: []Rule{{VHost: "/", Write: ".*", Topics: []TopicRule{{Exchange: "orders", Write: ".*"}}}}}} {
		id, _ := s.remote(t).Login(t.Context(), ann)
		id = id.Renewable()
		if n := testing.AllocsPerRun(100, func() {
			if !id.Allows(Write, orders) || !id.Grants.AllowsTopic(Write, orders, key) {
				t.Fatal("refused")
			}
		}); n > 0 {
			t.Errorf("rules %v: %v allocations", s.rules, n)
		}
	}
}

func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var chain Chain
		chain.Configure(Options{Links: []Link{{Backend: new(server).remote(t)}}, FreeFailures: 3, MaxDelay: time.Second})
		waits := func(address, name, password string) time.Duration {
			return timed(func() {
				_, err := chain.Login(t.Context(), Credentials{Name: name, Password: password, Address: netip.MustParseAddr(address)})
				if (err == nil) != (password == "right") {
					t.Errorf("%s with %s: %v", name, password, err)
				}
			}).Truncate(delayStep)
		}
		expect := func(what string, got, want time.Duration) {
			if got != want {
				t.Errorf("%s waits %v, want %v", what, got, want)
			}
		}
		waits("2001:db8::1", "ann", "right")
		for i := range 30 {
			expect(fmt.Sprint("guess ", i), waits(fmt.Sprint("2001:db8::", i), "ann", fmt.Sprint(i)), min(time.Duration(max(i-2, 0))*delayStep, time.Second))
		}
		expect("the user elsewhere", waits("192.0.2.1", "ann", "right"), 0)
		expect("the user at the same address", waits("2001:db8::1", "ann", "right"), 0)
		expect("a new user at the same address", waits("2001:db8::1", "bob", "right"), time.Second)
		if got := fmt.Sprint(chain.Throttled()); got != "[2001:db8::/64]" {
			t.Errorf("throttled: %s", got)
		}
		pass(3 * time.Minute)
		expect("a later mistake", waits("2001:db8::1", "ann", "wrong"), 0)
	})
}

func TestRefusalsEvictNoAcceptedLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := new(server).remote(t)
		const guesses = 2000
		_, _ = r.Login(t.Context(), ann)
		for i := range guesses {
			_, _ = r.Login(t.Context(), Credentials{Name: "x", Password: fmt.Sprint(i)})
		}
		if _, err := r.Login(t.Context(), ann); err != nil || r.requests.Load() != guesses+1 {
			t.Errorf("got %v after %d requests, want %d", err, r.requests.Load(), guesses+1)
		}
	})
}

// narrowServer has one connection.
type narrowServer struct {
	server
	busy chan struct{}
}

func (*narrowServer) Connections() int { return 1 }

func (s *narrowServer) Login(ctx context.Context, c Credentials) (*Account, error) {
	s.busy <- struct{}{}
	defer func() { <-s.busy }()
	pass(latency)
	return s.server.Login(ctx, c)
}

func TestAddressesTakeTurnsAtAProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRemote(&narrowServer{busy: make(chan struct{}, 1)}, new(server).remote(t).opts)
		var guesses sync.WaitGroup
		defer guesses.Wait()
		for i := range 1000 {
			guesses.Go(func() {
				_, _ = r.Login(t.Context(), Credentials{Name: "x", Password: fmt.Sprint(i), Address: netip.IPv6Loopback()})
			})
		}
		synctest.Wait()
		var err error
		if took := timed(func() { _, err = r.Login(t.Context(), ann) }); err != nil || took > 4*latency {
			t.Errorf("got %v after %v", err, took)
		}
	})
}
