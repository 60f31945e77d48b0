package membership

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
)

// openMeta reopens, creates or joins the metadata group.
func (c *Cluster) openMeta(ctx context.Context) error {
	o := &c.opts
	mo := o.Meta
	member, err := c.recallRoster()
	if err == nil && c.history != nil {
		err = c.history.stamps.unread
	}
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	hasRun := member || o.LastRun > 0
	empty, err := meta.Empty(mo.Dir)
	if err != nil && !errors.Is(err, meta.ErrDamaged) {
		return fmt.Errorf("cluster: metadata: %w", err)
	}
	damage, erased := err, empty && hasRun
	if erased {
		empty, damage = false, meta.Gone(mo.Dir)
	}
	mo.Peers = c.peers
	form := &formation{Formation: c.opts.Formation, network: c.network, log: c.log, awaiting: &c.awaiting}
	var join []string
	if err := c.recallCluster(empty); err != nil {
		return err
	}
	if form.second, err = c.recallSecond(); err != nil {
		return err
	}
	if c.network != nil {
		mo.Transport = holdBack(c.network.Transport(), c.nodes)
		mo.Forward, mo.Reachable = forwardBy(c.network), c.Reachable
		c.network.Serve()
	}
	if damage != nil {
		if err := c.refetch(ctx, form, damage, erased); err != nil {
			return fmt.Errorf("cluster: %w", err)
		}
	}
	if empty {
		c.awaiting.note("it looks for a cluster to join, or founds one")
		if join, err = form.begin(ctx); err != nil {
			return err
		}
	}
	mo.Bootstrap, mo.Joining = empty && join == nil, c.opts.LastRun == 0
	if c.meta, err = meta.Open(mo); errors.Is(err, meta.ErrForeignDir) {
		return fmt.Errorf("%w: node %s (%s) is not among the members that its metadata name; it can join again with an empty data directory",
			ErrRemoved, c.describe().DisplayName, c.opts.NodeID)
	} else if err != nil {
		return fmt.Errorf("cluster: metadata: %w", err)
	}
	close(c.opened)
	if c.history != nil {
		c.tasks.Spawn(c.history.run)
	}
	c.watchMembers()
	if join == nil && len(c.peers()) > 0 {
		c.awaiting.note(awaitsMajority)
	}
	switch {
	case join != nil:
		id, err := form.join(ctx, join, c.describe())
		if err != nil {
			return err
		}
		c.id.Store(&id)
		c.unmarkSecond()
		c.awaiting.note("it has joined, and waits for the leader to reach it at " + c.network.Advertised())
	case !empty && c.network != nil:
		if err := form.check(ctx, c.ID()); err != nil { // the metadata may know the id only once there is a leader
			return err
		}
	}
	if err := c.awaitLeader(ctx, form); err != nil {
		return err
	}
	if join != nil {
		c.awaitVote(ctx)
	}
	return c.rememberCluster()
}

// awaitLeader waits until the group has a leader and this node has caught up with it. Without a
// majority it waits indefinitely. Between attempts it asks whether this node was removed, because a
// leader does not contact former members.
func (c *Cluster) awaitLeader(ctx context.Context, form *formation) error {
	logged := time.Now()
	for {
		attempt, cancel := context.WithTimeout(ctx, leaderAttempt)
		err := c.meta.ReadIndex(attempt)
		cancel()
		if err == nil && c.history.settle() {
			return nil
		}
		err = cmp.Or(err, errUnsettled)
		if ctx.Err() != nil || errors.Is(err, meta.ErrShutdown) || errors.Is(err, meta.ErrIncompatible) {
			return fmt.Errorf("cluster: waiting for the leader of the metadata: %w", err)
		}
		form.probeConfigured(ctx)
		if err := c.checkStanding(ctx); err != nil {
			return fmt.Errorf("cluster: %w", err)
		}
		if forked := c.history.err(); forked != nil && time.Since(logged) >= logInterval {
			logged = time.Now()
			c.awaiting.note("it cannot start: " + forked.Error())
			c.log.Error("this node cannot start", "error", forked)
		} else if time.Since(logged) >= logInterval {
			logged = time.Now()
			missing := strings.Join(c.missing(ctx), ", ")
			if missing != "" {
				c.awaiting.note(awaitsMajority + "; missing: " + missing)
			}
			c.log.Warn("waiting for a majority of the cluster", "missing", missing, "error", cmp.Or(c.meta.Fenced(), err), "advice",
				"if they have moved, name the address of one in cluster.join; if a majority is gone for good, stop this node and see "+shell.Server("recover"))
		}
		tasks.Sleep(ctx, tasks.FirstPause)
	}
}

