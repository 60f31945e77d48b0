package auth

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"time"
)

// ErrExpired means that the time in Identity.Expires has come.
var ErrExpired = errors.New("the credentials have expired")

// Current returns a copy of id with the tags that it has now. The error is ErrExpired, or wraps
// ErrLoginRefused if the user is gone. It waits for a provider only after a login with
// Credentials.Repeatable, and the last answer lasts while that provider is down.
func (id *Identity) Current() (*Identity, error) {
	now := *id.Latest()
	if !now.Expires.IsZero() && !time.Now().Before(now.Expires) {
		return nil, ErrExpired
	}
	switch u := now.Stored(); {
	case u != nil:
		now.Tags = u.Tags
	case now.users != nil:
		return nil, Refused("user '%s' is deleted", now.Name)
	case now.repeat != nil:
		account := now.repeat.account()
		if account == nil {
			return nil, Refused("the backend %s no longer accepts user '%s'", now.Backend, now.Name)
		}
		now.Tags = account.Tags
	}
	if now.first != nil {
		first, err := now.first.Current()
		if err != nil {
			return nil, err
		}
		now.Tags = slices.Concat(now.Tags, first.Tags)
	}
	return &now, nil
}

// PasswordChanged reports whether a stored user's password has been set since the login.
func (id *Identity) PasswordChanged() bool {
	if id.first != nil {
		return id.first.PasswordChanged()
	}
	u := id.Stored()
	return u != nil && !bytes.Equal(u.PasswordHash, id.atLogin.PasswordHash)
}

// repeatedLogin follows an account at a provider, which tells tags only in answer to a login.
type repeatedLogin struct {
	remote *Remote
	given  Credentials

	mu   sync.Mutex
	last *Account // nil after a refusal
	due  int64    // of the next login, by steady
}

// account returns nil once the provider has refused. It then asks no more, because an outdated
// password could lock the account.
func (l *repeatedLogin) account() *Account {
	l.mu.Lock()
	last, due := l.last, l.due
	l.mu.Unlock()
	if last == nil || steady() < due {
		return last
	}
	a := l.remote.login(l.given, anyAnswer)
	l.remote.warn(l.given, a.err)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.due = a.due(); a.err == nil {
		l.last = a.account
	} else if errors.Is(a.err, ErrLoginRefused) {
		l.last = nil
	}
	return l.last
}
