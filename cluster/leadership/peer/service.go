package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// ServiceOptions make a Service. Queue must be set.
type ServiceOptions struct {
	// Queue returns the queue with this id if this node leads it, else nil. It must not block.
	Queue func(id uint64) queue.Handle
	// Await is Queue for another node that is about to use the queue: this one may be a moment behind with its metadata. It waits until the queue is
	// there, or it is clear that it will not be, and then returns nil, or until ctx ends after AwaitTimeout. Nil stands for not waiting.
	Await func(ctx context.Context, id uint64) (queue.Handle, error)
	// Session returns what clients of this node use a queue by, whoever leads it, and nil if there is none: for nodes of protocol 1. It must not block. Nil
	// stands for Queue.
	Session func(id uint64) queue.Handle
	// Settled returns when it is clear whether a queue stays that its last consumer has left, or ctx ends: the node that asks for its state is about
	// to use it. Nil stands for not waiting.
	Settled func(ctx context.Context, id uint64)
	// Applied returns how far this node is with the metadata. It goes with the end of consumers, for nodes of protocol 1. Nil stands for not known.
	Applied func() uint64
	// OnNotice is called for each notice of another node, in order for each node. It must not block. It may be nil.
	OnNotice func(node string, n *peerv1.Notice)
	Logger   *slog.Logger
	// LinkTimeout is as Options.LinkTimeout.
	LinkTimeout time.Duration
	// AwaitTimeout bounds how long other nodes wait for a queue that this one does not lead yet; 0 stands for 8 seconds, within which the cluster should
	// have a new leader of its metadata.
	AwaitTimeout time.Duration
}

const defaultAwaitTimeout = 8 * time.Second // less than defaultCallTimeout

// Service serves the links of other nodes.
type Service struct {
	opts ServiceOptions

	ctx    context.Context
	cancel context.CancelFunc

	mu     sync.Mutex
	links  map[string]*serverLink // by node
	closed bool
	work   sync.WaitGroup // links and what they started
}

// NewService returns a Service.
func NewService(o ServiceOptions) *Service {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Applied == nil {
		o.Applied = func() uint64 { return 0 }
	}
	if o.Session == nil {
		o.Session = o.Queue
	}
	if o.LinkTimeout == 0 {
		o.LinkTimeout = defaultLinkTimeout
	}
	if o.AwaitTimeout == 0 {
		o.AwaitTimeout = defaultAwaitTimeout
	}
	v := &Service{opts: o, links: make(map[string]*serverLink)}
	v.ctx, v.cancel = context.WithCancel(context.Background())
	return v
}

// Stop begins what Close does, and does not wait.
func (v *Service) Stop() {
	v.mu.Lock()
	v.closed = true
	v.mu.Unlock()
	v.cancel()
}

// Close ends all links. It returns when what was delivered over them is requeued and nothing of the Service runs any more. Call it
// before the queues are stopped.
func (v *Service) Close() {
	v.Stop()
	v.work.Wait()
}

// Notify sends n, which must not be changed afterwards, to the Links of node. It does not wait. It returns false when n is dropped
// because node has no link to this one or too much is waiting.
func (v *Service) Notify(node string, n *peerv1.Notice) bool {
	v.mu.Lock()
	s := v.links[node]
	v.mu.Unlock()
	return s != nil && s.out.notify(n)
}

// Left forgets what other nodes have got from e, the engine of a queue that has another leader: they claim it there.
func (v *Service) Left(id uint64, e *queue.Queue) {
	v.mu.Lock()
	links := slices.Collect(maps.Values(v.links))
	v.mu.Unlock()
	for _, s := range links {
		s.mu.Lock()
		if list := slices.DeleteFunc(s.gets[id], func(f *fetched) bool { return f.h == queue.Handle(e) }); len(list) > 0 {
			s.gets[id] = list
		} else {
			delete(s.gets, id)
		}
		s.mu.Unlock()
	}
}

// Serves says whether node has a link to this one.
func (v *Service) Serves(node string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.links[node] != nil
}

// Serve serves the link of a node, over a connection that is proven to be the node's, until the link ends. The caller closes the
// connection then. The error says why the link has ended.
func (v *Service) Serve(node string, c net.Conn) error {
	// A caller that says nothing is cut off here.
	patience := time.AfterFunc(v.opts.LinkTimeout, func() { _ = c.Close() })
	stream := newStream(c)
	m := &peerv1.LinkRequest{}
	_, err := stream.receive(m)
	patience.Stop()
	if err != nil {
		return fmt.Errorf("receive: %w", err)
	}
	if len(m.Operations) != 1 || m.Operations[0].Hello == nil {
		return errNoHello
	}
	hello := m.Operations[0].Hello
	version := min(hello.ProtocolMax, protocol)
	if version < max(hello.ProtocolMin, oldestProtocol) {
		// The caller sees from the welcome that it will not do.
		err := stream.send(&peerv1.LinkResponse{Events: []*peerv1.Event{{Welcome: &peerv1.Welcome{Protocol: protocol}}}}, true)
		return errors.Join(fmt.Errorf("%w: node %s speaks %d to %d, this node speaks %d to %d", errProtocol, node, hello.ProtocolMin,
			hello.ProtocolMax, oldestProtocol, protocol), err)
	}
	s, err := v.begin(node, version, stream)
	if err != nil {
		return err
	}
	defer v.work.Done()
	defer close(s.over)
	err = s.serve()
	v.mu.Lock()
	if v.links[node] == s {
		delete(v.links, node)
	}
	v.mu.Unlock()
	v.opts.Logger.Debug("link of node ended", "node", node, "cause", err)
	return err
}

var (
	errNoHello   = errors.New("the first operation of a link must be hello, and come alone")
	errProtocol  = errors.New("no common protocol for links")
	errGoingDown = errors.New("node is going down")
)

// begin makes the node's earlier link end, so that what was delivered over it is back in the queues, and counts the new one in work.
func (v *Service) begin(node string, version uint32, stream *stream) (*serverLink, error) {
	s := newServerLink(v, node, version, stream)
	v.mu.Lock()
	if v.closed {
		v.mu.Unlock()
		return nil, errGoingDown
	}
	old := v.links[node]
	v.links[node] = s
	v.work.Add(1)
	v.mu.Unlock()
	if old != nil {
		old.stop()
		<-old.over
	}
	return s, nil
}