var errUnsettled = errors.New("the leader has not said yet whether this node runs on an older copy of its data")

// missing lists the members that do not answer, with the addresses that were tried.
func (c *Cluster) missing(ctx context.Context) []string {
	members, err := c.knownMembers()
	if err != nil || c.network == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	list := make([]string, len(members))
	var probes sync.WaitGroup
	for i, m := range members {
		if m.ID == c.opts.NodeID {
			continue
		}
		probes.Go(func() {
			known, _ := c.network.Identity(m.ID) // the metadata is not available yet
			addresses := c.network.Addresses(m.ID)
			for _, address := range addresses {
				if id, err := c.network.Probe(ctx, address); err == nil && id.Node == m.ID {
					return
				}
			}
			list[i] = fmt.Sprintf("%s at %s", cmp.Or(known.Name, m.ID), cmp.Or(strings.Join(addresses, " or "), "an unknown address"))
		})
	}
	probes.Wait()
	return slices.DeleteFunc(list, func(node string) bool { return node == "" })
}

// awaitVote waits until this newly joined node is a voter, if the group needs one, so that the
// cluster has its full fault tolerance when the node starts serving. A degraded cluster cannot
// promote it, so the wait is short.
func (c *Cluster) awaitVote(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, voteTimeout)
	defer cancel()
	if err := c.meta.Join(ctx, c.opts.NodeID); err != nil {
		c.log.Warn("no vote in the cluster yet", "error", err)
		return
	}
	for {
		if !c.meta.AwaitsVote(c.opts.NodeID) {
			return
		}
		if !tasks.Sleep(ctx, tasks.FirstPause) {
			c.log.Warn("no vote in the cluster yet", "error", context.Cause(ctx))
			return
		}
	}
}

// clusterFile returns the path of the file that caches the cluster id. A member may be unable to
// read the id from the metadata until there is a leader, and meanwhile must not appear to be in no
// cluster.
func clusterFile(dir string) string { return filepath.Join(dir, "cluster") }

func (c *Cluster) recallCluster(empty bool) error {
	if empty {
		return nil
	}
	if r := c.recalled; r.Cluster != "" && len(r.Peers) > 0 { // unlike clusterFile it has a checksum
		c.id.Store(&r.Cluster)
		return nil
	}
	id, err := diskread.File(clusterFile(c.opts.Meta.Dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	text := strings.TrimSpace(string(id))
	// else rememberCluster repairs it
	if b, err := hex.DecodeString(text); err == nil && len(b) == 16 {
		c.id.Store(&text)
	}
	return nil
}

// rememberCluster adopts the cluster id from the metadata and writes it to clusterFile.
func (c *Cluster) rememberCluster() error {
	id := c.meta.State().ClusterID()
	if id == "" {
		return nil
	}
	if c.ID() != id {
		c.id.Store(&id)
		if c.network != nil {
			c.network.Renew()
		}
	}
	if known, err := os.ReadFile(clusterFile(c.opts.Meta.Dir)); err == nil && strings.TrimSpace(string(known)) == id {
		return nil
	}
	return writeClusterFile(clusterFile(c.opts.Meta.Dir), id)
}

func writeClusterFile(name, id string) error {
	if err := durable.Replace(name, []byte(id+"\n"), 0o600); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return nil
}

// Recover turns the stopped node whose metadata is in o.Dir into a cluster of its own, which keeps
// its metadata and its queues; see [meta.Recover]. The other nodes stay in the metadata until they
// are removed.
func Recover(o meta.Options, rosterFile string) (*meta.State, error) {
	s, err := meta.Recover(o)
	if err == nil { // it names the former cluster
		err = errors.Join(os.RemoveAll(rosterFile), durable.SyncDir(filepath.Dir(rosterFile)))
	}
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	return s, writeClusterFile(clusterFile(o.Dir), s.ClusterID())
}
