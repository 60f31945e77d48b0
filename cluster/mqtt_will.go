package cluster

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/mqttstore"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/tasks"
)

const (
	// willPatience bounds how long a connection waits for the store on account of a will.
	willPatience = 3 * time.Second
	// runPoll is how often a node with stored wills looks whether the cluster has ended its run.
	runPoll = 200 * time.Millisecond
)

// WillPublisher publishes the data of a mqttstore.Will in the place of a lost node.
type WillPublisher func(ctx context.Context, vhost string, by mqttstore.Author, data []byte)

// wills is a node's state for the wills of MQTT clients.
type wills struct {
	*core
	store     *mqttstore.Client
	publisher atomic.Pointer[WillPublisher]

	mu   sync.Mutex
	runs map[meta.Owner]context.Context // see runContext
	// unrevoked holds the wills to revoke again, by vhost. Each key has one goroutine.
	unrevoked map[string][]mqttstore.Revocation
}

// PublishWillsBy sets the function for the stores that this node leads. Their wills wait until then.
func (mq *MQTT) PublishWillsBy(p WillPublisher) { mq.wills.publisher.Store(&p) }

// willNodes implements mqttstore.Nodes.
type willNodes struct{ cluster *membership.Cluster }

func (s willNodes) Ended(run meta.Owner, listed uint64) (ended, known bool) {
	state := s.cluster.State()
	n := state.Node(run.Node)
	if n == nil {
		removed := state.Index() >= listed // or else its join is yet to be applied here
		return removed, removed
	}
	return n.Incarnation > run.Incarnation || n.Incarnation == run.Incarnation && n.Ended, n.Incarnation >= run.Incarnation
}

func (s willNodes) Reachable(node string) bool {
	return s.cluster.Reachable(node) && !s.cluster.Silent(node)
}

func (s willNodes) AllReachable() bool {
	for n := range s.cluster.State().Nodes() {
		if !s.Reachable(n.Name) {
			return false
		}
	}
	return true
}

// areStored reports whether the cluster keeps copies of wills in the stores.
func (ws *wills) areStored() bool {
	return ws.opts.Explicit.Has(upgrade.StoredWills, ws.cluster.State())
}

// runContext returns a context that is cancelled when the cluster ends a run of this node.
func (ws *wills) runContext(run meta.Owner) context.Context {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.runs[run] == nil {
		ctx, cancel := context.WithCancel(context.Background())
		ws.runs = map[meta.Owner]context.Context{run: ctx}
		ws.tasks.Spawn(func() {
			for tasks.Sleep(ws.tasks.Staying(), runPoll) {
				if ended, _ := (willNodes{ws.cluster}).Ended(run, 0); ended {
					cancel()
					return
				}
			}
		})
	}
	return ws.runs[run]
}

// reachesStore reports whether the vhost's store has a majority or, if there is none, can be declared.
// Silent nodes do not count, although their links last for some seconds more.
func (ws *wills) reachesStore(vhost string) bool {
	s := ws.cluster.State()
	q := s.AnyQueue(vhost, meta.MQTTStore)
	if q == nil {
		return ws.cluster.Meta().Leader() != ""
	}
	def := s.ReplicaGroup(q.Group)
	if def == nil {
		return false
	}
	quorum := ws.leaders.Replicas().Quorum(def)
	quorum.Missing = slices.DeleteFunc(slices.Clone(quorum.Voters), willNodes{ws.cluster}.Reachable)
	return quorum.Majority()
}

// awaitStore waits for done, but not if the vhost's store lacks a majority, and for willPatience at
// most. It reports whether done is closed.
func (ws *wills) awaitStore(vhost string, done <-chan struct{}) bool {
	patience := willPatience
	if !ws.reachesStore(vhost) {
		patience = 0
	}
	return !tasks.SleepUnless(done, patience)
}

// withStore runs task in the background, and is otherwise awaitStore.
func (ws *wills) withStore(vhost string, task func()) bool {
	done := make(chan struct{})
	return ws.tasks.Spawn(func() {
		defer close(done)
		task()
	}) && ws.awaitStore(vhost, done)
}

