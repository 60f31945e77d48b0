package node

import (
	"cmp"
	"context"
	"math"
	"os"
	"path/filepath"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/durable"
)

// formerMetadata is what a node had before its rejoin.
type formerMetadata struct {
	state *meta.State
	past  *meta.Past
}

// fork compares a node's former metadata with the cluster's. An object that only the node has was
// either created on its side ("own"), or deleted by the cluster. Without proof it counts as deleted.
type fork struct {
	formerMetadata
	now      *meta.State
	neverHad func(meta.StateHash) bool
	// firstOwn is the lowest id that the cluster has not given out, or has given to another queue. Ids
	// ascend, so this is proof where the log does not go back far enough.
	firstOwn uint64
}

func newFork(was formerMetadata, now *meta.State, neverHad func(meta.StateHash) bool) *fork {
	f := &fork{was, now, neverHad, math.MaxUint64}
	for q := range was.state.AllQueues() {
		if other := now.QueueByID(q.ID); !now.Deleted(q.ID) && (other == nil || nameOf(other) != nameOf(q)) {
			f.firstOwn = min(f.firstOwn, q.ID)
		}
	}
	return f
}

func nameOf(q *meta.Queue) meta.Name { return meta.Name{VHost: q.VHost, Name: q.Name} }

// lives reports whether the cluster has not deleted a former vhost.
func (f *fork) lives(vhost string) bool {
	v := f.state.VHostIdentity(vhost)
	return f.now.HasVHost(v) || v.ID >= f.firstOwn || f.neverHad(f.past.VHosts[vhost])
}

// owns reports whether the former queue q was created on the node's side, in a vhost that lives.
func (f *fork) owns(q *meta.Queue) bool {
	created := f.past.Queues[nameOf(q)]
	if exchange, ok := q.StoreOf(); ok {
		created = f.past.Exchanges[meta.Name{VHost: q.VHost, Name: exchange}]
	}
	return (q.ID >= f.firstOwn || f.neverHad(created)) && f.lives(q.VHost)
}

func (f *fork) exists(n meta.Name, queue bool) bool {
	if queue {
		return f.now.Queue(n.VHost, n.Name) != nil
	}
	return f.now.Exchange(n.VHost, n.Name) != nil
}

// missing selects the node's own exchanges and queues that the cluster lacks. Empty ones
// matter too: dead letters may go there.
func (f *fork) missing() *backup.Selection {
	s := &backup.Selection{Definitions: definitions.Export(f.state, "").AppendJSON(nil), Exists: f.exists, Filled: map[uint64]bool{},
		VHosts: map[string]bool{}, Queues: map[meta.Name]bool{}, Exchanges: map[meta.Name]bool{}}
	for x := range f.state.Exchanges() {
		name := meta.Name{VHost: x.VHost, Name: x.Name}
		bound := false // an interrupted rejoin may have declared it without its bindings
		for range f.now.BindingsFrom(x.VHost, x.Name) {
			bound = true
		}
		if f.state.Lasts(x, meta.ThroughRejoin) && !bound && f.neverHad(f.past.Exchanges[name]) && f.lives(x.VHost) {
			s.Exchanges[name], s.VHosts[x.VHost] = true, f.now.VHost(x.VHost) == nil
		}
	}
	for q := range f.state.AllQueues() {
		declarable := q.Lasts(meta.ThroughRejoin)
		if exchange, ok := q.StoreOf(); ok {
			x := meta.Name{VHost: q.VHost, Name: exchange}
			declarable = declarable && s.Exchanges[x] && !f.exists(x, false)
		}
		if declarable && f.now.AnyQueue(q.VHost, q.Name) == nil && f.owns(q) {
			s.Queues[nameOf(q)], s.VHosts[q.VHost] = true, f.now.VHost(q.VHost) == nil
		}
	}
	return s
}

