package auth

import (
	"errors"
	"sync"
	"time"
)

// maxGranted bounds the rights that one connection remembers.
const maxGranted = 1 << 14

// askedGrants implements Grants by asking a provider. Only the first use of a right waits. Later
// uses renew it in the background, and it lasts while the provider is down.
type askedGrants struct {
	remote  *Remote
	account *Account
	client  Credentials

	mu      sync.Mutex
	granted map[Question]int64 // when to ask again, by steady
	// now is the time of the last check of a resource. One precedes the checks of routing keys,
	// which therefore need not read the clock.
	now        int64
	refreshing bool
	failed     time.Time // when the provider last gave no answer
}

// AllowsVHost implements Grants.
func (g *askedGrants) AllowsVHost(vhost string) bool {
	return g.Allows(0, Resource{Kind: KindVHost, VHost: vhost})
}

// Allows implements Grants.
func (g *askedGrants) Allows(op Operation, r Resource) bool {
	return g.known(op, r, nil) || g.resolve(Question{r, op, ""})
}

// AllowsSome implements Grants.
func (g *askedGrants) AllowsSome(_ Operation, vhost string) bool { return g.AllowsVHost(vhost) }

// AllowsTopic implements Grants.
func (g *askedGrants) AllowsTopic(op Operation, exchange Resource, key []byte) bool {
	exchange.Kind = KindTopic
	return g.known(op, exchange, key) || g.resolve(Question{exchange, op, string(key)})
}

// known reports whether the provider has granted a right. It does not block.
func (g *askedGrants) known(op Operation, r Resource, key []byte) bool {
	if r.Kind == KindTopic && g.account.AllTopics {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.Kind != KindTopic {
		g.now = steady()
	}
	due, ok := g.granted[Question{r, op, string(key)}]
	if ok && g.now >= due && !g.refreshing && g.client.Trace == nil {
		g.refreshing = true
		q := Question{r, op, string(key)}
		g.remote.tasks.Spawn(func() {
			g.keep(q, g.remote.ask(g.account, g.client, q))
			g.mu.Lock()
			defer g.mu.Unlock()
			g.refreshing = false
		})
	}
	return ok
}

// resolve waits for the provider. Just after a failure it refuses at once, so that a request with
// many checks waits for one timeout only.
func (g *askedGrants) resolve(q Question) bool {
	g.mu.Lock()
	failed := g.failed
	g.mu.Unlock()
	if time.Since(failed) < minRefresh {
		return false
	}
	a := g.remote.ask(g.account, g.client, q)
	g.keep(q, a)
	return a.err == nil
}

func (g *askedGrants) keep(q Question, a *answer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch _, had := g.granted[q]; {
	case errors.Is(a.err, ErrLoginRefused):
		delete(g.granted, q)
	case a.err == nil || had:
		putBounded(&g.granted, maxGranted, q, a.due())
	default:
		g.failed = time.Now()
	}
}

// Describe implements Describer.
func (g *askedGrants) Describe() []string {
	return []string{"the backend is asked about each vhost, exchange, queue and routing key"}
}