// awaitEarlier returns when the store is not publishing a will of by's client.
func (ws *wills) awaitEarlier(vhost string, by mqttstore.Author, resumes bool) {
	for began := time.Now(); time.Since(began) < willPatience; {
		if pending, _ := ws.store.Succeed(vhost, by, resumes); !pending || !tasks.Sleep(ws.tasks.Staying(), tasks.FirstPause) {
			return
		}
	}
}

// SucceedWills tells the store of a new connection without a will, if a lost node may have left one
// of that client. A delayed will is dropped if the client resumes its session. Others are published
// before the call returns, within willPatience. hadSession means that there was a persistent one.
func (a *Access) SucceedWills(by mqttstore.Author, hadSession, resumes bool) {
	ws := &a.broker.mqtt.wills
	if s := ws.cluster.State(); s.AnyQueue(a.vhost, meta.MQTTStore) != nil && upgrade.StoredWills.In(s) &&
		(hadSession || !(willNodes{ws.cluster}).AllReachable() && ws.reachesStore(a.vhost)) {
		ws.withStore(a.vhost, func() { ws.awaitEarlier(a.vhost, by, resumes) })
	}
}

// StoredWill is the copy of a will in the MQTT store. Its methods may be called on nil, and after
// the Access is closed. They wait for willPatience at most, and not without a majority.
type StoredWill struct {
	wills  *wills
	vhost  string
	by     mqttstore.Author
	cancel context.CancelFunc // stops the attempts to store it
	done   chan struct{}      // they have stopped
	tried  bool               // valid after done

	// The rest is valid once store is set.
	store   atomic.Uint64 // ID of the store that has got the will
	run     meta.Owner
	unwatch func() bool
}

// KeepWill is SucceedWills for a connection with a will, which it stores. Without a majority, or
// before an upgrade is finished, it goes on trying in the background. lost is called if the cluster
// takes this node for dead, and therefore publishes the will.
func (a *Access) KeepWill(by mqttstore.Author, will mqttstore.Will, lost func()) *StoredWill {
	ws := &a.broker.mqtt.wills
	ctx, cancel := context.WithCancel(ws.tasks.Staying())
	w := &StoredWill{wills: ws, vhost: a.vhost, by: by, cancel: cancel, done: make(chan struct{})}
	if !ws.tasks.Spawn(func() { w.keep(ctx, will, lost) }) {
		close(w.done)
	}
	if ws.areStored() {
		ws.awaitStore(a.vhost, w.done)
	}
	return w
}

func (w *StoredWill) keep(ctx context.Context, will mqttstore.Will, lost func()) {
	defer close(w.done)
	ws := w.wills
	for backoff := new(tasks.Backoff); ctx.Err() == nil; {
		if ws.areStored() && ws.reachesStore(w.vhost) { // what is not sent needs no revoking
			w.tried, will.Run, will.Listed = true, ws.cluster.Run(), ws.cluster.State().Index()
			pending, err := ws.store.KeepWill(w.vhost, w.by, will)
			if err == nil {
				w.run, w.unwatch = will.Run, context.AfterFunc(ws.runContext(will.Run), lost)
				w.store.Store(w.currentStore())
			}
			if pending || err == mqttstore.ErrWillsFull {
				ws.awaitEarlier(w.vhost, w.by, will.Resumes)
			}
			if err == nil || err == mqttstore.ErrWillsFull {
				return
			}
		}
		backoff.Wait(ctx)
	}
}

func (w *StoredWill) currentStore() uint64 {
	if q := w.wills.cluster.State().AnyQueue(w.vhost, meta.MQTTStore); q != nil {
		return q.ID
	}
	return 0
}

// Stored reports whether the store is known to have got the will, and has not been lost since.
func (w *StoredWill) Stored() bool {
	return w != nil && w.store.Load() != 0 && w.store.Load() == w.currentStore()
}

// Delay tells the store that the connection has ended, and how long the will is delayed.
func (w *StoredWill) Delay(d time.Duration) {
	if w.Stored() {
		// After an error the delay only begins later, and only if this node is lost.
		w.wills.tasks.Spawn(func() { _ = w.wills.store.DelayWill(w.vhost, w.by, d) })
	}
}

