package auth

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

const hashTime = 48 * time.Millisecond

// userNamed returns a user with the password "right" for names that begin with "slow" or "fast".
func userNamed(name string) *meta.User {
	switch {
	case strings.HasPrefix(name, "slow"):
		return &meta.User{Name: name, HashAlgorithm: meta.HashArgon2id, PasswordHash: []byte("right")}
	case strings.HasPrefix(name, "fast"):
		return &meta.User{Name: name, HashAlgorithm: meta.HashSHA256, PasswordHash: []byte("right")}
	}
	return nil
}

// door has one processor, on which a slow hash takes hashTime of fake time.
type door struct {
	*passwords
	t       *testing.T
	hashed  atomic.Int64
	clients sync.WaitGroup
}

func atDoor(t *testing.T, test func(*testing.T, *door)) {
	synctest.Test(t, func(t *testing.T) {
		d := &door{passwords: newPasswords(1), t: t}
		d.decoy = func(string) {
			d.hashed.Add(1)
			pass(hashTime)
		}
		d.check = func(u *meta.User, password string) bool {
			if u.HasSlowHash() {
				d.decoy(password)
			}
			return u != nil && string(u.PasswordHash) == password
		}
		d.follow(nil, userNamed("slow"))
		defer d.clients.Wait()
		test(t, d)
	})
}

func (d *door) try(name, password string, host int) (bool, error) {
	from := netip.AddrFrom4([4]byte{127, 0, byte(host >> 8), byte(host)})
	return d.verify(d.t.Context(), Credentials{Name: name, Password: password, Address: from}, userNamed(name))
}

// login expects the true answer, and returns how long that took.
func (d *door) login(name, password string, host int) time.Duration {
	return timed(func() {
		if right, err := d.try(name, password, host); err != nil || right != (userNamed(name) != nil && password == "right") {
			d.t.Errorf("%s with the password %q: got %t, %v", name, password, right, err)
		}
	})
}

func (d *door) wantHashes(want int64) {
	d.t.Helper()
	d.clients.Wait()
	if d.hashed.Load() != want || d.hashes.Load() != uint64(want) {
		d.t.Errorf("%d hashes, of which %d are counted; want %d", d.hashed.Load(), d.hashes.Load(), want)
	}
}

func TestFleetGetsInAtOneHashEach(t *testing.T) {
	atDoor(t, func(t *testing.T, d *door) {
		for i := range 800 {
			d.clients.Go(func() { d.login(fmt.Sprint("slow", i), "right", 1) })
		}
		synctest.Wait()
		if took := d.login("slow service", "right", 2); took > 3*hashTime {
			t.Errorf("a service at another address waits for %v", took)
		}
		d.wantHashes(801)
	})
}

func TestClientsThatGiveUpWasteNoHash(t *testing.T) {
	atDoor(t, func(t *testing.T, d *door) {
		for i := range 100 {
			c := Credentials{Name: fmt.Sprint("slow", i), Password: "right"}
			d.clients.Go(func() {
				for {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					right, err := d.verify(ctx, c, userNamed(c.Name))
					stayed := ctx.Err() == nil
					cancel()
					if !right && !errors.Is(err, errUnchecked) {
						t.Errorf("%s is refused: %v", c.Name, err)
					}
					if stayed {
						return
					}
				}
			})
		}
		d.wantHashes(100)
	})
}

func TestGuessesKeepNobodyOut(t *testing.T) {
	for title, guess := range map[string]func(i int) (name string, host int){
		"unknown names from the user's address": func(i int) (string, int) { return fmt.Sprint("nobody", i), 1 },
		"unknown names from everywhere":         func(i int) (string, int) { return fmt.Sprint("nobody", i), i },
		"fast hashes from the user's address":   func(i int) (string, int) { return fmt.Sprint("fast", i), 1 },
		"another user from the user's address":  func(int) (string, int) { return "slow other", 1 },
		"another user from everywhere":          func(i int) (string, int) { return "slow other", i },
		"many users from another address":       func(i int) (string, int) { return fmt.Sprint("slow", i), 2 },
		"the same user from another address":    func(int) (string, int) { return "slow", 2 },
	} {
		atDoor(t, func(t *testing.T, d *door) {
			for i := range 1000 {
				name, host := guess(i)
				d.clients.Go(func() {
					if right, _ := d.try(name, fmt.Sprint(i), host); right {
						t.Errorf("%s: a guess is accepted", title)
					}
				})
			}
			synctest.Wait()
			if fast, slow := d.login("fast", "right", 1), d.login("slow", "right", 1); fast > 0 || slow > 3*hashTime {
				t.Errorf("%s: a fast hash waits for %v, and a slow one for %v", title, fast, slow)
			}
		})
	}
}

