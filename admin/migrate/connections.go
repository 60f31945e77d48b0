package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// pairsPerConn bounds the pairs that share a connection, and so hold each other up.
	pairsPerConn = 100
	// maxSpills bounds the further connections with one key. A pair may hold two channels on them.
	maxSpills = 2 * pairsPerConn
	// A call that has waited for callPatience behind another one, which may concern a queue whose node
	// has just failed, tries the next of callSpills further connections.
	callPatience = time.Second
	callSpills   = 7
)

// connKey identifies a connection.
type connKey struct {
	side   side
	vhost  string
	number int // 0 for declarations, whose errors can end a connection
	use    use
	amqp10 bool
	node   string // of RabbitMQ; empty for any
	queue  string // of the only pair that uses it, or empty; see readingConnKey
	// streamPort is that of a connection of the stream protocol, and otherwise 0.
	streamPort int
	spill      int // counts the connections with this key that were full or busy
}

// use separates traffic that could block other traffic. RabbitMQ stops reading a publishing
// connection during an alarm, and an answer would wait behind deliveries that are not yet read.
type use int

const (
	calling use = iota
	consuming
	publishing
	pinning // a pin must outlast the crash of a reading
)

// pool opens connections on demand and keeps them. It is safe for concurrent use.
type pool struct {
	service   *Service
	spec      *spec
	slots     sync.Map // connKey to *slot
	addresses sync.Map // this end's addresses of the connections
	// preferred is the index of the address of RabbitMQ that was last reached; see dial.
	preferred atomic.Int32
}

type slot struct {
	calling chan struct{} // a lock, held during a call

	mu   sync.Mutex // held while dialling
	conn link.Conn
}

func newSlot(c link.Conn) *slot { return &slot{conn: c, calling: make(chan struct{}, 1)} }

func (p *pool) slot(l connKey) *slot {
	found, ok := p.slots.Load(l)
	if !ok {
		found, _ = p.slots.LoadOrStore(l, newSlot(nil))
	}
	return found.(*slot)
}

// with calls f with the first connection with the key l that has a channel left for it.
func with[T any](ctx context.Context, p *pool, l connKey, f func(link.Conn) (T, error)) (result T, _ error) {
	for ; ; l.spill++ {
		c, err := p.get(ctx, l)
		if err == nil {
			result, err = f(c)
		}
		if l.spill >= maxSpills || !errors.Is(err, link.ErrNoChannel) && !errors.Is(err, link.ErrNoSession) {
			return result, err
		}
	}
}

