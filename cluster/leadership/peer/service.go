package peer

import (
	"cmp"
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
	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/share"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// ServiceOptions configure a Service. Queue is required.
type ServiceOptions struct {
	// Queue returns the queue with this id if this node leads it, else nil. It must not block.
	Queue func(id uint64) queue.Handle
	// Await is like Queue, but allows for this node's metadata lagging behind the caller's. It
	// waits until this node leads the queue, returns nil once it is clear that it does not, and
	// gives up when ctx ends. It may be nil.
	Await func(ctx context.Context, id uint64) (queue.Handle, error)
	// Handle returns this node's handle for a queue, wherever it is led, or nil. It serves nodes
	// that speak protocol 1, and must not block. The default is Queue.
	Handle func(id uint64) queue.Handle
	// Settled waits until a pending auto-delete of the queue is decided, or ctx ends. It is called
	// before a status request, whose sender is about to use the queue. It may be nil.
	Settled func(ctx context.Context, id uint64)
	// Closing reports whether a queue is about to stop with this node, and whether it then ends for
	// good. It must not block, and may be nil.
	Closing func(id uint64) (closing, forGood bool)
	// Applied returns this node's applied metadata index, which protocol 1 needs when a consumer is
	// cancelled. It may be nil.
	Applied func() uint64
	// OnNotice is called for each notice of another node, in order for each node. It must not
	// block. It may be nil.
	OnNotice func(node string, n *peerv1.Notice)
	Logger   *slog.Logger
	// LinkTimeout is the same as Options.LinkTimeout.
	LinkTimeout time.Duration
	// AwaitTimeout bounds Await. The default of 8 seconds leaves time to elect a metadata leader.
	AwaitTimeout time.Duration
	// Outages decides how long classic queues wait for the clients of a lost link. If it is nil, they
	// do not wait.
	Outages Outages
	// ReturnTimeout bounds that wait. It is also how long the no-ack deliveries that a lost link had in
	// flight wait for their consumer. OnUnreceived, which may be nil, is then told how many of a queue
	// were given up.
	ReturnTimeout time.Duration
	OnUnreceived  func(queue uint64, messages int)
	// Share returns where the large deliveries of a queue count. It must not block, and may be nil.
	Share func(queue uint64) share.Holding
	// Budget counts and bounds the bodies that links remember. It may be nil.
	Budget *budget.Budget
	// Clock is the time of the node. Nil means the system clock.
	Clock *clock.Clock
}

// Outages tells what has become of other nodes. *membership.Cluster implements it.
type Outages interface {
	// Awaits reports whether a node does not answer, but may return.
	Awaits(node string) bool
	// InDoubt reports whether a node's clients may have left without this node learning of it.
	InDoubt(node string) bool
	// KeepsClients reports whether a node may still have the clients that it had.
	KeepsClients(node string) bool
}

const defaultAwaitTimeout = 8 * time.Second // less than defaultCallTimeout

// Service serves the links of other nodes.
type Service struct {
	opts       ServiceOptions
	remainders remainders
	answers    answers
	large      largeLine

	ctx    context.Context
	cancel context.CancelFunc

	mu          sync.Mutex
	links       map[string]*serverLink // by node
	absentNodes map[string]*absentNode // likewise
	bar         bar
	closed      bool
	work        sync.WaitGroup // counts links and their goroutines
}

// NewService returns a Service.
func NewService(o ServiceOptions) *Service {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Applied == nil {
		o.Applied = func() uint64 { return 0 }
	}
	if o.Handle == nil {
		o.Handle = o.Queue
	}
	o.LinkTimeout = cmp.Or(o.LinkTimeout, defaultLinkTimeout)
	o.AwaitTimeout = cmp.Or(o.AwaitTimeout, defaultAwaitTimeout)
	v := &Service{opts: o, links: make(map[string]*serverLink), absentNodes: make(map[string]*absentNode)}
	v.remainders.byKey = make(map[uint64]*remainder)
	v.answers.byTicket = make(map[answerKey]*answer)
	v.ctx, v.cancel = context.WithCancel(context.Background())
	return v
}

// Stop is Close without waiting.
func (v *Service) Stop() {
	v.mu.Lock()
	v.closed = true
	v.mu.Unlock()
	v.cancel()
}

// Close closes all links. It waits until their deliveries are requeued and their goroutines have
// ended. Call it before the queues are stopped.
func (v *Service) Close() {
	v.Stop()
	v.work.Wait()
	v.remainders.close()
}

// Left forgets the unsettled gets from engine e after its queue has moved. The other nodes claim
// them from the new leader.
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

// absentNode returns the record of what a node has left here, creating it if needed.
func (v *Service) absentNode(node string) *absentNode {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.absentNodes[node] == nil {
		v.absentNodes[node] = &absentNode{svc: v, node: node, queues: make(map[*queue.Queue]*absence)}
	}
	return v.absentNodes[node]
}

// Serves reports whether node has a link to this one.
func (v *Service) Serves(node string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.links[node] != nil
}

// Serve runs a link over c until it ends, and returns the reason. The caller must have
// authenticated node, and closes c afterwards.
func (v *Service) Serve(node string, c net.Conn) error {
	// Disconnect a caller that does not send Hello in time.
	patience := time.AfterFunc(v.opts.LinkTimeout, func() { _ = c.Close() })
	framer := newFramer(c)
	m := &peerv1.LinkRequest{}
	_, err := framer.receive(m)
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
		// The Welcome lets the caller report the mismatch too.
		err := framer.send(&peerv1.LinkResponse{Events: []*peerv1.Event{{Welcome: &peerv1.Welcome{Protocol: protocol}}}}, true)
		return errors.Join(fmt.Errorf("%w: node %s speaks %d to %d, this node speaks %d to %d", errProtocol, node, hello.ProtocolMin,
			hello.ProtocolMax, oldestProtocol, protocol), err)
	}
	s, err := v.begin(node, version, framer)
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

// begin registers a new link and adds it to work. It stops the node's previous link and waits until
// that link's deliveries can be claimed.
func (v *Service) begin(node string, version uint32, framer *framer) (*serverLink, error) {
	s := newServerLink(v, node, version, framer)
	s.absentNode.linking()
	v.mu.Lock()
	if v.closed {
		v.mu.Unlock()
		return nil, errGoingDown
	}
	if v.bar.covers(node) {
		v.mu.Unlock()
		return nil, errBarred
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
