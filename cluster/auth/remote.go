package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/slots"
	"github.com/brokerd/brokerd/internal/tasks"
)

// Provider is a server that knows users. An error that does not wrap ErrLoginRefused means that it
// could not answer. All calls return when their context ends.
type Provider interface {
	Checker
	// Name is as for Backend.
	Name() string
	// PerClient reports whether any answer may depend on the client's ID or address.
	PerClient() bool
	// Login checks the credentials.
	Login(ctx context.Context, c Credentials) (*Account, error)
	// Close drops idle connections.
	Close()
}

// Pooled is a Provider that serves a fixed number of requests at a time.
type Pooled interface {
	// Connections returns that number.
	Connections() int
}

// Account is a Provider's user. Logins share it, so it is immutable.
type Account struct {
	Name string
	Tags []string

	// Rules are the user's rights if Ask is nil. With Reload, open connections follow changes by
	// repeating the login without a password.
	Rules  []Rule
	Reload bool

	// Ask returns nil if the user has a right. client has no password.
	Ask func(ctx context.Context, client Credentials, q Question) error
	// AllTopics means that Ask would allow every routing key.
	AllTopics bool
}

// Kinds of a Question, besides "exchange" and "queue".
const (
	KindVHost = "vhost"
	KindTopic = "topic"
)

// Question asks for one right.
type Question struct {
	Resource           // for KindTopic, the exchange
	Op       Operation // unless KindVHost
	Key      string    // for KindTopic
}

// RemoteOptions configure a Remote.
type RemoteOptions struct {
	Timeout time.Duration // of one request
	Cache   CacheOptions
	Logger  *slog.Logger
	// Afresh, if set, reports whether a client's login ignores all earlier answers. The checks in
	// the background still share the cache.
	Afresh func() bool
}

const (
	// maxStuck bounds the callers that wait for a provider whose last request timed out. More would
	// fill the node's limit of handshakes, and keep internal users out.
	maxStuck = 16
	// minRefresh is the least time before a connection repeats a question in the background.
	minRefresh = time.Second
)

// Remote is the Backend for a Provider.
type Remote struct {
	Provider
	opts  RemoteOptions
	cache cache
	turns slots.Pool // keeps the line at a Pooled provider short; logins count by address, rights by user
	tasks *tasks.Tasks

	requests, failures atomic.Uint64
	hangs              atomic.Bool  // the last request timed out
	waiting            atomic.Int32 // callers
	quietUntil         atomic.Int64 // by steady; limits warnings
}

// NewRemote returns the backend, which the caller must close.
func NewRemote(p Provider, o RemoteOptions) *Remote {
	r := &Remote{Provider: p, opts: o, cache: cache{CacheOptions: o.Cache}, tasks: tasks.New()}
	r.turns.Size = math.MaxInt
	if pooled, ok := p.(Pooled); ok {
		r.turns.Size = slots.SizeFor(pooled.Connections())
	}
	return r
}

// Close ends the requests in flight.
func (r *Remote) Close() error {
	r.tasks.Refuse()
	r.tasks.Cancel()
	r.tasks.Close(context.Background(), func() {})
	r.Provider.Close()
	return nil
}

// Login implements Backend. Other logins may join its request, so that does not end with the
// caller's context.
func (r *Remote) Login(_ context.Context, c Credentials) (*Identity, error) {
	if err := checkName(c.Name); err != nil {
		return nil, err
	}
	since := anyAnswer
	ofClient := !c.Verified || c.Address.IsValid()
	if ofClient && r.opts.Afresh != nil && r.opts.Afresh() {
		since = newAnswer
	}
	a := r.login(c, since)
	if a.err != nil {
		return nil, a.err
	}
	id := &Identity{Name: a.account.Name, Tags: a.account.Tags, remote: true}
	if c.Repeatable {
		id.repeat = &repeatedLogin{remote: r, given: c, last: a.account, due: a.due()}
	}
	c.Password = ""
	if a.account.Ask != nil {
		id.Grants = &askedGrants{remote: r, account: a.account, client: c, since: min(since, a.number), granted: map[subject]dueByKey{}}
	} else {
		id.Grants = newRuleGrants(r, a, c)
	}
	return id, nil
}

