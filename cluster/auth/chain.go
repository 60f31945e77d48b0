package auth

import (
	"cmp"
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"
)

// Link is one element of a Chain.
type Link struct {
	// Backend checks the secret.
	Backend Backend
	// Rights, if not nil, gives the rights of its user with the same name. It never sees the secret.
	Rights Backend
	// Names, if not nil, limits the link to the user names that it matches.
	Names *regexp.Regexp
}

// String returns what Identity.Origin does for the link's identities.
func (l Link) String() string {
	if l.Rights == nil {
		return l.Backend.Name()
	}
	return l.Backend.Name() + "+" + l.Rights.Name()
}

// Options configure a Chain.
type Options struct {
	Links []Link
	// Timeout bounds a login at an external backend; no limit if 0.
	Timeout time.Duration
	// ReserveNames keeps even a wrong password for a stored user from the other backends.
	ReserveNames bool
	// After FreeFailures wrong passwords, logins from that address wait for up to MaxDelay.
	FreeFailures int
	MaxDelay     time.Duration
}

// Chain is an ordered list of backends. The zero value refuses every login.
type Chain struct {
	throttle throttle

	mu     sync.Mutex
	opts   Options          // Links is append-only
	counts map[string]Stats // by backend
}

// Stats count the work of one backend since the start.
type Stats struct {
	Accepted, Refused, Delayed uint64 // logins
	Requests, Failures         uint64 // of a Remote to its provider; Users counts slow hashes
}

// Configure replaces the links and settings.
func (c *Chain) Configure(o Options) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.opts = o
}

// Append adds a backend, which is asked after those added earlier.
func (c *Chain) Append(b Backend) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.opts.Links = append(c.opts.Links, Link{Backend: b})
}

func (c *Chain) options() Options {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.opts
}

// all returns each backend once.
func (c *Chain) all() (list []Backend) {
	for _, l := range c.options().Links {
		for _, b := range []Backend{l.Backend, l.Rights} {
			if b != nil && !slices.ContainsFunc(list, func(o Backend) bool { return o.Name() == b.Name() }) {
				list = append(list, b)
			}
		}
	}
	return list
}

// Backend returns the backend with this name, or nil.
func (c *Chain) Backend(name string) Backend {
	for _, b := range c.all() {
		if b.Name() == name {
			return b
		}
	}
	return nil
}

// Login returns the identity from the first link that accepts the credentials, or else the causes
// of all refusals. A backend that cannot answer ends the search, so that the identity a client gets
// does not depend on load or outages.
func (c *Chain) Login(ctx context.Context, given Credentials) (id *Identity, err error) {
	o := c.options()
	token := given.Bearer || slices.ContainsFunc(o.Links, func(l Link) bool { return claims(l.Backend, given) })
	if !token && len(given.Name) > maxName {
		return nil, Refused("the user name is longer than %d bytes", maxName) // it may be a misplaced token
	}
	if !token && !given.Verified && o.MaxDelay > 0 {
		done, ended := c.throttle.admit(ctx, &o, given)
		if ended != nil {
			return nil, ended
		}
		defer func() { done(err) }()
	}
	var causes []string
	for _, l := range o.route(given, token) {
		if id, err = c.try(ctx, l, given); !errors.Is(err, ErrLoginRefused) {
			return id, err
		}
		causes = append(causes, l.String()+": "+Cause(err))
	}
	if err != nil && len(o.Links) == 1 {
		return nil, err
	}
	return nil, Refused("%s", cmp.Or(strings.Join(causes, "; "), "no backend takes such credentials"))
}

// Cause returns the text of a failed login's error without that of its sentinel.
func Cause(err error) string {
	return strings.TrimPrefix(strings.TrimPrefix(err.Error(), ErrLoginRefused.Error()+": "), ErrLoginDelayed.Error()+": ")
}

func claims(b Backend, given Credentials) bool {
	c, ok := b.(Claimer)
	return ok && c.Claims(given)
}

// route returns the links that may see the credentials, in the order of asking.
//
// Users comes first for a name that it has: the right password then reaches no provider, and works
// while providers are down. For other names it comes last, because its refusal costs a hash and a
// round trip to the leader.
func (o *Options) route(given Credentials, token bool) []Link {
	var first, middle, last []Link
	for _, l := range o.Links {
		_, claimer := l.Backend.(Claimer)
		users, internal := l.Backend.(*Users)
		switch t := given.Trace.of(l.Backend); {
		case given.Origin != "" && given.Origin != l.String():
		case token && !claims(l.Backend, given):
			t.Addf("skipped: the secret is a token")
		case !token && claimer:
			t.Addf("skipped: there is no token")
		case l.Names != nil && !l.Names.MatchString(given.Name):
			t.Addf("skipped: the name does not match %q", l.Names)
		case internal && !users.has(given):
			last = append(last, l)
		case internal && (o.ReserveNames || !given.Verified):
			first = append(first, l)
		default:
			middle = append(middle, l)
		}
	}
	if len(first) > 0 && o.ReserveNames {
		middle = slices.DeleteFunc(middle, func(l Link) bool {
			_, shares := l.Rights.(*Users)
			if !shares {
				given.Trace.of(l.Backend).Addf("skipped: the name is an internal user's, and auth.shared_names is off")
			}
			return !shares
		})
	}
	return slices.Concat(first, middle, last)
}

