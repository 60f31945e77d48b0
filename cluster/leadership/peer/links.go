package peer

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/budget"
	"github.com/brokerd/brokerd/internal/clock"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Options configure Links. Node and Dial are required.
type Options struct {
	// Node is the id of this node.
	Node string
	// Dial connects to a node's Service; see Service.Serve. It must return when ctx ends.
	Dial   func(ctx context.Context, node string) (net.Conn, error)
	Logger *slog.Logger
	// OnLink is called when a link comes up, and when it is lost and all its operations have been
	// answered. The calls for a node alternate, and run on the link's goroutine. It may be nil.
	OnLink func(node string, up bool)
	// LinkTimeout is how long a link may be silent before it is closed. It must match that of the
	// other nodes' Services. The default is 5 seconds.
	LinkTimeout time.Duration
	// CallTimeout bounds the blocking calls of a proxy. The default is 10 seconds.
	CallTimeout time.Duration
	// MaxAge returns the max-age of a stream in milliseconds, 0 for none. It must not block, and returns
	// false if it would have to. It may be nil.
	MaxAge func(stream uint64) (millis int64, ok bool)
	// Budget counts and bounds the bodies that links remember. It may be nil.
	Budget *budget.Budget
	// Clock is the time of the node. Nil means the system clock.
	Clock *clock.Clock
}

const (
	defaultLinkTimeout = 5 * time.Second
	defaultCallTimeout = 10 * time.Second

	// firstDelay and lastDelay are the first and the longest delay between attempts to set up a
	// link.
	firstDelay = 20 * time.Millisecond
	lastDelay  = time.Second
)

// Links is the client side of this node's links to all other nodes.
type Links struct {
	opts Options
	// waiting is cancelled by CancelWaits.
	waiting     context.Context
	cancelWaits context.CancelFunc

	mu         sync.Mutex
	connectors map[string]*connector
	queues     map[uint64]*remoteQueue // the latest proxy for each queue id
	closed     bool
}

// NewLinks returns Links that are not connected to any node.
func NewLinks(o Options) *Links {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.LinkTimeout = cmp.Or(o.LinkTimeout, defaultLinkTimeout)
	o.CallTimeout = cmp.Or(o.CallTimeout, defaultCallTimeout)
	l := &Links{opts: o, connectors: make(map[string]*connector), queues: make(map[uint64]*remoteQueue)}
	l.waiting, l.cancelWaits = context.WithCancel(context.Background())
	return l
}

// CancelWaits makes current and future blocking calls return queue.ErrUnavailable.
func (l *Links) CancelWaits() { l.cancelWaits() }

// Close closes all links. It waits until their operations are answered and their goroutines have
// ended.
func (l *Links) Close() {
	l.CancelWaits()
	l.mu.Lock()
	l.closed = true
	list := slices.Collect(maps.Values(l.connectors))
	l.mu.Unlock()
	for _, k := range list {
		k.cancel()
	}
	for _, k := range list {
		k.wait()
	}
}

// connector returns the connector for node, creating an idle one if needed. mu is held.
func (l *Links) connector(node string) *connector {
	k := l.connectors[node]
	if k == nil {
		k = newConnector(l, node)
		l.connectors[node] = k
	}
	return k
}

// Connect opens a link to node in the background, and reopens it whenever it is lost.
func (l *Links) Connect(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k := l.connector(node); !l.closed && !k.running {
		k.start()
	}
}

// Disconnect closes the link to node and waits until its operations are answered.
func (l *Links) Disconnect(node string) {
	l.mu.Lock()
	k := l.connectors[node]
	if k == nil || !k.running {
		l.mu.Unlock()
		return
	}
	delete(l.connectors, node)
	l.mu.Unlock()
	k.cancel()
	k.wait()
}

// Up reports whether the link to node is up.
func (l *Links) Up(node string) bool { return l.current(node) != nil }

func (l *Links) current(node string) *clientLink {
	l.mu.Lock()
	k := l.connectors[node]
	l.mu.Unlock()
	if k == nil {
		return nil
	}
	return k.current.Load()
}

// Notify sends n to the Service of node without blocking. The caller must not modify n afterwards.
// It returns false if n is dropped because the link is down or congested.
func (l *Links) Notify(node string, n *peerv1.Notice) bool {
	s := l.current(node)
	return s != nil && s.notify(n)
}

// Queue returns a new proxy for a classic queue that node leads, valid for the current link.
func (l *Links) Queue(node string, id uint64) Queue {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Queue{l.add(&remoteQueue{links: l, node: node, id: id, on: l.connector(node).current.Load()})}
}

// Replicated returns the proxy for a quorum queue that node leads in epoch. It returns the same
// proxy for the same arguments until a new link is up.
func (l *Links) Replicated(node string, id, epoch uint64) ReplicatedQueue {
	l.mu.Lock()
	defer l.mu.Unlock()
	on := l.connector(node).current.Load()
	if h := l.queues[id]; h != nil && h.node == node && h.replicated && h.epoch.Load() == epoch && (on == nil || h.on == on) {
		return ReplicatedQueue{h}
	}
	h := &remoteQueue{links: l, node: node, id: id, on: on, replicated: true}
	h.epoch.Store(epoch)
	return ReplicatedQueue{l.add(h)}
}

// add registers a proxy. mu is held.
func (l *Links) add(h *remoteQueue) *remoteQueue {
	l.queues[h.id] = h
	return h
}

// Drop calls Drop on the latest proxy of a deleted queue. It waits for a delivery in progress.
func (l *Links) Drop(id uint64) {
	l.mu.Lock()
	h := l.queues[id]
	l.mu.Unlock()
	if h != nil {
		h.Drop()
	}
}

// forget unregisters h.
func (l *Links) forget(h *remoteQueue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queues[h.id] == h {
		delete(l.queues, h.id)
	}
}
