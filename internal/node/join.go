package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/datadir"
	"github.com/brokerd/brokerd/internal/durable"
)

// A node that runs becomes a member of another cluster by beginning anew in the same process, as one that is started with an empty data
// directory and cluster.join. Its own metadata wait beside until it is a member: once there is an entry from the leader in the new ones,
// and not before, the node is bound to them, since it may have voted. Until then every start goes back to the old ones.

// Joining is the wish of an administrator that a running node become a member of another cluster. See Node.Joins.
type Joining struct {
	node    *Node
	address string
	answer  chan joined // capacity 1
}

// joined is what became of it.
type joined struct {
	members []string
	err     error
}

// joinPatience is how long a node tries to get into a cluster before it goes on alone.
const joinPatience = 30 * time.Second

// Joins delivers the wishes of administrators. Whoever started the node carries them out, since another Node takes the place of
// this one.
func (n *Node) Joins() <-chan *Joining { return n.joins }

// join implements admin.Options.Join.
func (n *Node) join(ctx context.Context, address string) ([]string, error) {
	if err := n.broker.Cluster().MayJoin(ctx, address); err != nil {
		return nil, err
	}
	j := &Joining{node: n, address: address, answer: make(chan joined, 1)}
	select {
	case n.joins <- j:
	case <-n.stopWatch:
		return nil, fmt.Errorf("%w: this node is going down, or joins a cluster already", membership.ErrFormation)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case a := <-j.answer:
		return a.members, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Do ends the node and returns the one that takes its place: a member of the cluster or, if that does not take it, one that goes on as
// before. The administrator is told which. The error says that neither can run. ctx bounds the start as in Start.
func (j *Joining) Do(ctx context.Context) (*Node, error) {
	n := j.node
	n.log.Info("joining another cluster: the node begins anew", "address", j.address)
	n.admin.Release(context.Background()) // its last call is the one that waits for the answer
	ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.cfg.Shutdown.Timeout)
	defer cancel()
	if err := n.takeDown(ending, "the node joins another cluster"); err != nil {
		n.log.Warn("the node did not end in order before it joins a cluster", "error", err)
	}
	refused := n.broker.Cluster().Unoccupied() // clients were at work until now
	if refused == nil {
		next, err := j.enter(ctx)
		if err == nil {
			j.tell(next, nil)
			return next, nil
		}
		refused = err
	}
	next, err := Start(ctx, n.cfg, n.given)
	if err != nil {
		j.answer <- joined{err: errors.Join(refused, fmt.Errorf("going on as before: %w", err))}
		return nil, err
	}
	j.tell(next, refused)
	return next, nil
}

// enter starts the node as one that joins.
func (j *Joining) enter(ctx context.Context) (*Node, error) {
	ctx, cancel := context.WithTimeout(ctx, joinPatience)
	defer cancel()
	cfg := *j.node.cfg
	cfg.Cluster.Join, cfg.Cluster.Initial = []string{j.address}, nil
	next, err := start(ctx, &cfg, j.node.given, setMetadataAside)
	if err != nil {
		return nil, err
	}
	if err := forgetAside(next.dir.Path()); err != nil {
		next.log.Warn("metadata from before the node joined its cluster stay until the next start", "error", err)
	}
	return next, nil
}

// tell answers the administrator. A node that was refused may be a member all the same, if it was taken in just before it gave up.
func (j *Joining) tell(n *Node, refused error) {
	var members []string
	for _, m := range n.broker.Cluster().Nodes() {
		if m.Member {
			members = append(members, m.Name)
		}
	}
	if refused != nil && len(members) < 2 {
		n.log.Info("the node was not taken into the cluster and goes on as before", "address", j.address)
		j.answer <- joined{err: refused}
		return
	}
	j.answer <- joined{members: members}
}

func metadataDir(dir string) string { return filepath.Join(dir, "metadata") }
func messagesDir(dir string) string { return filepath.Join(dir, "messages") }
func rosterFile(dir string) string  { return filepath.Join(dir, "members.json") }

// replicasDir holds the logs of replicated queues.
func replicasDir(dir string) string { return filepath.Join(dir, "replicas") }

// asideDir holds the metadata of a node that is about to join another cluster, and asideReplicas its logs of replicated queues: groups of the other cluster
// may have the same ids.
func asideDir(dir string) string      { return filepath.Join(dir, "metadata-before-join") }
func asideReplicas(dir string) string { return filepath.Join(dir, "replicas-before-join") }

// setMetadataAside makes the data directory as good as empty. No queue has messages, so what the store holds is garbage; it must go,
// because the queues of the other cluster may have the same ids.
func setMetadataAside(d *datadir.Dir) error {
	dir := d.Path()
	if err := settleMetadata(d); err != nil {
		return err
	}
	if err := errors.Join(os.Rename(metadataDir(dir), asideDir(dir)), durable.SyncDir(dir)); err != nil {
		return err
	}
	// An empty directory says that there were no logs, so that those of the attempt go if nothing comes of it.
	if err := os.Rename(replicasDir(dir), asideReplicas(dir)); errors.Is(err, fs.ErrNotExist) {
		if err := os.Mkdir(asideReplicas(dir), 0o750); err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	// The other cluster does not know the runs of this node.
	return errors.Join(durable.SyncDir(dir), os.RemoveAll(messagesDir(dir)), os.RemoveAll(rosterFile(dir)), d.NoteRun(0))
}

// settleMetadata decides which metadata count, if there are others aside.
func settleMetadata(d *datadir.Dir) error {
	dir := d.Path()
	if _, err := os.Stat(asideDir(dir)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	empty, err := meta.Empty(metadataDir(dir))
	if err != nil {
		return err
	}
	if !empty {
		return forgetAside(dir)
	}
	if _, err := os.Stat(asideReplicas(dir)); err == nil { // else a crash came before they were set aside
		if err := errors.Join(os.RemoveAll(replicasDir(dir)), os.Rename(asideReplicas(dir), replicasDir(dir))); err != nil {
			return err
		}
		_ = os.Remove(replicasDir(dir)) // if it is empty
	}
	if err := os.RemoveAll(metadataDir(dir)); err != nil {
		return err
	}
	return errors.Join(os.Rename(asideDir(dir), metadataDir(dir)), durable.SyncDir(dir))
}

// forgetAside deletes what a node had before it joined a cluster: the metadata last, by which the next start knows that there is something to do.
func forgetAside(dir string) error {
	if err := os.RemoveAll(asideReplicas(dir)); err != nil {
		return err
	}
	return os.RemoveAll(asideDir(dir))
}