func TestRefusalsTakeAsLongForAnyName(t *testing.T) {
	for _, probe := range []struct{ logins, names, passwords int }{{1, 1, 1}, {30, 30, 1}, {100, 1, 100}, {20, 5, 1}} {
		refusals := func(kind string) []time.Duration {
			took := make([]time.Duration, probe.logins)
			atDoor(t, func(_ *testing.T, d *door) {
				for i := range took {
					d.clients.Go(func() { took[i] = d.login(fmt.Sprint(kind, i%probe.names), fmt.Sprint(i%probe.passwords), 1) })
					synctest.Wait()
				}
			})
			return took
		}
		want := refusals("slow")
		for _, kind := range []string{"fast", "nobody"} {
			if got := refusals(kind); !slices.Equal(got, want) {
				t.Errorf("%+v: %s is refused after %v, but a user with a slow hash after %v", probe, kind, got, want)
			}
		}
	}
}

func TestRefusalsAreFreeWithoutSlowHashes(t *testing.T) {
	atDoor(t, func(_ *testing.T, d *door) {
		d.follow(userNamed("slow"), userNamed("fast"))
		d.login("fast", "wrong", 1)
		d.login("nobody", "wrong", 1)
		d.wantHashes(0)
	})
}

func TestEqualLoginsShareAHash(t *testing.T) {
	for _, c := range [][2]string{{"slow", "right"}, {"slow", "wrong"}, {"nobody", "right"}} {
		atDoor(t, func(_ *testing.T, d *door) {
			for i := range 1000 {
				d.clients.Go(func() { d.login(c[0], c[1], i%10) })
			}
			d.wantHashes(1)
		})
	}
}

func TestOnlyAChangedPasswordIsForgotten(t *testing.T) {
	atDoor(t, func(t *testing.T, d *door) {
		const fleet = 5000
		reconnect := func() {
			for i := range fleet {
				d.login(fmt.Sprint("slow", i), "right", 1)
			}
		}
		reconnect()
		d.login("slow2", "new", 1)
		tagged, changed := userNamed("slow1"), userNamed("slow2")
		tagged.Tags, changed.PasswordHash = []string{"monitoring"}, []byte("new")
		for _, password := range []string{"right", "new"} {
			if right, err := d.verify(t.Context(), Credentials{Name: "slow2", Password: password}, changed); err != nil || right != (password == "new") {
				t.Errorf("%q after the change: got %t, %v", password, right, err)
			}
		}
		d.follow(userNamed("slow1"), tagged)
		d.follow(userNamed("slow2"), changed)
		d.follow(userNamed("slow3"), nil)
		d.wantHashes(fleet + 3)
		reconnect()
		d.wantHashes(fleet + 5)
	})
}

func TestCrowdedLoginGetsInAtItsNextAttempt(t *testing.T) {
	atDoor(t, func(t *testing.T, d *door) {
		for _, want := range [][]string{{"fast right"}, {"fast right", "slow right"}} {
			var got []string
			for _, login := range []string{"fast right", "fast wrong", "slow right", "slow2 wrong", "nobody wrong"} {
				name, password, _ := strings.Cut(login, " ")
				right, err := d.verify(t.Context(), Credentials{Name: name, Password: password, Crowded: true}, userNamed(name))
				if right {
					got = append(got, login)
				} else if !errors.Is(err, errUnchecked) {
					t.Errorf("%s: got %v", login, err)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("accepted %q, want %q", got, want)
			}
			pass(time.Second)
		}
	})
}

func TestWrongPasswordsAreBounded(t *testing.T) {
	p := newPasswords(1)
	for i := range maxWrong + 10 {
		p.remember(&attempt{digest: digest{byte(i), byte(i >> 8)}}, verdict{})
	}
	if len(p.wrong) != maxWrong {
		t.Errorf("%d wrong passwords are kept", len(p.wrong))
	}
	if digestOf("ab", "c") == digestOf("a", "bc") {
		t.Error("user and password run into each other")
	}
}
