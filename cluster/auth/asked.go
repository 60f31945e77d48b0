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
	since   uint64 // see cache.find

	mu      sync.Mutex
	granted map[subject]dueByKey // no entry is empty
	count   int                  // of the rights in granted
	// last and lastKeys cache an entry of granted, so that a message hashes only its routing key.
	last     subject
	lastKeys dueByKey
	// now is the time of the last check of a resource. One precedes the checks of routing keys,
	// which therefore need not read the clock.
	now    int64
	stale  []Question // to be asked again; refresh runs while there are some
	failed time.Time  // when the provider last gave no answer
}

// subject is a Question without its key.
type subject struct {
	Resource
	op Operation
}

// dueByKey says for each Question.Key when to ask again, by steady.
type dueByKey map[string]int64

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

// AllowsAllTopics implements TopicWildcard.
func (g *askedGrants) AllowsAllTopics(Operation, Resource) bool { return g.account.AllTopics }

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
	if len(g.lastKeys) == 0 || g.last.op != op || g.last.Resource != r {
		g.last = subject{r, op}
		g.lastKeys = g.granted[g.last]
	}
	due, ok := g.lastKeys[string(key)]
	if ok && g.now >= due && len(g.stale) < maxGranted && g.client.Trace == nil {
		q := Question{r, op, string(key)}
		g.lastKeys[q.Key] = never
		if g.stale = append(g.stale, q); len(g.stale) == 1 {
			g.remote.tasks.Spawn(g.refresh)
		}
	}
	return ok
}

// refresh asks the stale questions, one at a time. After a failure it leaves the rest to their next
// use, so that it does not outlast its connection by many timeouts.
func (g *askedGrants) refresh() {
	g.mu.Lock()
	defer g.mu.Unlock()
	var a *answer
	for ; len(g.stale) > 0; g.stale = g.stale[1:] {
		q := g.stale[0]
		g.mu.Unlock()
		if a == nil || !errors.Is(a.err, ErrLoginDelayed) {
			a = g.remote.ask(g.account, g.client, q, g.since)
		}
		g.keep(q, a)
		g.mu.Lock()
	}
	g.stale = nil
}

// resolve waits for the provider. Just after a failure it refuses at once, so that a request with
// many checks waits for one timeout only.
func (g *askedGrants) resolve(q Question) bool {
	if g.justFailed() {
		return false
	}
	a := g.remote.ask(g.account, g.client, q, g.since)
	g.keep(q, a)
	return a.err == nil
}

func (g *askedGrants) justFailed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.failed) < minRefresh
}

// Unanswered reports whether id's provider has just failed to answer, so that a refusal says nothing
// about the user's rights.
func (id *Identity) Unanswered() bool {
	g, ok := id.Latest().Grants.(*askedGrants)
	return ok && g.justFailed()
}

func (g *askedGrants) keep(q Question, a *answer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := subject{q.Resource, q.Op}
	switch _, had := g.granted[s][q.Key]; {
	case errors.Is(a.err, ErrLoginRefused):
		if had {
			g.forget(s, q.Key)
		}
	case had:
		g.granted[s][q.Key] = a.due()
	case a.err == nil:
		if g.count == maxGranted {
			other := g.dispensable()
			g.forget(other, anyKey(g.granted[other]))
		}
		if g.granted[s] == nil {
			g.granted[s] = dueByKey{}
		}
		g.granted[s][q.Key] = a.due()
		g.count++
	default:
		g.failed = time.Now()
	}
}

// dispensable returns an entry of granted to evict from. It spares the rights that consumers depend
// on if it can, because a review during an outage would take an unknown one for lost. mu is held.
func (g *askedGrants) dispensable() (s subject) {
	for s = range g.granted {
		if s.op != Read && s.Kind != KindVHost {
			break
		}
	}
	return s
}

// forget removes a right that is in granted. mu is held.
func (g *askedGrants) forget(s subject, key string) {
	g.count--
	if delete(g.granted[s], key); len(g.granted[s]) == 0 {
		delete(g.granted, s)
	}
}

// Describe implements Describer.
func (g *askedGrants) Describe() []string {
	return []string{"the backend is asked about each vhost, exchange, queue and routing key"}
}
