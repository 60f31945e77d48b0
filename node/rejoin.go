package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/node/datadir"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/store/journal"
)

// The two sides of a fork use the same ids for different queues, so a node cannot keep its files
// under the metadata of the other side. Rejoin carries the messages over by name:
//
//  1. It moves the node's data into rejoinDir, as a data directory of its own.
//  2. It runs a copy of that as a cluster of one, and backs it up, with the queues that were moving here.
//  3. It runs the node, which fetches the metadata and its replicas as after a loss of its files.
//  4. It restores the queues that were declared on its side, and those that it alone holds.
//
// In steps 2 to 4 these queues are frozen: no timer runs, and they take no new message. So each step
// can be repeated. None changes a file of the node's former data.
//
// The queues forget which numbers their senders have used (queue.Origin). A sender may have given the
// same numbers to other messages on the other side, and a repeat is better than their loss.

// rejoinDir exists while a rejoin is unfinished.
func rejoinDir(dir string) string { return filepath.Join(dir, "rejoin") }

// unservedMark exists from step 1 until the node serves clients. Meanwhile its queues hold nothing
// but restored messages. It is outside rejoinDir, which an operator may move away and back.
func unservedMark(dir string) string { return filepath.Join(dir, "rejoining") }

// checkRejoined refuses a start that would serve queues without their messages. Otherwise it removes
// unservedMark.
func checkRejoined(dir string) error {
	switch _, err := os.Stat(rejoinDir(dir)); {
	case err == nil:
		return fmt.Errorf("a rejoin is unfinished: repeat it (%s), or move %s away to start without the messages in it", shell.Server("rejoin --help"), rejoinDir(dir))
	case errors.Is(err, syscall.ENOTDIR), errors.Is(err, fs.ErrPermission):
		return nil // opening the data directory fails too, with a better message
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if _, err := os.Stat(unservedMark(dir)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(os.Remove(unservedMark(dir)), durable.SyncDir(dir))
}

// Rejoined is the result of Rejoin.
type Rejoined struct {
	// Kept is the directory with the node's former data, and Backup the backup of it.
	Kept, Backup string
	// Restored counts what is in the cluster now.
	Restored backup.Progress
	// Check has what the cluster lacks of that all the same. It is only in Backup.
	Check *adminv1.Check
	// Left are the queues whose saved messages are only in Backup. The cluster has its own copy of
	// each, and nobody can tell which of the messages that one has delivered.
	Left []*backup.Queue
	// Deleted are only in Backup too. The cluster has deleted them, or may have.
	Deleted []*backup.Queue
	// OwnRoutes says that bindings or policies were added on the node's side of the fork.
	OwnRoutes bool
	// ClusterID is the ID of the cluster that the node has rejoined.
	ClusterID string
}

// RestoreCommand returns the command line that restores a vhost of Backup beside the cluster's own.
func (r *Rejoined) RestoreCommand(vhost string) string {
	return shell.Offer(r.ClusterID, "backup restore", r.Backup).In(vhost).With("as", "forked").String()
}

// DiffCommand returns the command line that compares the node's former definitions with the cluster's.
func (r *Rejoined) DiffCommand() string {
	return shell.Offer(r.ClusterID, "definitions diff", filepath.Join(r.Kept, "definitions.json")).String()
}

// Rejoin makes a stopped node whose history has forked a member of its cluster again, and keeps its
// messages. It waits for a majority of the other nodes until ctx ends. tell receives the progress.
func Rejoin(ctx context.Context, cfg *config.Config, log *slog.Logger, tell func(string)) (*Rejoined, error) {
	if !membership.HasPeers(rosterFile(cfg.DataDir)) {
		return nil, fmt.Errorf("data directory %s has no cluster to rejoin: it names no other node", cfg.DataDir)
	}
	work := rejoinDir(cfg.DataDir)
	saved := filepath.Join(work, "backup")
	was, err := saveFormer(ctx, cfg, saved, log, tell)
	if err != nil {
		return nil, err
	}
	b, err := backup.Open(saved)
	if err == nil {
		err = b.Verify(ctx, func(int, int) {})
	}
	if err != nil {
		return nil, fmt.Errorf("the backup in %s: %w; delete it and try again", saved, err)
	}
	tell("Fetching the metadata, which needs a majority of the cluster without this node.")
	out := &Rejoined{Kept: keptDir(cfg.DataDir, "rejoin")}
	out.Backup = filepath.Join(out.Kept, filepath.Base(saved))
	err = withoutClients(ctx, *cfg, log, func(n *Node, conn *grpc.ClientConn) error {
		out.ClusterID = n.clusterID()
		if err := n.restoreFormer(ctx, conn, b, was, out, tell); err != nil {
			return fmt.Errorf("restoring %s: %w", saved, err)
		}
		return errors.Join(os.Rename(work, out.Kept), durable.SyncDir(cfg.DataDir))
	})
	return out, err
}

// saveFormer sets the node's data aside and backs it up in saved, unless that is done. It returns the
// former metadata. Opening any of the files changes them, so it works on a copy.
func saveFormer(ctx context.Context, cfg *config.Config, saved string, log *slog.Logger, tell func(string)) (was formerMetadata, err error) {
	d, err := datadir.Open(cfg.DataDir)
	if err != nil {
		return was, err
	}
	former, scratch := filepath.Join(rejoinDir(cfg.DataDir), "data"), filepath.Join(rejoinDir(cfg.DataDir), "copy")
	defer func() { err = errors.Join(err, os.RemoveAll(scratch), d.Close()) }()
	_, unsaved := backup.Open(saved)
	if unsaved != nil {
		if err := moveFormer(d, former, log); err != nil {
			return was, fmt.Errorf("setting the data aside: %w", err)
		}
		tell("Saving the queues of this node.")
	}
	if err := errors.Join(os.RemoveAll(scratch), d.Twin(scratch), copyParts(ctx, former, scratch, metadataDir)); err != nil {
		return was, err
	}
	if was.past, err = meta.ReadPast(metadataDir(scratch)); err != nil {
		return was, err
	}
	was.state, err = membership.Recover(meta.Options{Dir: metadataDir(scratch), NodeID: d.NodeID(), Logger: log}, rosterFile(scratch))
	if err != nil || unsaved == nil {
		return was, err
	}
	if err := copyParts(ctx, former, scratch, messagesDir, replicasDir); err != nil {
		return was, err
	}
	if err := os.WriteFile(discardFile(scratch), nil, 0o640); err != nil { // the original keeps them
		return was, err
	}
	alone := *cfg
	alone.DataDir, alone.Cluster.Listen, alone.Cluster.Join, alone.Cluster.Initial, alone.Cluster.Discover = scratch, "", nil, nil, ""
	return was, withoutClients(ctx, alone, log, func(n *Node, conn *grpc.ClientConn) error {
		err := errors.Join(n.dropOthers(ctx), os.RemoveAll(saved))
		if err == nil {
			err = n.leadOwnGroups(ctx)
		}
		if err == nil {
			_, err = backup.Create(ctx, conn, saved, backup.CreateOptions{Warn: tell})
		}
		if err != nil {
			return fmt.Errorf("saving the queues in %s: %w", former, err)
		}
		return nil
	})
}

// moveFormer moves the data of d to a new data directory with the same node id.
func moveFormer(d *datadir.Dir, former string, log *slog.Logger) error {
	dir := d.Path()
	if _, err := os.Stat(metadataDir(former)); errors.Is(err, fs.ErrNotExist) { // it moves last
		if err := errors.Join(d.Twin(former), durable.Replace(unservedMark(dir), nil, 0o640)); err != nil {
			return err
		}
		dropBallast(messagesDir(dir))
		for _, path := range []func(string) string{messagesDir, replicasDir, metadataDir} {
			if err := os.Rename(path(dir), path(former)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			if err := errors.Join(durable.SyncDir(former), durable.SyncDir(dir)); err != nil {
				return err
			}
		}
	}
	// An empty journal that knows of its loss fences the replicas. Without any, a node that is the
	// only member of a group would wait for its files to be put back.
	disk, err := journal.Dir(replicasDir(dir), 0)
	if err != nil {
		return err
	}
	j, err := journal.Open(journal.Options{Disk: disk, LastRun: 1, Logger: log})
	if err != nil {
		return err
	}
	return j.Close()
}

// withoutClients runs a node while it calls use. The node has no listener for clients, and runs no
// shovel or federation link. Its own queues are frozen.
func withoutClients(ctx context.Context, cfg config.Config, log *slog.Logger, use func(*Node, *grpc.ClientConn) error) (err error) {
	cfg.ShutOut()
	cfg.Rejoining = true
	n, err := open(ctx, &cfg, log, settleMetadata)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		err = errors.Join(err, n.Shutdown(ctx))
	}()
	conn, err := client.Target{DataDir: cfg.DataDir, Machine: cfg.Machine}.Dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	return use(n, conn)
}

// dropOthers removes the other nodes from a recovered cluster, and the queues that only they held.
func (n *Node) dropOthers(ctx context.Context) error {
	s, self := n.broker.State(), n.dir.NodeID()
	for x := range s.Exchanges() {
		if x.AutoDelete && len(s.Stores(x)) > 0 { // it would go with its last binding, and its messages too
			loop := meta.Binding{VHost: x.VHost, Source: x.Name, Destination: x.Name, DestinationKind: meta.ToExchange}
			if _, err := n.broker.Meta().Propose(ctx, meta.Bind{Binding: loop}); err != nil {
				return err
			}
		}
	}
	for q := range s.Queues() {
		if g := s.ReplicaGroup(q.Group); g != nil && !slices.Contains(g.Members, self) {
			if _, err := n.broker.Meta().Propose(ctx, meta.DeleteQueue{VHost: q.VHost, Name: q.Name, ID: q.ID}); err != nil {
				return err
			}
		}
	}
	for other := range s.Nodes() {
		if other.Name != self {
			if err := n.broker.Cluster().Forget(ctx, other, true); err != nil {
				return err
			}
		}
	}
	return nil
}

// leadPatience is how long leadOwnGroups tries for one group.
const leadPatience = time.Minute

// leadOwnGroups makes the node lead the groups of which it is the only member, with whatever it has.
func (n *Node) leadOwnGroups(ctx context.Context) error {
	s, self, replicas := n.broker.State(), n.dir.NodeID(), n.broker.Leaders().Replicas()
	for g := range s.ReplicaGroups() {
		if !slices.Equal(g.Members, []string{self}) || s.QueuesInGroup(g.ID) == 0 {
			continue
		}
		// Recover fails while the member opens, and if it needs no help.
		for began := time.Now(); replicas.Leader(g.ID) != self; {
			err := replicas.Recover(ctx, g.ID)
			if err != nil && (time.Since(began) > leadPatience || !tasks.Sleep(ctx, tasks.FirstPause)) {
				return fmt.Errorf("group %d of replicated queues: %w", g.ID, errors.Join(err, replicas.Trouble()))
			}
		}
	}
	return nil
}