// try logs in at one link. As in RabbitMQ, a pair gives the tags of both backends.
func (c *Chain) try(ctx context.Context, l Link, given Credentials) (*Identity, error) {
	first, err := c.ask(ctx, l.Backend, given)
	if err != nil || l.Rights == nil {
		return first, err
	}
	given.Name, given.Password, given.Bearer, given.Verified, given.First = first.Name, "", false, true, first
	id, err := c.ask(ctx, l.Rights, given)
	if err != nil {
		return nil, err
	}
	id.Name, id.Via, id.Expires, id.first = first.Name, first.Backend, first.Expires, first
	id.Tags = slices.Compact(slices.Sorted(slices.Values(slices.Concat(first.Tags, id.Tags))))
	return id, nil
}

// LendsTags reports whether a stored user can have tags from another backend, by way of a pair.
func (c *Chain) LendsTags() bool {
	return slices.ContainsFunc(c.options().Links, func(l Link) bool { return l.Rights != nil && l.Rights.Name() == Internal })
}

// Recall returns the identity with the given Identity.Key, with its current rights.
func (c *Chain) Recall(ctx context.Context, key string) (*Identity, error) {
	backend, name, _ := strings.Cut(key, keySeparator)
	b := c.Backend(backend)
	if _, tokens := b.(Claimer); b == nil || tokens {
		return nil, Refused("the rights of user '%s' of the backend %s are known only during a login", name, backend)
	}
	return c.ask(ctx, b, Credentials{Name: name, Verified: true})
}

// ask logs in at one backend.
func (c *Chain) ask(ctx context.Context, b Backend, given Credentials) (*Identity, error) {
	_, internal := b.(*Users)
	if timeout := c.options().Timeout; timeout > 0 && !internal {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	t := given.Trace.of(b)
	id, err := b.Login(ctx, given)
	if err == nil && !internal {
		err = checkName(id.Name)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = make(map[string]Stats)
	}
	n := c.counts[b.Name()]
	switch {
	case err == nil:
		n.Accepted++
		id.Backend = b.Name()
		t.Addf("accepted user '%s'", id.Name)
	case errors.Is(err, ErrLoginRefused):
		n.Refused++
		id = nil
		t.Addf("refused: %s", Cause(err))
	case errors.Is(err, errUnchecked): // the throttle looks for this cause
		n.Delayed++
		t.Addf("cannot answer: %s", Cause(err))
	default:
		n.Delayed++
		t.Addf("cannot answer: %s", Cause(err))
		id, err = nil, Delayed("%s: %s", b.Name(), Cause(err))
	}
	c.counts[b.Name()] = n
	return id, err
}

const maxName = 255

// checkName refuses names that lists and logs could not show, or tell from no user at all.
func checkName(name string) error {
	if name == "" || len(name) > maxName || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return Refused("a user name must be 1 to %d bytes of text without control characters", maxName)
	}
	return nil
}

// Stats returns the counts by backend, and the number of logins that were slowed down.
func (c *Chain) Stats() (backends map[string]Stats, throttled uint64) {
	backends = make(map[string]Stats)
	for _, b := range c.all() {
		c.mu.Lock()
		n := c.counts[b.Name()]
		c.mu.Unlock()
		switch b := b.(type) {
		case *Remote:
			n.Requests, n.Failures = b.requests.Load(), b.failures.Load()
		case *Users:
			n.Requests = b.passwords.hashes.Load()
		}
		backends[b.Name()] = n
	}
	return backends, c.throttle.slowed.Load()
}

// CheckError says that a backend has failed its check.
type CheckError struct {
	Section string // of the backend's settings
	Cause   string
}

func (e *CheckError) Error() string { return e.Section + ": " + e.Cause }

// Check asks the servers of all backends at once, and returns a *CheckError for each that fails.
func (c *Chain) Check(ctx context.Context) []error {
	all := c.all()
	problems := make([]error, len(all))
	var wg sync.WaitGroup
	for i, b := range all {
		if checker, ok := b.(Checker); ok {
			wg.Go(func() {
				if err := checker.Check(ctx); err != nil {
					problems[i] = &CheckError{Section: "auth." + b.Name(), Cause: Cause(err)}
				}
			})
		}
	}
	wg.Wait()
	return slices.DeleteFunc(problems, func(err error) bool { return err == nil })
}

// ClearCache drops what providers have answered.
func (c *Chain) ClearCache() {
	for _, b := range c.all() {
		if r, ok := b.(*Remote); ok {
			r.cache.clear()
		}
	}
}

// Close closes the backends.
func (c *Chain) Close() {
	for _, b := range c.all() {
		if closer, ok := b.(io.Closer); ok {
			_ = closer.Close() // a backend has nothing to save
		}
	}
}
