package quota

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Kind says what a quota limits. Nodes exchange these numbers.
type Kind uint8

// The kinds of quota.
const (
	Messages Kind = iota // published per second
	Bytes                // of bodies, published per second
	Stored               // bytes in all queues of a vhost
	kinds
)

// String returns the name of the limit.
func (k Kind) String() string {
	return [...]string{"max-publish-rate", "max-publish-bytes-rate", "max-stored-bytes"}[k]
}

// Owner is a vhost, or a user by its auth.Identity.Key.
type Owner struct {
	User bool
	Name string
}

// Type returns "user" or "vhost".
func (o Owner) Type() string {
	if o.User {
		return "user"
	}
	return "vhost"
}

// shown returns o with the name that operators and clients see.
func (o Owner) shown() Owner {
	if o.User {
		o.Name = auth.KeyTitle(o.Name)
	}
	return o
}

// ID identifies a quota.
type ID struct {
	Owner
	Kind Kind
}

const (
	// Interval is the time between two calls of Ledger.Tick.
	Interval = 100 * time.Millisecond
	// reportLife is how long a report counts. It spans the usual failover of a quorum queue.
	reportLife = 2 * time.Second
	// lentLife is how long the quotas of Ledger.Lend outlast their use. Their buckets are full by then.
	lentLife = 10 * time.Second
)

// quota is one limit. A new limit makes a new quota, which takes over the bucket or space.
type quota struct {
	ID
	limit  int64
	reason string  // for clients and operators
	bucket *bucket // of a rate above 0
	space  *space  // otherwise; a rate of 0 has a space that is always full

	// Ledger.mu guards the rest.
	own      demand
	measured bool    // own holds stored bytes, which are reported even if 0
	seen     demand  // of the cluster; a rate is averaged over about a second
	parking  float64 // bytes that MayPark has set aside, last at parkedAt
	parkedAt time.Time
}

// account holds the quotas of an owner, nil for those that are not set. It is immutable.
type account [kinds]*quota

// report is the latest usage of another node.
type report struct {
	at   time.Time
	uses map[ID]demand
}

// Ledger holds a node's view of all quotas. The zero value has none.
type Ledger struct {
	accounts sync.Map    // *account by Owner; changed under mu
	active   atomic.Bool // quotas is not empty

	mu      sync.Mutex
	quotas  map[ID]*quota
	reports map[string]report   // by node
	lent    map[Owner]time.Time // when the quotas of Lend were last in use
}

// Active reports whether there is any quota.
func (l *Ledger) Active() bool { return l.active.Load() }

// Set replaces the quotas of an owner. limit returns a negative number for none.
func (l *Ledger) Set(o Owner, limit func(Kind) int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.set(o, limit)
}

// Lend is Set for an owner that has no quotas now, and reports whether that was so. The ledger
// forgets these quotas when they are idle, so the caller lends them before each call of Tenant.
func (l *Ledger) Lend(o Owner, limit func(Kind) int64) bool {
	if l.account(o) != nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.set(o, limit)
	l.lent[o] = time.Now()
	return true
}

// forgetIdle removes the lent quotas that are not in use. mu is held.
func (l *Ledger) forgetIdle() {
	now := time.Now()
	for o, used := range l.lent {
		if a := l.account(o); a != nil && slices.ContainsFunc(a[:], func(q *quota) bool { return q != nil && q.own != demand{} }) {
			l.lent[o] = now
		} else if now.Sub(used) > lentLife {
			l.set(o, func(Kind) int64 { return -1 })
			delete(l.lent, o)
		}
	}
}

func (l *Ledger) set(o Owner, limit func(Kind) int64) {
	if l.quotas == nil {
		l.quotas, l.lent = make(map[ID]*quota), make(map[Owner]time.Time)
	}
	var a account
	for k := range kinds {
		id, n := ID{o, k}, limit(k)
		old := cmp.Or(l.quotas[id], &quota{})
		if old.bucket != nil {
			old.bucket.setLimit(float64(n))
		}
		if old.space != nil {
			defer old.space.wake() // once its loads can find the new account
		}
		if delete(l.quotas, id); n < 0 {
			continue
		}
		q := &quota{ID: id, limit: n, own: old.own, measured: old.measured, seen: old.seen, reason: fmt.Sprintf("%s (%d) of %s '%s' is reached", k, n, o.Type(), o.shown().Name)}
		switch {
		case k == Stored:
			q.space = cmp.Or(old.space, new(space))
		case n == 0:
			q.space, q.own = &space{nodes: 1}, demand{}
		default:
			q.bucket = cmp.Or(old.bucket, newBucket(float64(n)))
		}
		a[k], l.quotas[id] = q, q
	}
	if a == (account{}) {
		l.accounts.Delete(o)
	} else {
		l.accounts.Store(o, &a)
	}
	l.active.Store(len(l.quotas) > 0)
}

