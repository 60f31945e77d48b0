package shovel

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
)

// Component is the component of the parameters that define shovels, and the kind of their jobs.
const Component = "shovel"

// Register makes the broker of links check shovels, and links run them.
func Register(links *link.Supervisor) {
	links.Broker.CheckParameters(Component, func(p *meta.Parameter) error { return check(links, p) })
	links.Register(link.Kind{
		Name: Component,
		Affected: func(_ *meta.State, c meta.Change) bool {
			p, ok := c.Entity().(*meta.Parameter)
			return ok && p.Component == Component
		},
		Plan: (&planner{links: links}).plan,
	})
}

// planner turns parameters into jobs. It parses each only once.
type planner struct {
	links *link.Supervisor
	known map[*meta.Parameter]link.Job
}

func (pl *planner) plan(state *meta.State) (jobs []link.Job) {
	known := make(map[*meta.Parameter]link.Job, len(pl.known))
	for p := range state.Parameters() {
		if p.Component != Component || p.VHost == "" {
			continue
		}
		j, ok := pl.known[p]
		if !ok {
			j = pl.newJob(p)
		}
		known[p], jobs = j, append(jobs, j)
	}
	pl.known = known
	return jobs
}

func (pl *planner) newJob(p *meta.Parameter) link.Job {
	s, err := newShovel(pl.links, p)
	// Setting the same value again restarts the shovel, as in RabbitMQ.
	j := link.Job{Key: link.Key{VHost: p.VHost, Name: p.Name}, Revision: fmt.Sprint(p.Revision),
		Disabled: link.WhyDisabled("shovels enable", p), RetryDelay: s.retryDelay, Details: s.details(), Run: s.run}
	if err != nil {
		j.Disabled = "it starts once a valid definition is set with brokerctl parameters set: " + err.Error()
	} else if q := cmp.Or(s.localQueue(&s.source), s.localQueue(&s.destination)); q != nil {
		j.Near = pl.links.Broker.Leaders().LeaderOf(q)
	}
	return j
}

// shovel is one definition on one node. Its attempts run one after the other.
type shovel struct {
	*definition
	links     *link.Supervisor
	parameter *meta.Parameter

	buffered bool  // src-exchange-queue was declared and bound
	moved    int64 // counts towards deleteAfter
	complete bool  // only the deletion of the parameter is left
}

func newShovel(links *link.Supervisor, p *meta.Parameter) (*shovel, error) {
	d, err := parse(p.Value, links.Predeclared)
	return &shovel{definition: d, links: links, parameter: p}, err
}

func (s *shovel) dialOptions(e *end) link.DialOptions {
	p := s.parameter
	return link.DialOptions{Name: "Shovel " + p.Name, Author: p.Author, VHost: p.VHost, Dedicated: true, AMQP10: e.Address != "", Address10: e.Address}
}

// localQueue returns the queue of an end if it is in this cluster, or nil.
func (s *shovel) localQueue(e *end) *meta.Queue {
	if !e.uris[0].Local() {
		return nil
	}
	return s.links.Broker.State().Queue(s.links.VHostOf(e.uris[0]), e.Queue)
}

// run implements link.Job.Run.
func (s *shovel) run(ctx context.Context, r *link.Reporter) error {
	b, p := s.links.Broker, s.parameter
	if stored := s.stored(); stored != nil {
		s.moved = max(s.moved, stored.Moved)
	}
	if !s.complete {
		if err := s.attempt(ctx, r); !s.complete {
			s.showBacklog(r)
			return err
		}
	}
	if s.stored() == nil {
		return nil
	}
	// A shovel that completes while it stops must go too, or its next node would start it over.
	err := b.DeleteParameter(context.WithoutCancel(ctx), p.VHost, p.Component, p.Name)
	if errors.Is(err, meta.ErrNoParameter) {
		return nil
	}
	return err
}

// showBacklog reports what piles up in a local source while the shovel is down.
func (s *shovel) showBacklog(r *link.Reporter) {
	backlog := int64(-1)
	if q := s.localQueue(&s.source); q != nil {
		if stats, ok := s.links.Broker.QueueStats(q.ID); ok {
			backlog = int64(stats.Ready)
		}
	}
	r.SetBacklog(backlog)
}

