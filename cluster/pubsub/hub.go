package pubsub

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/internal/clock"
	"github.com/brokerd/brokerd/internal/tasks"
	peerv1 "github.com/brokerd/brokerd/proto/peer/v1"
)

// Exchange names the exchange whose messages a subscriber receives.
type Exchange struct{ VHost, Name string }

// Options connect a Hub to its node.
type Options struct {
	Node     string // id
	NodeName func(id string) string
	Logger   *slog.Logger
	Memory   int64 // bytes for all backlogs; 0 for the most that they ever get
	// SetTap installs the tap of an exchange, or removes it if t is nil, before it returns.
	SetTap func(x Exchange, t routing.Tap)

	// The rest is nil for a node that stays alone.

	// Peers returns the ids of the other nodes.
	Peers func() []string
	// Dial connects to another node's Hub.Serve.
	Dial func(ctx context.Context, node string) (net.Conn, error)
	// Silent reports whether a node hangs or is cut off.
	Silent func(node string) bool
	// Awaits reports whether such a node may still return. It may be nil.
	Awaits func(node string) bool
	// Clock is the time of the node. Nil means the system clock.
	Clock *clock.Clock
}

// Hub holds one node's claims and subscribers, and the filters of the other nodes. It is safe for
// concurrent use.
type Hub struct {
	opts       Options
	dispatcher dispatcher
	life       context.Context // cancelled under mu
	stop       context.CancelFunc
	running    sync.WaitGroup // feeds
	closing    atomic.Bool    // Close waits for drained

	mu      sync.Mutex
	started bool
	spaces  map[Exchange]*space
	claims  map[clientID][]*Claim // not released, oldest first; all but the last are evicted
	clock   uint64                // the greatest stamp that was made or seen
	change  uint64                // number of the latest change; 0 before the first client
	targets uint64                // how many were made
	feeds   map[string]*feed
	outlets map[string]*outlet
	moved   tasks.Broadcast // closed when a condition of await may hold; nil if none waits

	retapped tasks.Broadcast // see Retapped; nil if none waits
}

// New returns a Hub. It runs no goroutine until a node of the cluster has a client.
func New(o Options) *Hub {
	h := &Hub{opts: o, spaces: map[Exchange]*space{}, claims: map[clientID][]*Claim{},
		feeds: map[string]*feed{}, outlets: map[string]*outlet{}}
	h.SetRules(convert.TopicRules{})
	h.dispatcher.maxWorkers = runtime.GOMAXPROCS(0)
	h.dispatcher.ceiling, h.dispatcher.laggards = int(min(cmp.Or(o.Memory, backlogCeiling), backlogCeiling)), map[*Subscriber]struct{}{}
	h.life, h.stop = context.WithCancel(context.Background())
	return h
}

// Rules returns how topics and routing keys correspond.
func (h *Hub) Rules() convert.TopicRules { return *h.dispatcher.rules.Load() }

// SetRules replaces the rules. It never blocks. Existing filters follow them after Reindex.
func (h *Hub) SetRules(r convert.TopicRules) { h.dispatcher.rules.Store(&r) }

// Reindex rebuilds the tries of all filters under the current rules.
func (h *Hub) Reindex() {
	h.mu.Lock()
	defer h.mu.Unlock()
	rebuilt := func(old *trie, of func(filter string) *audience) (t *trie) {
		old.each(nil, func(filter string) { t = t.with(h.Rules(), filter, of(filter)) })
		return t
	}
	for _, o := range h.outlets {
		for x, b := range o.branches {
			o.branches[x] = branch{rebuilt(b.filters, func(string) *audience { return elsewhere }), b.to}
			h.install(x)
		}
	}
	for x, sp := range h.spaces {
		t := rebuilt(sp.filters, func(filter string) *audience { return sp.audiences[filter] })
		h.dispatcher.mu.Lock()
		sp.filters = t
		h.dispatcher.mu.Unlock()
		h.install(x)
	}
}

// peerWait bounds how long a node that starts or stops waits for the others.
const peerWait = 2 * time.Second

// Start waits until the given nodes have announced their filters and claims, or peerWait is over.
// The node must route no message before it returns.
func (h *Hub) Start(ctx context.Context, nodes []string) {
	ctx, cancel := context.WithTimeout(ctx, peerWait)
	defer cancel()
	var asking sync.WaitGroup
	for _, node := range nodes {
		asking.Go(func() {
			if c, err := h.opts.Dial(ctx, node); err == nil {
				l := h.newLink(ctx, node, c)
				defer l.close()
				if l.send(&peerv1.FeedHello{Starting: true}) == nil {
					_ = l.receive(new(peerv1.FeedWelcome)) // the answer is the end of the connection
				}
			}
		})
	}
	asking.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.started = true
}

