package testcluster

import (
	"errors"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/node/datadir"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// UpgradedFrom gives a cluster's first node the metadata that an earlier release leaves behind, so
// that the cluster begins with an unfinished upgrade.
func UpgradedFrom(t testing.TB, r meta.Release) func(*config.Config) {
	return func(c *config.Config) {
		if len(c.Cluster.Join) > 0 {
			return
		}
		dir, err := datadir.Open(c.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		g, err := meta.Open(meta.Options{Dir: filepath.Join(c.DataDir, "metadata"), NodeID: dir.NodeID(), Bootstrap: true, Version: uint32(r),
			Logger: slog.New(slog.DiscardHandler)})
		if err == nil {
			if r >= meta.Release05 {
				_, err = g.Propose(t.Context(), meta.SetBehaviour{Release: r, Cause: "the creation of the cluster"})
			}
			_, registered := g.Propose(t.Context(), meta.PutNode{Node: meta.Node{Name: dir.NodeID(), CommandVersion: uint32(r)}})
			_, started := g.Propose(t.Context(), meta.StartNode{Node: dir.NodeID()})
			err = errors.Join(err, registered, started, g.Shutdown(t.Context()))
		}
		if err := errors.Join(err, dir.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// FinishUpgrade runs upgrade finish through this node.
func (n *Node) FinishUpgrade(force bool) error {
	_, err := n.Admin().FinishUpgrade(n.c.t.Context(), &adminv1.FinishUpgradeRequest{Force: force})
	return err
}
