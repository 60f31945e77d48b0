package auth

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// These tests change rights at random, and compare each cache with a model that remembers nothing.
// Users, client IDs, vhosts, objects and keys all have the same two awkward names, so that a
// cache key which lacks or confuses one of them gives a wrong answer.

type dice struct {
	*rand.Rand
	names []string
}

// allDice returns dice for each family of names. The metadata stores only UTF-8.
func allDice(t *testing.T, rules ...testawkward.Rule) (all []dice) {
	r := testwait.Rand(t)
	for _, family := range testawkward.Families(append(rules, testawkward.NotEmpty, testawkward.UTF8)...) {
		all = append(all, dice{r, testawkward.New(r).Some(2, family)})
	}
	return all
}

// rounds returns each of allDice n times in a row, for logins. Those refuse control characters.
func rounds(t *testing.T, n int) (all []dice) {
	for _, d := range allDice(t, testawkward.NoControls) {
		all = append(all, slices.Repeat([]dice{d}, n)...)
	}
	return all
}

// only returns the pattern that matches just one name.
func only(name string) string { return "^" + regexp.QuoteMeta(name) + "$" }

func (d dice) one(of ...string) string { return of[d.IntN(len(of))] }
func (d dice) name() string            { return d.one(d.names...) }
func (d dice) pattern() string         { return d.one("", ".*", ".*", only(d.name()), only(d.name())) }
func (d dice) keys() string {
	return d.one(d.pattern(), "^{username}$", "^{vhost}$", "^{client_id}$")
}

// use is a right that a client needs.
type use struct {
	user, client string
	Question
}

func (d dice) use() use {
	u := use{user: d.name(), client: d.one(d.name(), d.name(), d.name(), "")}
	u.Kind, u.VHost = d.one(KindVHost, "exchange", "queue", KindTopic, KindTopic), d.name()
	switch u.Kind {
	case KindVHost:
	case KindTopic:
		u.Name, u.Key, u.Op = d.name(), d.name(), []Operation{Write, Read}[d.IntN(2)]
	default:
		u.Name, u.Op = d.name(), Operation(d.IntN(3))
	}
	return u
}

// object returns the right that a topic permission narrows.
func (u use) object() use {
	if u.Kind == KindTopic {
		u.Kind, u.Key = "exchange", ""
	}
	return u
}

// matches knows the meaning of each pattern that the dice draw, and compiles none.
func (u use) matches(pattern, name string) bool {
	switch pattern {
	case ".*":
		return true
	case "^{username}$":
		return name == u.user
	case "^{vhost}$":
		return name == u.VHost
	case "^{client_id}$":
		return name == cmp.Or(u.client, "{client_id}")
	}
	return pattern == only(name)
}

// grantedBy is the model of a rule, and of a stored permission with its topic permissions.
func (u use) grantedBy(r Rule) bool {
	if r.User != u.user || r.VHost != u.VHost && r.VHost != Any {
		return false
	}
	for _, topic := range r.Topics {
		applies := u.Kind == KindTopic && topic.Exchange == u.Name
		if applies && !u.matches([]string{Write: topic.Write, Read: topic.Read}[u.Op], u.Key) {
			return false
		}
	}
	return u.Kind == KindVHost || u.matches([]string{r.Configure, r.Write, r.Read}[u.Op], u.Name)
}

func (d dice) rule() Rule {
	r := Rule{User: d.name(), VHost: d.name(), Configure: d.pattern(), Write: d.pattern(), Read: d.pattern()}
	for _, exchange := range d.names {
		if d.IntN(2) == 0 {
			r.Topics = append(r.Topics, TopicRule{exchange, d.keys(), d.keys()})
		}
	}
	return r
}

// sessions keeps clients logged in, so that their caches fill.
type sessions struct {
	t       *testing.T
	backend Backend
	open    map[[2]string]*Identity
}

func sessionsAt(t *testing.T, b Backend) sessions { return sessions{t, b, map[[2]string]*Identity{}} }

// allow checks a right as the front end does, with its short cuts.
func (s sessions) allow(u use) bool {
	client := [2]string{u.user, u.client}
	if s.open[client] == nil {
		id, err := s.backend.Login(s.t.Context(), Credentials{Name: u.user, ClientID: u.client, Verified: true})
		testmust.Succeed(s.t, err)
		s.open[client] = id
	}
	id, object := s.open[client], u.object().Resource
	if u.Kind == KindVHost {
		return id.AllowsVHost(u.VHost)
	}
	if !id.Allows(u.Op, object) {
		return false
	}
	anyKey := u.Kind != KindTopic || !id.RestrictsTopics() || id.AllowsAllTopics(u.Op, object)
	return anyKey || id.Grants.AllowsTopic(u.Op, object, []byte(u.Key))
}

func TestCachedStoredRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var clients sessions
		users := NewUsers(nil, func(context.Context) {})
		follow := func(_, _ *meta.State, changes []meta.Change) {
			for _, c := range changes {
				users.Follow(c)
			}
		}
		g, err := meta.Open(meta.Options{Dir: t.TempDir(), NodeID: "n1", Bootstrap: true, OnApply: follow,
			Logger: slog.New(slog.DiscardHandler)})
		testmust.Succeed(t, err)
		defer func() { testmust.Succeed(t, g.Shutdown(t.Context())) }()
		start := func() { // as a node does with the state that it has stored
			synctest.Wait()
			users = NewUsers(g.State, func(context.Context) {})
			users.Reset(g.State())
			clients = sessionsAt(t, users)
		}
		start()
		commit := func(c meta.Command) {
			_, err := g.Propose(t.Context(), c)
			testmust.Succeed(t, err)
		}
		var rules []Rule
		change := func(d dice) {
			r := d.rule()
			rules = slices.DeleteFunc(rules, func(o Rule) bool { return o.User == r.User && o.VHost == r.VHost })
			commit(meta.ClearTopicPermission{User: r.User, VHost: r.VHost, All: true})
			if d.IntN(4) == 0 {
				commit(meta.ClearPermission{User: r.User, VHost: r.VHost})
				users.Reset(g.State())
			} else {
				rules = append(rules, r)
				commit(meta.SetPermission{Permission: meta.Permission{User: r.User, VHost: r.VHost,
					Configure: r.Configure, Write: r.Write, Read: r.Read}})
				for _, topic := range r.Topics {
					commit(meta.SetTopicPermission{TopicPermission: meta.TopicPermission{User: r.User, VHost: r.VHost,
						Exchange: topic.Exchange, Write: topic.Write, Read: topic.Read}})
				}
			}
		}
		for _, d := range allDice(t) {
			for _, name := range d.names {
				commit(meta.PutVHost{VHost: meta.VHost{Name: name}})
				commit(meta.PutUser{User: meta.User{Name: name}})
			}
			restart := testawkward.New(d.Rand).Restarts()
			for range 4 {
				change(d)
				if restart() {
					start()
				}
				for range 100 {
					u := d.use()
					// A stored permission knows no Any: that is the name of a vhost like another.
					want := slices.ContainsFunc(rules, func(r Rule) bool { return r.VHost == u.VHost && u.grantedBy(r) })
					if clients.allow(u) != want {
						t.Fatalf("%#v: want %v by %q", u, want, rules)
					}
				}
			}
		}
	})
}

// directory is a provider whose rules change. It hands them out at the login, or answers questions.
type directory struct {
	server
	answers bool
	mu      sync.Mutex // guards rules
}

func (p *directory) grants(u use) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.rules, u.grantedBy)
}

func (p *directory) Login(_ context.Context, c Credentials) (*Account, error) {
	if p.answers {
		return &Account{Name: c.Name, Ask: func(_ context.Context, c Credentials, q Question) error {
			if !p.grants(use{c.Name, c.ClientID, q}) {
				return ErrLoginRefused
			}
			return nil
		}}, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	own := slices.DeleteFunc(slices.Clone(p.rules), func(r Rule) bool { return r.User != c.Name })
	return &Account{Name: c.Name, Rules: own, Reload: true}, nil
}

func TestCachedRightsOfAProvider(t *testing.T) {
	for _, answers := range []bool{false, true} {
		t.Run(fmt.Sprint("answers=", answers), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &directory{answers: answers}
				remote := p.remote(t)
				remote.Provider = p
				clients := sessionsAt(t, remote)
				for _, d := range rounds(t, 4) {
					p.mu.Lock()
					p.rules = []Rule{d.rule(), d.rule(), d.rule(), d.rule()}
					p.rules[0].VHost = d.one(d.name(), Any)
					p.mu.Unlock()
					pass(ttl)
					delete(clients.open, [2]string{d.name(), d.name()})
					for range 50 {
						u := d.use()
						clients.allow(u) // the first use of an old answer renews it in the background
						synctest.Wait()
						if want := p.grants(u); clients.allow(u) != want {
							t.Fatalf("%#v: want %v by %q", u, want, p.rules)
						}
					}
				}
			})
		})
	}
}

// passwordServer is a provider with a password for each user and vhost.
type passwordServer struct {
	server
	passwords map[[2]string]string
}

func (p *passwordServer) Login(_ context.Context, c Credentials) (*Account, error) {
	if !c.Verified && p.passwords[[2]string{c.Name, c.VHost}] != c.Password {
		return nil, ErrLoginRefused
	}
	return &Account{Name: c.Name}, nil
}

func TestCachedLoginsOfAProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &passwordServer{passwords: map[[2]string]string{}}
		remote := p.remote(t)
		remote.Provider = p
		for _, d := range rounds(t, 4) {
			p.passwords[[2]string{d.name(), d.name()}] = d.name()
			if d.IntN(2) == 0 {
				pass(ttl)
			} else {
				remote.cache.clear()
			}
			for range 30 {
				c := Credentials{Name: d.name(), VHost: d.name(), Password: d.name(), Verified: d.IntN(4) == 0}
				_, want := p.Login(t.Context(), c)
				id, err := remote.Login(t.Context(), c)
				if (err == nil) != (want == nil) || err == nil && id.Name != c.Name {
					t.Fatalf("%+v: got %+v and %v, want %v", c, id, err, want)
				}
			}
		}
	})
}

func TestCachedPasswords(t *testing.T) {
	atDoor(t, func(t *testing.T, door *door) {
		users := map[string]*meta.User{}
		for _, d := range rounds(t, 5) {
			name := d.name()
			next := &meta.User{Name: name, HashAlgorithm: d.one(meta.HashArgon2id, meta.HashSHA256), PasswordHash: []byte(d.name())}
			if d.IntN(5) == 0 {
				next = nil
			}
			door.follow(users[name], next)
			users[name] = next
			for range 10 {
				c := Credentials{Name: d.name(), Password: d.name()}
				u := users[c.Name]
				want := u != nil && string(u.PasswordHash) == c.Password
				got, err := door.verify(t.Context(), c, u)
				if err != nil || got != want {
					t.Fatalf("%+v as %+v: got %v and %v, want %v", c, u, got, err, want)
				}
			}
		}
	})
}