// sort decides what becomes of the messages of each saved queue.
func (f *fork) sort(b *backup.Backup, s *backup.Selection, out *Rejoined, fillable func(*meta.Queue) bool) error {
	return b.Queues(func(saved *backup.Queue) error {
		q := &backup.Queue{ID: saved.ID, VHost: saved.VHost, Name: saved.Name, Messages: saved.Messages}
		was, now := f.state.AnyQueue(q.VHost, q.Name), f.now.AnyQueue(q.VHost, q.Name)
		switch {
		case was == nil:
		case s.Queues[nameOf(was)]: // even an empty one may have keys, a pause or a guard
			s.Filled[q.ID] = true
		case q.Messages == 0 && saved.Stream == nil && len(saved.Keys) == 0: // a stream has its offsets
		case now != nil && now.IsStream() == was.IsStream() && fillable(now) && (now.ID == was.ID || f.owns(was)):
			s.Filled[q.ID] = true
		case q.Messages == 0:
		case now == nil:
			out.Deleted = append(out.Deleted, q)
		default:
			out.Left = append(out.Left, q)
		}
		return nil
	})
}

// target is backup.Selection.Target in a later state. The cluster is in use, and may have given the
// name of a queue or its vhost to another since the selection.
func (f *fork) target(later *meta.State, vhost, queue string) uint64 {
	if q := f.now.AnyQueue(vhost, queue); q != nil {
		return q.ID
	}
	if v := f.now.VHost(vhost); v != nil && !later.HasVHost(v.Identity()) {
		return math.MaxUint64 // which no queue has
	}
	if q := later.AnyQueue(vhost, queue); q != nil { // the rejoin has declared it
		return q.ID
	}
	return 0
}

// fillable reports whether q waits for the node's former messages, and has no others.
func (n *Node) fillable(q *meta.Queue) bool {
	if q.Role() == meta.RoleMQTTStore {
		return n.broker.State().OnlyOn(q, n.dir.NodeID())
	} else if !n.broker.Frozen(q) {
		return false
	} else if _, err := os.Stat(unservedMark(n.dir.Path())); err == nil {
		return true
	}
	s, err := n.broker.Leaders().Handle(q).Status()
	return err == nil && s.Ready+s.Delayed+s.DeadLetters == 0
}

// restoreFormer merges the backup of the node's former data into the cluster.
func (n *Node) restoreFormer(ctx context.Context, conn *grpc.ClientConn, b *backup.Backup, was formerMetadata, out *Rejoined, tell func(string)) (err error) {
	if err := n.broker.Meta().ReadIndex(ctx); err != nil {
		return err
	}
	if err := n.leadOwnGroups(ctx); err != nil {
		return err
	}
	if role := n.broker.State().Pairing().Role; role == meta.Standby || role == meta.Promoting {
		tell("The cluster is a standby, and copies the messages from its primary again.")
		return n.standby.GiveUpCopies(ctx)
	}
	f := newFork(was, n.broker.State(), func(h meta.StateHash) (never bool) {
		if err == nil {
			never, err = n.broker.Cluster().NeverHad(ctx, h)
		}
		return never
	})
	s := f.missing()
	s.Target = func(vhost, queue string) uint64 { return f.target(n.broker.State(), vhost, queue) }
	out.OwnRoutes = f.neverHad(was.past.Routes)
	if failed := f.sort(b, s, out, n.fillable); failed != nil || err != nil {
		return cmp.Or(failed, err)
	}
	if err := durable.Replace(filepath.Join(rejoinDir(n.dir.Path()), "definitions.json"), s.Definitions, 0o600); err != nil {
		return err
	}
	// Other nodes may lead the queues that are declared now.
	restore := cluster.UnfinishedRestore{Source: "the rejoining node " + n.cfg.Node.Name, Node: n.dir.NodeID(), Queues: map[string]map[string]bool{}}
	for q := range s.Queues {
		if restore.Queues[q.VHost] == nil {
			restore.Queues[q.VHost] = map[string]bool{}
		}
		restore.Queues[q.VHost][q.Name] = true
	}
	if len(s.Queues) > 0 && upgrade.FrozenRestores.In(f.now) {
		if err := n.broker.Admin().Freeze(ctx, restore); err != nil {
			return err
		}
	}
	tell("Restoring the messages.")
	s.Now = n.broker.Cluster().Clock().Time() // alone, the node had only its system clock
	if out.Restored, out.Check, err = b.Merge(ctx, conn, s, tell); err != nil {
		return err
	}
	tell("The messages are restored.")
	if err := context.Cause(ctx); err != nil {
		return err
	}
	return n.broker.Admin().Thaw(ctx, restore)
}