func (r *Remote) login(c Credentials, since uint64) *answer {
	if !r.PerClient() {
		c.ClientID = ""
	}
	key := []string{"login", c.Name, c.Password, strconv.FormatBool(c.Verified), c.VHost, c.ClientID}
	if c.First != nil {
		key = append(append(key, c.First.Backend), c.First.Tags...)
	}
	login := func(ctx context.Context) (*Account, error) { return r.Provider.Login(ctx, c) }
	return r.request(c.Trace, Source(c.Address), digestOf(key...), since, login)
}

func (r *Remote) ask(account *Account, c Credentials, q Question, since uint64) *answer {
	if !r.PerClient() && q.Kind != KindTopic {
		c.ClientID = ""
	}
	address := ""
	if r.PerClient() && q.Kind == KindVHost {
		address = c.Address.String()
	}
	key := append([]string{q.Kind, q.VHost, q.Name, q.Op.String(), q.Key, account.Name, c.ClientID, address}, account.Tags...)
	ask := func(ctx context.Context) (*Account, error) { return nil, account.Ask(ctx, c, q) }
	a := r.request(c.Trace, account.Name, digestOf(key...), since, ask)
	r.warn(c, a.err)
	return a
}

// request returns the cached answer, or waits for the provider's.
func (r *Remote) request(t *Trace, owner string, key digest, since uint64, call func(context.Context) (*Account, error)) *answer {
	if t != nil {
		account, err := r.call(call)
		return &answer{account: account, err: err}
	}
	a, mine := r.cache.find(key, since)
	if !a.pending() {
		return a
	}
	crowded := r.waiting.Add(1) > maxStuck && r.hangs.Load()
	defer r.waiting.Add(-1)
	switch {
	case crowded && mine:
		r.cache.fill(key, a, nil, errHangs)
	case crowded:
		return &answer{err: errHangs}
	case mine:
		account, err := r.callInTurn(owner, call)
		r.cache.fill(key, a, account, err)
	}
	<-a.done
	return a
}

var errHangs = Delayed("no answer to earlier requests")

// callInTurn is call after a wait for the owner's turn. The wait has a timeout of its own, or else
// a long line would leave each request too little time, and make the provider seem to hang.
func (r *Remote) callInTurn(owner string, call func(context.Context) (*Account, error)) (*Account, error) {
	ctx, cancel := context.WithTimeout(r.tasks.Context(), r.opts.Timeout)
	defer cancel()
	failures := r.failures.Load()
	turn := r.turns.Take(ctx, slots.Owner{Name: owner}, 1)
	if turn == nil {
		return nil, Delayed("no answer within %v: all connections are busy", r.opts.Timeout)
	}
	defer turn.Release()
	if r.hangs.Load() && r.failures.Load() > failures {
		return nil, errHangs
	}
	return r.call(call)
}

func (r *Remote) call(call func(context.Context) (*Account, error)) (*Account, error) {
	deadline := time.Now().Add(r.opts.Timeout)
	ctx, cancel := context.WithDeadline(r.tasks.Context(), deadline)
	defer cancel()
	r.requests.Add(1)
	account, err := call(ctx)
	failed := err != nil && !errors.Is(err, ErrLoginRefused)
	late := failed && !time.Now().Before(deadline)
	if r.hangs.Store(late); late {
		err = fmt.Errorf("no answer within %v: %w", r.opts.Timeout, err)
	}
	if failed {
		r.failures.Add(1)
		return nil, Delayed("%w", err)
	}
	return account, err
}

// warn logs that a right could not be checked, at most once a second.
func (r *Remote) warn(c Credentials, err error) {
	if !errors.Is(err, ErrLoginDelayed) {
		return
	}
	c.Trace.Addf("cannot answer: %s", Cause(err))
	if now, quiet := steady(), r.quietUntil.Load(); now >= quiet && r.quietUntil.CompareAndSwap(quiet, now+int64(time.Second)) {
		r.opts.Logger.Warn("rights cannot be checked, so connections keep those that they have", "backend", r.Name(), "user", c.Name, "cause", Cause(err))
	}
}

func steady() int64 { return clock.Steady(time.Now()) }

// due returns when a connection repeats the request, by steady.
func (a *answer) due() int64 { return cmp.Or(a.again, steady()+int64(minRefresh)) }
