package testnode

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// OpenBroker starts a broker of one node with its data in dir, and neither listeners nor a network.
// It has the vhost / and the user guest. The caller ends it, and its store, with stop.
func OpenBroker(dir string, log *slog.Logger, adjust ...func(*cluster.Options)) (b *cluster.Broker, stop func() error, err error) {
	st, err := store.Open(store.Options{Dir: filepath.Join(dir, "store"), Sync: store.SyncOS, Logger: log})
	if err != nil {
		return nil, nil, err
	}
	o := cluster.Options{
		NodeID: "n1", ClusterName: "test", Store: st, LoopbackUsers: []string{"guest"}, Logger: log, Machine: testdir.Machine,
		Meta: meta.Options{Dir: filepath.Join(dir, "meta"), Bootstrap: true}, CommitTimeout: testwait.Patience,
	}
	for _, f := range adjust {
		f(&o)
	}
	if b, err = cluster.Open(context.Background(), o); err != nil {
		return nil, nil, errors.Join(err, st.Close(context.Background()))
	}
	return b, func() error { return errors.Join(b.Close(context.Background()), st.Close(context.Background())) }, nil
}
