package peer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// connector maintains the link to one node.
type connector struct {
	links   *Links
	node    string
	current atomic.Pointer[clientLink] // nil while the link is down
	tickets tickets

	running bool // guarded by Links.mu
	ctx     context.Context
	cancel  context.CancelFunc
	done    chan struct{}
}

func newConnector(l *Links, node string) *connector {
	k := &connector{links: l, node: node, done: make(chan struct{})}
	k.ctx, k.cancel = context.WithCancel(context.Background())
	return k
}

// start starts the link's goroutine. Links.mu is held.
func (k *connector) start() {
	k.running = true
	go pprof.Do(k.ctx, pprof.Labels("subsystem", "links"), k.run)
}

// run connects, and reconnects with backoff, until ctx ends.
func (k *connector) run(ctx context.Context) {
	defer close(k.done)
	backoff := tasks.Backoff{First: firstDelay, Last: lastDelay}
	down := false
	for ctx.Err() == nil {
		s, err := open(ctx, k)
		if err != nil {
			if !down && ctx.Err() == nil {
				k.links.opts.Logger.Debug("no link to node", "node", k.node, "error", err)
				down = true
			}
			tasks.Sleep(ctx, jitter(backoff.Next()))
			continue
		}
		backoff.Reset()
		down = false
		k.links.opts.Logger.Debug("link is up", "node", k.node)
		k.current.Store(s)
		k.sendReceipt()
		k.reportState(true)
		err = s.serve(ctx)
		k.reportState(false)
		if ctx.Err() == nil {
			k.links.opts.Logger.Debug("link lost", "node", k.node, "error", err)
		}
	}
}

// wait waits for run to return. The connector must have been cancelled.
func (k *connector) wait() {
	k.links.mu.Lock()
	running := k.running
	k.links.mu.Unlock()
	if running {
		<-k.done
	}
}

func (k *connector) reportState(up bool) {
	if fn := k.links.opts.OnLink; fn != nil {
		fn(k.node, up)
	}
}

// jitter returns a random duration between d/2 and d.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d/2+1) }

var errSilent = errors.New("nothing was heard of the other node")

// open dials the node and performs the handshake.
func open(ctx context.Context, k *connector) (*clientLink, error) {
	o := &k.links.opts
	ctx, cancel := context.WithTimeoutCause(ctx, o.LinkTimeout, fmt.Errorf("no answer within %v", o.LinkTimeout))
	defer cancel()
	conn, err := o.Dial(ctx, k.node)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	s := newFramer(conn)
	welcome, err := s.greet(o.Node)
	if !stop() {
		err = context.Cause(ctx)
	}
	if err == nil && (welcome < oldestProtocol || welcome > protocol) {
		err = fmt.Errorf("node %s speaks protocol %d on links, this node speaks %d to %d: upgrade the older one", k.node, welcome, oldestProtocol, protocol)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	link := newClientLink(k, s, welcome)
	link.bodies.open(k.links.opts.Budget)
	link.writer.bodies.open(k.links.opts.Budget)
	return link, nil
}

// greet sends Hello and returns the protocol version in the Welcome.
func (s *framer) greet(node string) (uint32, error) {
	err := s.send(&peerv1.LinkRequest{Operations: []*peerv1.Operation{{
		Hello: &peerv1.Hello{ProtocolMin: oldestProtocol, ProtocolMax: protocol, Node: node}}}}, true)
	if err != nil {
		return 0, err
	}
	first := &peerv1.LinkResponse{}
	if _, err := s.receive(first); err != nil {
		return 0, err
	}
	if len(first.Events) != 1 || first.Events[0].Welcome == nil {
		return 0, errors.New("the link does not begin with a welcome")
	}
	return first.Events[0].Welcome.Protocol, nil
}
