package simulation

import (
	"cmp"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// raftBackoff is the longest pause of a Raft leader between two attempts to reach a member. One that has
// returned stays behind for that time.
const raftBackoff = 10240 * time.Millisecond

// operate does what an operator does. A request may fail only because of another event.
func (w *world) operate(e event) {
	rng, nodes := w.random(e), w.members()
	n := nodes[e.Node%len(nodes)]
	attempt := func(queue string, f func() error) {
		from := w.Now()
		var excused bool
		w.Locked(func() { excused = w.Disturbed(contract.Span{From: from, To: from}) })
		i := incident(e.Part)
		if e.Part == drain {
			i = incident(drain, n)
		}
		i.Queue, i.Detail = queue, "through "+n.Name
		err := w.Record(i, f)
		w.Locked(func() {
			excused = excused || w.during(contract.Span{From: from, To: w.Now()}, slices.Concat(nodeFaults, linkFaults, hindrances, parts{diskAlarm, fullDisk, switchover, promotion})...)
		})
		if err != nil && strings.Contains(err.Error(), "is behind") {
			w.Locked(func() {
				excused = excused || w.during(contract.Span{From: from - raftBackoff, To: from}, slices.Concat(nodeFaults, hindrances)...)
			})
		}
		w.Locked(func() { excused = excused || w.contested(e.Part, contract.Span{From: from, To: w.Now()}) })
		w.Locked(func() { excused = excused || w.Deleted(queue, contract.Span{From: from, To: w.Now()}) })
		w.Judge(contract.Upkeep, err == nil, excused, "%s %s at %v: %v", e.Part, queue, from, err)
	}
	switch e.Part {
	case move, convert:
		r, _ := n.Admin().ListQueues(w.call(), &adminv1.ListQueuesRequest{}) // the node may be down
		var all sync.WaitGroup
		for _, q := range r.GetQueues() {
			if change := w.changeOf(e.Part, n.Admin(), q, rng); change != nil {
				if p := part(q.GetVhost()); temporaries.has(p) || p == undone || p == tenants || strings.HasPrefix(q.GetName(), guestPrefix) {
					try := change
					change = func() error { _ = try(); return nil } // the queue may go, or belong to a connection
				}
				all.Go(func() {
					name := q.GetVhost() + "/" + q.GetName()
					w.aimChange(e, name)
					attempt(name, change)
				})
				time.Sleep(upTo(rng, 300*time.Millisecond))
			}
		}
		all.Wait()
	case policyChange:
		for _, l := range w.lanes {
			attempt(l.Name, func() error { return w.scalePolicies(n, l, pick[int64](rng, 1, 2, 2)) })
		}
	case lull:
		attempt("", func() error {
			w.Locked(func() { w.lullEnd = w.Now() + lullTime })
			time.Sleep(lullTime)
			return nil
		})
	case pauseQueues:
		w.pauseLanes(e)
	case rebalance:
		attempt("", func() error { return w.rebalance(n) })
	case backUp:
		attempt("", func() error { return w.backUp(n) })
	case drain:
		if len(nodes) > 1 {
			attempt("", func() error { return w.drain(n, e.For) })
		}
	case join:
		w.join()
	case leave:
		if len(w.nodesOf(&w.site)) == startNodes {
			w.join()
		}
		w.leave(e)
	}
}

// scalePolicies sets the limits of a lane to a multiple of their first values.
func (w *world) scalePolicies(n *testcluster.Node, l *lane, scale int64) error {
	put := func(keys object, operator bool) error {
		return failure(n.Admin().PutPolicy(w.call(), &adminv1.PutPolicyRequest{Policy: &adminv1.Policy{
			Vhost: l.vhost, Name: mainQueue, Pattern: queuePattern, ApplyTo: "queues", Definition: string(toJSON(keys)), Operator: operator}}))
	}
	users, operators := l.policies(scale)
	if err := put(users, false); err != nil || operators == nil {
		return err
	}
	return put(operators, true)
}

const lullTime = 14 * time.Second

func (w *world) lullLeft() (d time.Duration) {
	w.Locked(func() { d = max(0, w.lullEnd-w.Now()) })
	return d
}

func failure[T any](_ T, err error) error { return err }

// changeOf returns the request that moves or converts q, or nil if there is none.
func (w *world) changeOf(p part, admin *testcluster.Admin, q *adminv1.Queue, rng *rand.Rand) func() error {
	vhost, name, kind := q.GetVhost(), q.GetName(), part(q.GetType())
	switch {
	case p == convert && (kind == stream || vhost == binderVHost || temporaries.has(part(vhost)) || w.Lanes[vhost].has(atLeastOnce) && name == mainQueue):
		return nil
	case p == convert:
		return func() error {
			return failure(admin.ConvertQueue(w.call(), &adminv1.ConvertQueueRequest{Vhost: vhost, Name: name, Type: string(without(queues, kind)[0])}))
		}
	case kind == classic:
		to := pick(rng, w.members()...).Name
		return func() error {
			return failure(admin.MoveQueue(w.call(), &adminv1.MoveQueueRequest{Vhost: vhost, Name: name, Node: to}))
		}
	}
	to := pick(rng, q.GetMembers()...)
	return func() error {
		return failure(admin.TransferLeadership(w.call(), &adminv1.TransferLeadershipRequest{Vhost: vhost, Name: name, Node: to}))
	}
}

// backUp makes a backup, which is incremental after the first of a site.
func (w *world) backUp(n *testcluster.Node) error {
	dir, from := w.t.TempDir(), w.Now()
	source := &w.site
	if w.pair != nil && slices.Contains(w.pair.far.nodes, n) {
		source = &w.pair.far
	}
	if _, err := backup.Create(w.call(), n.Admin(), dir, backup.CreateOptions{Since: given(source == w.backedUp, w.backup)}); err != nil {
		return err
	}
	b, err := backup.Open(dir)
	if err == nil {
		err = b.Verify(w.call(), func(int, int) {})
	}
	if err != nil {
		w.Violate("backup", "%v", err)
	}
	w.Locked(func() { w.backup, w.backedUp, w.Backup = b, source, contract.Span{From: from, To: w.Now()} })
	return err
}

func (w *world) drain(n *testcluster.Node, length time.Duration) error {
	service := n.Admin()
	steps, err := service.DrainNode(w.call(), &adminv1.DrainNodeRequest{})
	for err == nil {
		_, err = steps.Recv()
	}
	if errors.Is(err, io.EOF) {
		err = nil
		time.Sleep(length)
	}
	return cmp.Or(err, eventually(func() error { return failure(service.ResumeNode(w.call(), &adminv1.ResumeNodeRequest{})) }))
}

const maxNodes = 5

func (w *world) join() {
	if len(w.nodesOf(&w.site)) == maxNodes {
		return
	}
	if err := w.Record(incident(join), func() error {
		n, err := w.cluster.Add()
		if err != nil {
			err = eventually(n.Start) // as a service manager does
		}
		w.Locked(func() {
			if p := w.Promotion; p != nil && w.Now() <= p.To && slices.Contains(p.Nodes, w.nodes[0].Name) {
				p.Nodes = append(p.Nodes, n.Name) // before a client can find it
			}
			w.nodes = append(slices.Clip(w.nodes), n)
		})
		return err
	}); err != nil {
		w.Violate("operation", "join: %v", err)
	}
}

// leave repeats the request until the node is gone. The first node stays, because remote links know
// only the addresses of the founders.
func (w *world) leave(e event) {
	claimed, release := w.claim(&w.site, e.Node, 1)
	defer release()
	nodes := w.nodesOf(&w.site)
	if len(claimed) == 0 || claimed[0] == nodes[0] {
		return
	}
	n := claimed[0]
	if err := w.Record(incident(leave, n), func() error {
		var stays bool
		err := eventually(func() error {
			err := failure(n.Admin().LeaveCluster(w.call(), &adminv1.LeaveClusterRequest{}))
			if stays = heldByDeadLetters(n, err); stays {
				return nil
			}
			r, _ := nodes[0].Admin().ListNodes(w.call(), &adminv1.ListNodesRequest{})
			return unless(err == nil || len(r.GetNodes()) == len(nodes)-1, "%w", err)
		})
		if stays {
			return nil
		}
		w.Locked(func() { w.nodes = without(w.nodes, n) })
		return cmp.Or(err, n.Stop())
	}); err != nil {
		w.Violate("operation", "leave of %s: %v", n.Name, err)
	}
}

// heldByDeadLetters reports whether err rightly keeps n in a superseded cluster. Its queues take no
// dead letters, so one that has some on their way cannot move.
func heldByDeadLetters(n *testcluster.Node, err error) bool {
	running := n.Node()
	return err != nil && strings.Contains(err.Error(), "its dead letters wait") &&
		running != nil && running.Broker().State().Pairing().Role == meta.Superseded
}