// TakenOver reports whether the store is known to publish the will, or to have done so.
func (w *StoredWill) TakenOver() bool {
	if !w.Stored() {
		return false
	}
	if ended, _ := (willNodes{w.wills.cluster}).Ended(w.run, 0); ended {
		return true
	}
	var err error
	return w.wills.withStore(w.vhost, func() { err = w.wills.store.CheckWill(w.vhost, w.by) }) && err == mqttstore.ErrClaimed
}

// WillEnd says what becomes of a stored will when its node is done with it.
type WillEnd int

// The ends of a will.
const (
	LeaveWill       WillEnd = iota // the store publishes it
	RevokeWill                     // it is deleted
	RevokeOwnedWill                // it is deleted unless the store has taken it over
)

// End stops the attempts to store the will. It revokes it in the background if need be.
func (w *StoredWill) End(end WillEnd) {
	if w == nil {
		return
	}
	ws := w.wills
	w.cancel()
	ws.withStore(w.vhost, func() {
		if <-w.done; w.unwatch != nil {
			w.unwatch()
		}
		r := mqttstore.Revocation{By: w.by, IfOwned: end == RevokeOwnedWill}
		if end != LeaveWill && w.tried && ws.store.RevokeWills(w.vhost, r) != nil {
			ws.revokeLater(ws.tasks, ws.store.RevokeWills, w.vhost, r)
		}
	})
}

// revokeLater repeats revoke until it succeeds or the node stops. The wills of a vhost share the calls.
func (ws *wills) revokeLater(t *tasks.Tasks, revoke func(string, ...mqttstore.Revocation) error, vhost string, r mqttstore.Revocation) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.unrevoked == nil {
		ws.unrevoked = map[string][]mqttstore.Revocation{}
	}
	ws.unrevoked[vhost] = append(ws.unrevoked[vhost], r)
	if len(ws.unrevoked[vhost]) > 1 {
		return
	}
	t.Spawn(func() {
		for backoff := new(tasks.Backoff); backoff.Wait(t.Staying()); {
			ws.mu.Lock()
			list := ws.unrevoked[vhost]
			ws.mu.Unlock()
			if revoke(vhost, list...) == nil && ws.revoked(vhost, len(list)) {
				return
			}
		}
	})
}

// revoked forgets the first n unrevoked wills of a vhost, and reports whether none is left.
func (ws *wills) revoked(vhost string, n int) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.unrevoked[vhost] = ws.unrevoked[vhost][n:]
	if len(ws.unrevoked[vhost]) > 0 {
		return false
	}
	delete(ws.unrevoked, vhost)
	return true
}

// Testator names the user of a will, as far as that is possible without its secret.
type Testator struct {
	Backend, Realm, Name string
	Expires              time.Time `json:",omitzero"` // of its rights
}

// Testator returns the connection's user.
func (a *Access) Testator() Testator {
	return Testator{a.user.Backend, a.user.Realm, a.user.Name, a.user.Latest().Expires}
}

// ActFor returns an Access for publishing a will whose client was allowed to when it connected. An
// internal user has its current rights. Other backends would need the secret, so their users keep
// that right until it expires.
func (mq *MQTT) ActFor(ctx context.Context, t Testator, vhost, clientID string) (a *Access, user *auth.Identity, err error) {
	user = &auth.Identity{Name: t.Name, Realm: t.Realm, Grants: allGrants{}}
	if !t.Expires.IsZero() && mq.cluster.Clock().Time().After(t.Expires) {
		return nil, nil, errAccessRefused("the credentials have expired")
	}
	if t.Backend == auth.Internal {
		if user, err = mq.users.Login(ctx, auth.Credentials{Name: t.Name, Verified: true, VHost: vhost, ClientID: clientID}); err != nil {
			return nil, nil, err
		}
	}
	user.Backend = t.Backend
	a, err = mq.act(ctx, user, vhost)
	return a, user, err
}
