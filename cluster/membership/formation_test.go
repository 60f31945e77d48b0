package membership

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/test/kit/testbubble"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestUnlistedNodeWaits has a node that is not in cluster.initial find all first members before
// they have made the cluster.
func TestUnlistedNodeWaits(t *testing.T) {
	t.Parallel()
	log := slog.New(slog.DiscardHandler)
	var id atomic.Value
	id.Store("")
	listen := func(name string, cluster func() string) *network.Network {
		n, err := network.Listen(network.Options{Node: name, Name: name, Listen: "127.0.0.1:0", Logger: log, ClusterID: cluster})
		must(t, err)
		n.Serve()
		t.Cleanup(func() { must(t, n.Close(context.Background())) })
		return n
	}
	list := []string{listen("first", func() string { return id.Load().(string) }).Advertised()}
	f := &formation{network: listen("late", func() string { return "" }), log: log}
	defer time.AfterFunc(300*time.Millisecond, func() { id.Store("made") }).Stop()
	if join, err := f.makeInitial(t.Context(), list); err != nil || !slices.Equal(join, list) {
		t.Errorf("joins %q, %v, want %q", join, err, list)
	}
}

// TestMissing asks a node for whom it waits when it has no majority.
func TestMissing(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a := startNode(t, "a")
		b := startNode(t, "b", a.address)
		testwait.Until(t, "links", func() bool { return a.Reachable("b") && b.Reachable("a") })
		if got := a.missing(t.Context()); len(got) > 0 {
			t.Errorf("missing are %q, want nobody", got)
		}
		b.stop()
		if got, want := a.missing(t.Context()), []string{"b at " + b.address}; !slices.Equal(got, want) {
			t.Errorf("missing are %q, want %q", got, want)
		}
	})
}