func (l *Ledger) account(o Owner) *account {
	v, _ := l.accounts.Load(o)
	a, _ := v.(*account)
	return a
}

// Receive stores the report of another node.
func (l *Ledger) Receive(node string, m *peerv1.Quotas) {
	r := report{time.Now(), make(map[ID]demand, len(m.GetUses()))}
	for _, u := range m.GetUses() {
		r.uses[ID{Owner{u.GetUser(), string(u.GetName())}, Kind(u.GetKind())}] = demand{u.GetUsed(), u.GetWeight()}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reports == nil {
		l.reports = make(map[string]report)
	}
	l.reports[node] = r
}

// ToMeasure returns a map with a 0 for each vhost whose stored bytes are limited.
func (l *Ledger) ToMeasure() map[string]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	vhosts := make(map[string]int64)
	for id := range l.quotas {
		if id.Kind == Stored {
			vhosts[id.Name] = 0
		}
	}
	return vhosts
}

// Tick divides the quotas anew among the reachable nodes, this one included, and returns the report
// for the others. stored holds this node's bytes of the vhosts that it has just measured, and parked
// the part of them that their links have parked.
func (l *Ledger) Tick(nodes int, stored, parked map[string]int64) *peerv1.Quotas {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.reports, func(_ string, r report) bool { return time.Since(r.at) > reportLife })
	m := new(peerv1.Quotas)
	var others []demand
	for id, q := range l.quotas {
		others = others[:0]
		for _, r := range l.reports {
			if d, ok := r.uses[id]; ok {
				others = append(others, d)
			}
		}
		if bytes, ok := stored[id.Name]; id.Kind != Stored {
			if q.bucket != nil {
				q.own = q.bucket.divide(others)
			}
			all := total(append(others, q.own))
			q.seen = demand{0.8*q.seen.used + 0.2*all.used, all.weight}
		} else if ok {
			q.own, q.measured = demand{float64(bytes), float64(parked[id.Name])}, true
			q.seen = total(append(others, q.own))
			q.space.measured(float64(q.limit), q.seen.used, q.seen.weight, nodes, len(others))
		}
		if q.measured || q.own != (demand{}) {
			m.Uses = append(m.Uses, &peerv1.QuotaUse{User: id.User, Name: []byte(id.Name), Kind: uint32(id.Kind), Used: q.own.used, Weight: q.own.weight})
		}
	}
	l.forgetIdle()
	return m
}

// MayPark returns an error unless a vhost's quota has room for bytes, which it then sets aside until
// they are measured. 0 stands for messages that their source would drop. Those are refused only if
// parked messages alone fill the quota.
func (l *Ledger) MayPark(vhost string, bytes float64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.quotas[ID{Owner{Name: vhost}, Stored}]
	if q == nil {
		return nil
	}
	if time.Since(q.parkedAt) > reportLife {
		q.parking = 0
	}
	if limit := float64(q.limit); q.seen.weight >= max(limit, 1) || bytes > 0 && q.seen.used+q.parking+bytes > limit {
		return errors.New(q.reason)
	}
	if bytes > 0 {
		q.parking, q.parkedAt = q.parking+bytes, time.Now()
	}
	return nil
}

// Status is the state of a quota in the whole cluster.
type Status struct {
	ID
	Limit, Used int64
	Reached     bool // publishers are slowed down or blocked
}

func (q *quota) status() Status {
	return Status{ID{q.shown(), q.Kind}, q.limit, int64(q.seen.used + 0.5), q.Kind != Stored && q.seen.weight > 0 || q.space != nil && q.seen.used >= float64(q.limit)}
}

// All returns the state of every quota, ordered by owner.
func (l *Ledger) All() (list []Status) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, q := range l.quotas {
		list = append(list, q.status())
	}
	slices.SortFunc(list, func(x, y Status) int {
		return cmp.Or(cmp.Compare(x.Type(), y.Type()), cmp.Compare(x.Name, y.Name), cmp.Compare(x.Kind, y.Kind))
	})
	return list
}

// Of returns the state of one owner's quotas.
func (l *Ledger) Of(o Owner) (list []Status) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for k := range kinds {
		if q := l.quotas[ID{o, k}]; q != nil {
			list = append(list, q.status())
		}
	}
	return list
}
