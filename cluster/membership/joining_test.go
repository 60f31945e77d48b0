package membership

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/network"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
	"github.com/brokerd/brokerd/test/kit/testbubble"
)

// interrupted is a context that ends when over says so.
type interrupted struct {
	context.Context
	over func() bool
}

func (c interrupted) Err() error {
	if c.over() {
		return context.Canceled
	}
	return c.Context.Err()
}

func (c interrupted) Done() <-chan struct{} {
	if !c.over() {
		return c.Context.Done()
	}
	ended := make(chan struct{})
	close(ended)
	return ended
}

// joinProxy passes requests to join on to another node.
type joinProxy struct {
	peerv1.UnimplementedMembershipServiceServer
	join func(context.Context, *peerv1.JoinRequest) (*peerv1.JoinResponse, error)
}

func (d *joinProxy) Join(ctx context.Context, r *peerv1.JoinRequest) (*peerv1.JoinResponse, error) {
	return d.join(ctx, r)
}

// TestJoinAfterFailure has a node join that was announced before and not taken in, because nothing
// could be changed just then. Nobody may remove it on account of that any more.
func TestJoinAfterFailure(t *testing.T) {
	t.Parallel()
	testbubble.Run(t, func(t *testing.T) {
		a := startNode(t, "a")
		listen := func(name string) *network.Network {
			n, err := network.Listen(network.Options{Node: name, Name: name, Listen: "127.0.0.1:0", Secret: []byte("the secret of tests"),
				Machine: testbubble.NewMachine(), ClusterID: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)})
			must(t, err)
			t.Cleanup(func() { must(t, n.Close(context.Background())) })
			return n
		}
		joiner, door := listen("joiner"), listen("door")
		_, err := a.Propose(t.Context(), meta.PutVHost{VHost: meta.VHost{Name: "ending"}})
		must(t, err)
		halt := sync.OnceFunc(func() { // nothing takes effect from now on, but for this change
			a.holding.Lock()
			_, _ = a.Propose(t.Context(), meta.DeleteVHost{Name: "ending"})
		})
		peerv1.RegisterMembershipServiceServer(door.Server(), &joinProxy{join: func(ctx context.Context, r *peerv1.JoinRequest) (*peerv1.JoinResponse, error) {
			var asked atomic.Int32
			return (&membershipService{cluster: a.Cluster}).Join(interrupted{ctx, func() bool {
				announced := a.Meta().State().Node("joiner") != nil
				if announced && asked.Add(1) > 1 { // it has not become a member in time
					halt()
				}
				return announced
			}}, r)
		}})
		door.Serve()
		_, err = joiner.Probe(t.Context(), door.Advertised())
		must(t, err)
		conn, err := joiner.Conn("door")
		must(t, err)
		self := meta.Node{Name: "joiner", DisplayName: "joiner", Address: joiner.Advertised(), CommandVersion: meta.CommandVersion}
		_, err = peerv1.NewMembershipServiceClient(conn).Join(t.Context(), &peerv1.JoinRequest{Node: self.Name, Name: self.DisplayName,
			Address: self.Address, CommandVersion: self.CommandVersion})
		if err == nil {
			t.Fatal("the node was taken in although its request had ended")
		}
		halt()
		a.holding.Unlock()

		for _, c := range []meta.Command{meta.PutNode{Node: self}, meta.StartNode{Node: self.Name, Run: 1}} {
			_, err := a.Meta().Propose(t.Context(), c)
			must(t, err)
		}
		// A removal comes again and again until it succeeds, so it would come within this time; nothing
		// tells that none will.
		for end := time.Now().Add(2 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			if a.State().Node("joiner") == nil {
				t.Fatal("the node was removed after it had come")
			}
		}
	})
}