// Close ends the connections to other nodes. The subscribers must be closed. It first lets the
// other nodes learn that, so that their publishers do not wait for this one, and accept the
// messages that are under way to them.
func (h *Hub) Close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, peerWait)
	defer cancel()
	h.mu.Lock()
	h.awaitChange(h.change, ctx.Done())
	h.closing.Store(true)
	h.await(ctx.Done(), h.drained)
	h.stop()
	var unsent []*queue.Publication
	for _, o := range h.outlets {
		unsent = append(unsent, o.drop()...)
	}
	h.mu.Unlock()
	confirm(unsent...)
	h.running.Wait()
}

// drained reports whether the other nodes have accepted all blocks. mu is held.
func (h *Hub) drained() bool {
	blocks := 0
	for _, o := range h.outlets {
		o.mu.Lock()
		blocks += len(o.blocks)
		o.mu.Unlock()
	}
	return blocks == 0
}

// await waits until ok, or returns false when cancel is closed. mu is held, except while it waits.
func (h *Hub) await(cancel <-chan struct{}, ok func() bool) bool {
	for !ok() {
		moved := h.moved.Next()
		h.mu.Unlock()
		select {
		case <-moved:
			h.mu.Lock()
		case <-cancel:
			h.mu.Lock()
			return false
		}
	}
	return true
}

// branch holds one node's filters on one exchange, and the way to that node.
type branch struct {
	filters *trie
	to      *routing.Queue
}

// TargetPrefix and the name of a node make the name of the queue that stands for its subscribers.
const TargetPrefix = "amq.mqtt@"

// target is the handle of a branch.
type target struct {
	queue.Handle // nil: publishers only call Publish
	publish      func(*queue.Publication)
}

func (t *target) Publish(p *queue.Publication) { t.publish(p) }

// newBranch returns a branch without filters. mu is held.
func (h *Hub) newBranch(x Exchange, node string, publish func(*queue.Publication)) branch {
	h.targets++
	return branch{to: routing.NewTapped(h.targets, x.VHost, TargetPrefix+h.opts.NodeName(node), &target{publish: publish})}
}

// tap implements routing.Tap.
type tap struct {
	branches []branch
	rules    convert.TopicRules
}

func (t *tap) Match(buf []exchange.Destination, m *exchange.Message) []exchange.Destination {
	var room [block.MaxNameLen]byte
	topics := t.rules.TopicsOf(room[:0], m.Key, m.Envelope, m.Extra)
	for _, b := range t.branches {
		if !b.filters.match(&topics, func(*audience) bool { return false }) {
			buf = append(buf, b.to)
		}
	}
	return buf
}

func (t *tap) Keys(visit func(key string, to *routing.Queue)) {
	for _, b := range t.branches {
		b.filters.each(nil, func(filter string) { visit(t.rules.KeyOfBinding(convert.BindingKey(filter)), b.to) })
	}
}

// Retapped returns a channel that is closed after the next call of Options.SetTap.
func (h *Hub) Retapped() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.retapped.Next()
}

// install makes the current filters on x take effect in routing. mu is held.
func (h *Hub) install(x Exchange) {
	var t []branch
	for _, o := range h.outlets {
		if b, ok := o.branches[x]; ok {
			t = append(t, b)
		}
	}
	if s := h.spaces[x]; s != nil {
		t = append(t, s.branch)
	}
	if t == nil {
		h.opts.SetTap(x, nil)
	} else {
		h.opts.SetTap(x, &tap{t, h.Rules()})
	}
	h.retapped.Wake()
}

// confirm answers the publishers of messages that need no more of their attention.
func confirm(list ...*queue.Publication) {
	for _, p := range list {
		if p.Flow != nil {
			p.Flow.Done(p.Block.Size())
		}
		if p.Batch != nil {
			p.Batch.Done()
		}
	}
}

// surcharge is how many times a block that waits behind a backlog counts against its publisher's
// budget. The budget is sized for a disk, and would let one publisher fill a subscriber's backlog.
const surcharge = 16

// surcharged is the flow of a publication that slowDown has charged.
type surcharged struct{ queue.Flow }

func (f surcharged) Done(bytes int) { f.Flow.Done(surcharge * bytes) }

// slowDown applies the surcharge to p until it is confirmed.
func slowDown(p *queue.Publication) {
	if p.Flow != nil {
		p.Flow.Done((1 - surcharge) * p.Block.Size())
		p.Flow = surcharged{p.Flow}
	}
}
