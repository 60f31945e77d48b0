package auth

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/cluster/meta"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// A client that tries a wrong password again and again costs one hash, and is let in once it is
// right.
func TestWrongPasswordIsRemembered(t *testing.T) {
	c := newCredentials()
	hashes := 0
	c.check = func(u *meta.User, password string) bool {
		hashes++
		return u != nil && string(u.PasswordHash) == password
	}
	u := &meta.User{Name: "u", PasswordHash: []byte("old")}
	for _, user := range []*meta.User{u, nil} {
		for range 100 {
			if right, err := c.verify("u", "new", user); right || err != nil {
				t.Fatal(right, err)
			}
		}
	}
	if hashes != 2 {
		t.Errorf("%d hashes for a user and nobody, want 2", hashes)
	}
	if right, err := c.verify("u", "new", &meta.User{Name: "u", PasswordHash: []byte("new")}); !right || err != nil {
		t.Errorf("with the new password: %t, %v", right, err)
	}
}

// A client that tries a thousand passwords for one user gets one verification at a time. It does
// not delay other logins, and its own wait is bounded.
func TestGuessesWaitInLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCredentials()
		proceed := make(chan struct{})
		running := 0
		c.check = func(_ *meta.User, password string) bool {
			if password == "right" {
				return true
			}
			running++
			<-proceed
			return false
		}
		const guesses = 1000
		errs := make(chan error, guesses)
		for i := range guesses {
			go func() {
				_, err := c.verify("attacked", fmt.Sprint(i), nil)
				errs <- err
			}()
		}
		synctest.Wait()
		if running != 1 {
			t.Errorf("%d guesses are verified at a time", running)
		}
		for i := range loginTurns {
			name := fmt.Sprint("other", i)
			if len(c.turns[c.line(name)]) > 0 {
				continue
			}
			if right, err := c.verify(name, "right", nil); !right || err != nil {
				t.Errorf("another user: %t, %v", right, err)
			}
		}
		for range guesses - 1 { // after maxLoginWait
			if err := <-errs; !errors.Is(err, ErrLoginDelayed) {
				t.Fatalf("a guess without a turn: %v", err)
			}
		}
		close(proceed)
		if err := <-errs; err != nil {
			t.Error(err)
		}
		if n := len(c.wrong); n != 1 {
			t.Errorf("%d wrong passwords are known, 1 was verified", n)
		}
	})
}

func TestCredentialsAreBounded(t *testing.T) {
	c := newCredentials()
	for _, right := range []bool{true, false} {
		c.check = func(*meta.User, string) bool { return right }
		for i := range maxCredentials + 10 {
			if got, err := c.verify("u", fmt.Sprint(right, i), nil); got != right || err != nil {
				t.Fatal(got, err)
			}
		}
	}
	if len(c.right) != maxCredentials || len(c.wrong) != maxCredentials {
		t.Errorf("%d right and %d wrong passwords", len(c.right), len(c.wrong))
	}
	if c.digest("ab", "c", nil) == c.digest("a", "bc", nil) {
		t.Error("user and password run into each other")
	}
}

// Ten thousand logins at once cost one hash, whether the password is right, wrong, or that of
// nobody.
func TestLoginsShareHashes(t *testing.T) {
	u := &meta.User{Name: "u", PasswordHash: []byte("hash")}
	for _, c := range []struct {
		name  string
		user  *meta.User
		right bool
	}{{"right", u, true}, {"wrong", u, false}, {"unknown user", nil, false}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				credentials := newCredentials()
				hashes := 0
				proceed := make(chan struct{})
				credentials.check = func(*meta.User, string) bool {
					hashes++
					<-proceed
					return c.right
				}
				var all sync.WaitGroup
				for range 10_000 {
					all.Go(func() {
						if right, err := credentials.verify("u", "p", c.user); right != c.right || err != nil {
							t.Errorf("%v, %v, want %v", right, err, c.right)
						}
					})
				}
				synctest.Wait() // one hashes, the others wait for it
				close(proceed)
				all.Wait()
				if hashes != 1 {
					t.Errorf("%d hashes", hashes)
				}
			})
		})
	}
}