// attempt connects both ends and moves messages. It consumes only once the destination is ready,
// because each delivery that is given back counts against a quorum queue's delivery limit.
func (s *shovel) attempt(ctx context.Context, r *link.Reporter) error {
	order := []*end{&s.source, &s.destination}
	needsBuffer := s.source.hasExchange && s.source.Queue != "" && !s.buffered
	if s.source.uris[0].Local() && !needsBuffer {
		order[0], order[1] = order[1], order[0] // a broker that is down costs no local connection
	}
	conns := make(map[*end]link.Conn)
	var source *wire.QueueDeclareOk
	for _, e := range order {
		c, err := s.links.Dial(ctx, e.uris, s.dialOptions(e))
		if err != nil {
			return s.blame(e, err)
		}
		defer c.Close()
		if conns[e] = c; e == &s.source {
			source, err = s.declareSource(ctx, c)
		} else if e.Queue != "" {
			_, err = e.ensureQueue(ctx, c)
		}
		if err != nil {
			return s.blame(e, err)
		}
	}
	return s.move(ctx, r, conns[&s.source], conns[&s.destination], source)
}

func (s *shovel) blame(e *end, err error) error {
	if e == &s.source {
		return fmt.Errorf("source: %w", err)
	}
	return fmt.Errorf("destination: %w", err)
}

func (e *end) ensureQueue(ctx context.Context, c link.Conn) (*wire.QueueDeclareOk, error) {
	return link.EnsureQueue(ctx, c, wire.QueueDeclare{Queue: e.Queue, Passive: e.predeclared, Durable: true, Arguments: e.queueArguments})
}

// declareSource returns the queue to consume from.
func (s *shovel) declareSource(ctx context.Context, c link.Conn) (q *wire.QueueDeclareOk, err error) {
	e := &s.source
	if e.Address != "" {
		return new(wire.QueueDeclareOk), nil
	}
	if e.Queue != "" {
		q, err = e.ensureQueue(ctx, c)
	} else {
		var answer wire.Method
		answer, err = c.Call(ctx, &wire.QueueDeclare{Exclusive: true})
		q, _ = answer.(*wire.QueueDeclareOk)
	}
	if err == nil && e.hasExchange {
		_, err = c.Call(ctx, &wire.QueueBind{Queue: q.Queue, Exchange: e.Exchange, RoutingKey: e.Key})
		s.buffered = err == nil
	}
	return q, err
}

func (s *shovel) move(ctx context.Context, r *link.Reporter, from, to link.Conn, q *wire.QueueDeclareOk) (err error) {
	hop := s.hop(from.URI(), to.URI())
	pump := link.Pump{Mode: s.mode, DropUnroutable: s.dropUnroutable, Reporter: r,
		Transform: func(m *link.Message) (bool, error) { return true, s.transform(m, &hop) }}
	prefetch := s.prefetch
	if s.deleteAfter != never {
		if pump.Limit = s.deleteAfter - s.moved; s.deleteAfter == queueLength {
			pump.Limit = int64(q.MessageCount)
		}
		if s.complete = pump.Limit == 0; s.complete {
			return nil
		}
		prefetch = uint16(min(int64(cmp.Or(prefetch, 1000)), pump.Limit))
		pump.Mode = min(pump.Mode, link.OnPublish) // deliveries beyond the limit must go back
	}
	if pump.Sink, err = to.Sink(ctx); err != nil {
		return s.blame(&s.destination, err)
	}
	pump.Source, err = from.Source(ctx, link.Subscription{Queue: q.Queue, Prefetch: prefetch,
		NoAck: pump.Mode == link.NoAck, Arguments: s.consumerArguments})
	if err != nil {
		return s.blame(&s.source, err)
	}
	if s.source.Address == "" {
		r.SetBacklog(int64(q.MessageCount))
	}
	r.Running(from.URI(), to.URI())
	stopCounting := s.count(ctx, r)
	err = pump.Run(ctx)
	moved := stopCounting()
	s.moved += moved
	s.complete = pump.Limit > 0 && moved == pump.Limit
	return err
}
