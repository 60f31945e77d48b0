package migrate

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// pairsPerLane keeps the channels of one connection below a modest channel_max.
const pairsPerLane = 100

// lane identifies a connection.
type lane struct {
	side   side
	vhost  string
	number int // 0 for declarations, whose errors can end a connection
	use    use
}

// use separates traffic that could block other traffic. RabbitMQ stops reading a publishing
// connection during an alarm, and an answer would wait behind deliveries that are not yet read.
type use int

const (
	calling use = iota
	consuming
	publishing
)

// pool opens connections on demand and keeps them. It is safe for concurrent use.
type pool struct {
	service   *Service
	spec      *spec
	slots     sync.Map // lane to *slot
	addresses sync.Map // this end's addresses of the connections
}

type slot struct {
	mu   sync.Mutex // held while dialling
	conn link.Conn
}

func (p *pool) get(ctx context.Context, l lane) (_ link.Conn, err error) {
	found, _ := p.slots.LoadOrStore(l, new(slot))
	s := found.(*slot)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil {
		select {
		case <-s.conn.Done():
			p.addresses.Delete(link.LocalAddress(s.conn))
			s.conn.Close()
		default:
			return s.conn, nil
		}
	}
	if s.conn, err = p.service.dial(ctx, p.spec, l.side, l.vhost); err == nil {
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
func (p *pool) call(ctx context.Context, l lane, methods ...wire.Method) (answer wire.Method, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, err := p.get(ctx, l)
	for _, m := range methods {
		if err == nil {
			answer, err = c.Call(ctx, m)
		}
	}
	return answer, err
}

// counts are what a queue itself has just reported.
type counts struct{ ready, consumers int64 }

// count asks a queue, which also renews its lease if it expires.
func (p *pool) count(ctx context.Context, l lane, q *queueInfo) (counts, error) {
	if q.Exclusive { // it answers only its own connection
		return counts{q.ready, 1}, nil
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

func (s *Service) dial(ctx context.Context, sp *spec, at side, vhost string) (link.Conn, error) {
	uris := []link.URI{link.LocalURI(vhost)}
	if at == there {
		uris = sp.uris(vhost)
	}
	c, err := s.dialer.Dial(ctx, uris, link.DialOptions{Name: sp.ID, VHost: vhost, Author: meta.Author{Name: sp.ID, Administrator: true},
		Authorities: sp.authorities()})
	if err != nil || at == here {
		return c, err
	}
	if id, ok := c.ServerProperties().Get("cluster_id"); ok && id.Str == s.broker.Cluster().ID() {
		c.Close()
		return nil, fmt.Errorf("%s leads to this cluster, not to RabbitMQ", c.URI())
	}
	return c, nil
}

func (s *spec) uris(vhost string) (list []link.URI) {
	for _, text := range s.AMQP {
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
	for _, u := range s.uris("") {
		list = append(list, u.String())
	}
	return strings.Join(list, ", ")
}
