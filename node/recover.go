package node

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/node/datadir"
)

// Lost is a node of the cluster that a recovered node was in.
type Lost struct {
	Name   string
	Queues int // that it led
}

// Recover turns a stopped node into a cluster of one, after the permanent loss of a majority. The
// node keeps all metadata, and the queues that it leads with their messages.
func Recover(cfg *config.Config, log *slog.Logger) (lost []Lost, err error) {
	if _, err := os.Stat(metadataDir(cfg.DataDir)); errors.Is(err, fs.ErrNotExist) { // before a mistyped directory is made
		return nil, fmt.Errorf("data directory %s has nothing to recover: no node was ever started with it", cfg.DataDir)
	}
	dir, err := datadir.Open(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	s, err := membership.Recover(meta.Options{Dir: metadataDir(dir.Path()), NodeID: dir.NodeID(), Logger: log}, rosterFile(dir.Path()))
	if err != nil {
		return nil, err
	}
	for n := range s.Nodes() {
		if n.Name != dir.NodeID() {
			lost = append(lost, Lost{n.DisplayName, s.QueuesLedBy(n.Name)})
		}
	}
	return lost, nil
}
