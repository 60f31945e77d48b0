package peer

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Options make Links. Node and Dial must be set.
type Options struct {
	// Node is the name of this node.
	Node string
	// Dial connects to the Service of a node, see Service.Serve. It is called for each attempt to set up a link and returns when ctx ends.
	Dial   func(ctx context.Context, node string) (net.Conn, error)
	Logger *slog.Logger
	// OnLink is called when a link has come up, and when it is lost and everything over it is answered; alternately for each
	// node, from a goroutine of the link. It may be nil.
	OnLink func(node string, up bool)
	// OnNotice is called for each notice of the other node's Service, in order. It must not block. It may be nil.
	OnNotice func(node string, n *peerv1.Notice)
	// LinkTimeout is after how long a link over which nothing comes counts as lost; 0 stands for 5 seconds. It must be that of the
	// other nodes' Services.
	LinkTimeout time.Duration
	// CallTimeout bounds the calls of a handle that wait; 0 stands for 10 seconds.
	CallTimeout time.Duration
}

const (
	defaultLinkTimeout = 5 * time.Second
	defaultCallTimeout = 10 * time.Second

	// firstDelay and lastDelay are the first and the longest delay between attempts to set up a link.
	firstDelay = 20 * time.Millisecond
	lastDelay  = time.Second
)

// Links are the links of this node to the others, over which it uses their queues.
type Links struct {
	opts Options
	// waiting ends when calls must not wait any more, see CancelWaits.
	waiting     context.Context
	cancelWaits context.CancelFunc

	mu         sync.Mutex
	connectors map[string]*connector
	queues     map[uint64]*remoteQueue // by id: the latest
	closed     bool
}

// NewLinks returns Links to no node yet.
func NewLinks(o Options) *Links {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.LinkTimeout == 0 {
		o.LinkTimeout = defaultLinkTimeout
	}
	if o.CallTimeout == 0 {
		o.CallTimeout = defaultCallTimeout
	}
	l := &Links{opts: o, connectors: make(map[string]*connector), queues: make(map[uint64]*remoteQueue)}
	l.waiting, l.cancelWaits = context.WithCancel(context.Background())
	return l
}

// CancelWaits has calls of handles wait no longer for their answers, from now on: they return queue.ErrUnavailable.
func (l *Links) CancelWaits() { l.cancelWaits() }

// Close ends all links and returns when everything over them is answered and their goroutines have ended.
func (l *Links) Close() {
	l.CancelWaits()
	l.mu.Lock()
	l.closed = true
	list := make([]*connector, 0, len(l.connectors))
	for _, k := range l.connectors {
		list = append(list, k)
	}
	l.mu.Unlock()
	for _, k := range list {
		k.cancel()
	}
	for _, k := range list {
		k.wait()
	}
}

// connector returns the link to a node, which may be one that was never connected. mu is held.
func (l *Links) connector(node string) *connector {
	k := l.connectors[node]
	if k == nil {
		k = newConnector(l, node)
		l.connectors[node] = k
	}
	return k
}

// Connect keeps a link to node from now on: it is set up again whenever it is lost.
func (l *Links) Connect(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k := l.connector(node); !l.closed && !k.running {
		k.start()
	}
}

// Disconnect ends the link to node. It returns when everything over it is answered.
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

// Notify sends n, which must not be changed afterwards, to the Service of node. It does not wait. It returns false when n is
// dropped because the link is down or too much is waiting.
func (l *Links) Notify(node string, n *peerv1.Notice) bool {
	s := l.current(node)
	return s != nil && s.notify(n)
}

// Queue returns a handle of a classic queue that node leads. It is good for the present link: then another one takes its place.
func (l *Links) Queue(node string, id uint64) Queue {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Queue{l.add(&remoteQueue{links: l, node: node, id: id, on: l.connector(node).current.Load()})}
}

// Replicated returns the handle of a replicated queue that node leads in this reign: the same one as long as the link is the same, or lost.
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

// add notes a handle. mu is held.
func (l *Links) add(h *remoteQueue) *remoteQueue {
	l.queues[h.id] = h
	return h
}

// Drop forgets the handle of queue id, which is deleted: it is as that of a deleted queue from now on, see queue.Handle.Drop. It waits for a delivery
// that is under way.
func (l *Links) Drop(id uint64) {
	l.mu.Lock()
	h := l.queues[id]
	l.mu.Unlock()
	if h != nil {
		h.Drop()
	}
}

// forget takes h out of the handles.
func (l *Links) forget(h *remoteQueue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queues[h.id] == h {
		delete(l.queues, h.id)
	}
}
