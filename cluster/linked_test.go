package cluster

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// startLinked starts a node that may have links to others. It joins those of some, or makes a
// cluster if there are none.
func startLinked(t *testing.T, name string, others ...*Broker) *Broker {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	var self atomic.Pointer[Broker]
	links, err := network.Listen(network.Options{Node: name, Name: name, Listen: "127.0.0.1:0", Secret: []byte("the secret of tests"), Logger: log,
		ClusterID: func() string {
			if b := self.Load(); b != nil {
				return b.Cluster().ID()
			}
			return ""
		}})
	must(t, err)
	var join []string
	for _, o := range others {
		join = append(join, o.opts.Network.Advertised())
	}
	dir := t.TempDir()
	messages, err := store.Open(store.Options{Dir: filepath.Join(dir, "store"), Logger: log})
	must(t, err)
	b, err := Open(t.Context(), Options{
		Machine: testdir.Machine,
		NodeID:  name, Node: meta.Node{DisplayName: name}, Meta: meta.Options{Dir: filepath.Join(dir, "meta")}, Store: messages,
		Network: links, Formation: membership.Formation{Join: join}, Logger: log, Opened: func(b *Broker) { self.Store(b) },
	})
	must(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testwait.Patience)
		defer cancel()
		must(t, b.Close(ctx))
		must(t, messages.Close(ctx))
	})
	return b
}