func (p *pool) get(ctx context.Context, l connKey) (_ link.Conn, err error) {
	s := p.slot(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil {
		if !tasks.Closed(s.conn.Done()) {
			return s.conn, nil
		}
		p.addresses.Delete(link.LocalAddress(s.conn))
		s.conn.Close()
	}
	if s.conn, err = p.dial(ctx, l); err == nil {
		p.addresses.Store(link.LocalAddress(s.conn), true)
	}
	return s.conn, err
}

// owns recognizes the pool's connections if they have the operator's login and RabbitMQ has no
// statistics, which hold their names.
func (p *pool) owns(c *adminv1.MigrationClient) bool {
	address, _, _ := strings.Cut(c.GetName(), " -> ")
	_, ok := p.addresses.Load(address)
	return ok && c.GetUser() == p.spec.Login.User
}

// call sends methods in order until one fails.
func (p *pool) call(ctx context.Context, l connKey, methods ...wire.Method) (answer wire.Method, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		var impatient <-chan time.Time
		if l.spill < callSpills {
			impatient = time.After(callPatience)
		}
		select {
		case p.slot(l).calling <- struct{}{}:
			defer func() { <-p.slot(l).calling }()
			for i := 0; i < len(methods) && err == nil; i++ {
				answer, err = with(ctx, p, l, func(c link.Conn) (wire.Method, error) { return c.Call(ctx, methods[i]) })
			}
			return answer, err
		case <-impatient:
			l.spill++
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

var errDown = errors.New("the queue is unavailable: its node, or the majority of its members, is down")

// counts are what a queue itself has just reported.
type counts struct{ ready, consumers int64 }

// count asks a queue, which also renews its lease if it expires.
func (p *pool) count(ctx context.Context, l connKey, q *queueInfo) (counts, error) {
	if q.Exclusive { // it answers only its own connection
		return counts{q.ready, 1}, nil
	}
	if q.down {
		return counts{}, errDown
	}
	if l.side == here { // a declare would report an unavailable quorum queue as empty
		h, err := p.service.handle(ctx, name{l.vhost, q.Queue})
		if err != nil {
			return counts{}, err
		}
		h.Touch()
		status, err := h.Status()
		return counts{int64(status.Ready), int64(status.Consumers)}, err
	}
	answer, err := p.call(ctx, l, &wire.QueueDeclare{Queue: q.Queue, Passive: true})
	if err != nil {
		return counts{}, err
	}
	ok := answer.(*wire.QueueDeclareOk)
	return counts{int64(ok.MessageCount), int64(ok.ConsumerCount)}, nil
}

// drop ends a connection that nobody uses.
func (p *pool) drop(l connKey) {
	if s, ok := p.slots.LoadAndDelete(l); ok && s.(*slot).conn != nil {
		p.addresses.Delete(link.LocalAddress(s.(*slot).conn))
		s.(*slot).conn.Close()
	}
}

// close ends all connections. No other call may be in progress.
func (p *pool) close() {
	var closing sync.WaitGroup
	for _, s := range p.slots.Range {
		if c := s.(*slot).conn; c != nil {
			closing.Go(c.Close)
		}
	}
	closing.Wait()
}

func (s *Service) handle(ctx context.Context, n name) (queue.Handle, error) {
	a, err := s.broker.Act(ctx, nil, n.VHost)
	if err != nil {
		return nil, err
	}
	return a.QueueForRead(n.Name)
}

// dial tries the operator's addresses and then those of RabbitMQ's nodes, beginning where it last
// succeeded.
func (p *pool) dial(ctx context.Context, l connKey) (link.Conn, error) {
	sp := p.spec
	if l.side == here {
		return p.service.dial(ctx, sp, l, []link.URI{link.LocalURI(l.vhost)})
	}
	choices := [][]link.URI{sp.uris(l.vhost, sp.AMQP...)}
	for _, n := range sp.Nodes {
		if choices = append(choices, sp.uris(l.vhost, n.AMQP)); n.Name == l.node {
			return p.service.dial(ctx, sp, l, sp.uris(l.vhost, n.AMQP))
		}
	}
	var failure error
	for i, first := 0, int(p.preferred.Load()); i < len(choices); i++ {
		choice := (first + i) % len(choices)
		c, err := p.service.dial(ctx, sp, l, choices[choice])
		if err == nil {
			p.preferred.Store(int32(choice))
			return c, nil
		}
		failure = cmp.Or(failure, err)
	}
	return nil, failure
}

func (s *Service) dial(ctx context.Context, sp *spec, l connKey, uris []link.URI) (link.Conn, error) {
	c, err := s.dialer.Dial(ctx, uris, link.DialOptions{Name: sp.ID, VHost: l.vhost, AMQP10: l.amqp10, StreamPort: l.streamPort,
		Author: meta.Author{Name: sp.ID, Administrator: true}, Authorities: sp.authorities(), Unthrottled: sp.Phase == aborting})
	if err != nil || l.side == here {
		return c, err
	}
	if id, ok := c.ServerProperties().Get("cluster_id"); ok && id.Str == s.broker.Cluster().ID() {
		c.Close()
		return nil, fmt.Errorf("%s leads to this cluster, not to RabbitMQ", c.URI())
	}
	return c, nil
}

func (s *spec) uris(vhost string, texts ...string) (list []link.URI) {
	for _, text := range texts {
		if u, err := link.ParseURI(text); err == nil { // parseOptions has checked it
			u.VHost = vhost
			list = append(list, u.WithLogin(s.Login.User, s.Login.Password))
		}
	}
	return list
}

// addresses shows the AMQP listeners without their parameters, which may hold secrets.
func (s *spec) addresses() string {
	var list []string
	for _, u := range s.uris("", s.AMQP...) {
		list = append(list, u.String())
	}
	return strings.Join(list, ", ")
}
