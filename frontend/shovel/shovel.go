package shovel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/shell"
)

// Component is the component of the parameters that define shovels, and the kind of their jobs.
const Component = "shovel"

// Register makes the broker of links check shovels, and links run them.
func Register(links *link.Supervisor) {
	links.Broker.Authors().CheckParameters(Component, func(p *meta.Parameter, t cluster.Topology) error {
		if t == nil {
			t = links.Broker
		}
		return check(links, p, t)
	})
	links.Register(link.Kind{
		Name: Component,
		Affected: func(_ *meta.State, c meta.Change) bool {
			p, ok := c.Entity().(*meta.Parameter)
			return ok && (p.Component == Component || cluster.HoldsRestore(p))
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
	_, restoring := cluster.UnfinishedRestores(state)[cluster.UnfinishedRestore{}.Parameter()]
	for p := range state.Parameters() {
		if p.Component != Component || p.VHost == "" {
			continue
		}
		j, ok := pl.known[p]
		if !ok {
			j = pl.newJob(p)
		}
		known[p] = j
		if restoring {
			j.Disabled = cmp.Or(j.Disabled, "it starts when the restore has finished")
		}
		jobs = append(jobs, j)
	}
	pl.known = known
	return jobs
}

func (pl *planner) newJob(p *meta.Parameter) link.Job {
	s, err := newShovel(pl.links, p)
	// Setting the same value again restarts the shovel, as in RabbitMQ.
	j := link.Job{Key: link.Key{VHost: p.VHost, Name: p.Name}, Revision: fmt.Sprint(p.Revision),
		Author: p.Author, OwnLogins: link.OwnLogins(p.Author, slices.Concat(s.source.uris, s.destination.uris)),
		Disabled:   cmp.Or(pl.links.WhyUnusable(p), link.WhyDisabled(pl.links.Broker.ClusterID(), p)),
		RetryDelay: s.retryDelay, Details: s.details(), Run: s.run, Leave: s.leave,
		Event: "shovel.worker", About: slices.Concat([]string{"name", p.Name}, s.source.about("src_"), s.destination.about("dest_"))}
	if err != nil {
		j.Disabled = fmt.Sprintf("it starts once a valid definition is set (%s): %v", shell.Help("parameters set"), err)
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

	buffered bool      // src-exchange-queue was declared and bound
	moved    int64     // counts towards deleteAfter
	complete bool      // only the deletion of the parameter is left
	ends     time.Time // of its lifetime; zero until it has run on this node
	// These choose how the attempt reads its source. The attempt before it may ask for either.
	exclusive bool // through an exclusive queue, instead of the backlog queue
	by091     bool // one message over AMQP 0-9-1, instead of 1.0
}

func newShovel(links *link.Supervisor, p *meta.Parameter) (*shovel, error) {
	d, err := parse(p.Value, links.Predeclared)
	return &shovel{definition: d, links: links, parameter: p}, err
}

func (s *shovel) dialOptions(e *end) link.DialOptions {
	p := s.parameter
	return link.DialOptions{Name: "Shovel " + p.Name, Author: p.Author, VHost: p.VHost, Dedicated: true,
		AMQP10: e.Address != "" && !(e == &s.source && s.by091), Address10: e.Address}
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
			return s.adapt(err)
		}
	}
	if s.stored() == nil {
		return nil
	}
	// A shovel that completes while it stops must go too, or its next node would start it over.
	err := b.Admin().DeleteParameter(context.WithoutCancel(ctx), p.VHost, p.Component, p.Name)
	if errors.Is(err, meta.ErrNoParameter) {
		return nil
	}
	return err
}

var errOutlived = errors.New("src-delete-after-duration is over")

// errNoBacklog is the result of an attempt whose source has refused the backlog queue.
var errNoBacklog = errors.New("the source refuses the shovel's queue")

// adapt chooses how the next attempt reads the source, after one that has ended with err.
//
// RabbitMQ cannot convert some messages of AMQP 0-9-1, such as one with a decimal header. It ends
// each connection of AMQP 1.0 that reads one, until the delivery limit drops the message. A returned
// message goes behind the other returned ones, so it comes first again once they are through.
func (s *shovel) adapt(err error) error {
	s.exclusive = err == errNoBacklog
	over091 := link.HasCode(err, wire.InternalError)
	if errors.Is(err, link.ErrUnreadable) && !over091 && strings.HasPrefix(s.source.Address, "/queues/") && s.source.uris[0].Hostname10() == "" {
		s.by091 = true
	} else if !s.exclusive {
		return err
	}
	return link.ErrAgain
}

// showBacklog reports what piles up in a local source while the shovel is down.
func (s *shovel) showBacklog(r *link.Reporter) {
	backlog := int64(-1)
	from := s.source
	if s.private() {
		from.Queue = s.backlogQueue()
	}
	if q := s.localQueue(&from); q != nil {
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
	s.exclusive = s.exclusive || s.private() && !s.links.Broker.Adopted(upgrade.ShovelBacklog)
	needsBuffer := s.source.hasExchange && !s.exclusive && (s.private() || !s.buffered)
	if s.source.uris[0].Local() && !needsBuffer {
		order[0], order[1] = order[1], order[0] // a broker that is down costs no local connection
	}
	conns := make(map[*end]link.Conn)
	var source *wire.QueueDeclareOk
	for _, e := range order {
		c, err := s.links.Dial(ctx, e.uris, s.dialOptions(e))
		if err != nil {
			s.by091 = s.by091 && e != &s.source // the broker may speak only AMQP 1.0
			return s.blame(e, err)
		}
		defer c.Close()
		if err := e.declare(ctx, c, ""); err != nil {
			return s.blame(e, err)
		}
		if conns[e] = c; e == &s.source {
			if source, err = s.declareSource(ctx, c); s.refusesBacklog(err) {
				return errNoBacklog
			} else if err == nil {
				err = e.declare(ctx, c, source.Queue)
			}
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
	switch {
	case s.by091:
		return &wire.QueueDeclareOk{Queue: e.queueName()}, nil
	case e.Address != "":
		return new(wire.QueueDeclareOk), nil
	case e.Queue != "":
		q, err = e.ensureQueue(ctx, c)
	default:
		q, err = s.declarePrivate(ctx, c)
	}
	if err == nil && e.hasExchange {
		_, err = c.Call(ctx, &wire.QueueBind{Queue: q.Queue, Exchange: e.Exchange, RoutingKey: e.Key})
		s.buffered = err == nil
	}
	return q, err
}

func (s *shovel) move(ctx context.Context, r *link.Reporter, from, to link.Conn, q *wire.QueueDeclareOk) (err error) {
	hop := s.hop(from.URI(), to.URI())
	drops := func() bool {
		return s.dropUnroutable || s.dropsByDefault && s.links.Broker.Adopted(upgrade.ShovelUnroutable)
	}
	pump := link.Pump{Mode: s.mode, DropUnroutable: drops, Reporter: r, Budget: s.links.Budget(),
		Transform: func(m *link.Message) (bool, error) { return true, s.transform(m, &hop, s.links.Broker.LikeRabbitMQ) }}
	defer func() { to.Close() }()
	pump.Reopen = func(ctx context.Context) (link.Sink, error) {
		c, err := s.links.Dial(ctx, s.destination.uris, s.dialOptions(&s.destination))
		if err != nil {
			return nil, err
		}
		to.Close()
		to = c
		return c.Sink(ctx)
	}
	p, prefetch := s.parameter, s.prefetch
	parking := s.links.Parking(link.Key{Kind: Component, VHost: p.VHost, Name: p.Name},
		s.source.uris, from.URI(), s.source.queueName(), s.source.Exchange)
	parked := parking.Occupied()
	if s.complete = !parked && !s.ends.IsZero() && !time.Now().Before(s.ends); s.complete {
		return nil
	}
	if s.deleteAfter != never && !parked {
		if pump.Limit = s.deleteAfter - s.moved; s.deleteAfter == queueLength {
			pump.Limit = int64(q.MessageCount)
		}
		if s.complete = pump.Limit <= 0; s.complete {
			return nil
		}
		r.SetRemaining(uint64(pump.Limit))
		prefetch = uint16(min(int64(cmp.Or(prefetch, 1000)), pump.Limit))
		pump.Mode = min(pump.Mode, link.OnPublish) // deliveries beyond the limit must go back
	}
	goal, single := pump.Limit, s.by091 && !parked
	if single {
		s.by091, prefetch, pump.Limit, pump.Mode = false, 1, 1, min(pump.Mode, link.OnPublish)
	}
	pump.Parking = parking.For(from, pump.Mode, prefetch)
	if pump.Sink, err = to.Sink(ctx); err == nil {
		err = link.AwaitRoom(ctx, &pump, from, q.Queue, r)
	}
	if err != nil {
		return s.blame(&s.destination, err)
	}
	subscription := link.Subscription{Queue: q.Queue, Tag: s.consumerName, Prefetch: prefetch, NoAck: pump.Mode == link.NoAck, Arguments: s.consumerArguments, Wary: true}
	reader := s.links.Careful(from, s.dialOptions(&s.source), pump.Mode, r)
	if parked {
		pump.Source, err = parking.Source(ctx, from, subscription)
	} else if pump.Source, err = reader.Source(ctx, subscription); s.refusesBacklog(err) {
		return errNoBacklog
	}
	if err != nil {
		return s.blame(&s.source, err)
	}
	if s.exclusive && !parked && s.links.Broker.Adopted(upgrade.ShovelBacklog) {
		s.unbindBacklog(ctx, from)
	}
	if s.source.Address == "" {
		r.SetBacklog(int64(q.MessageCount))
	}
	r.Running(from.URI(), to.URI())
	stopCounting := s.count(ctx, r)
	if s.lifetime > 0 && !parked {
		s.ends = cmp.Or(s.ends, time.Now().Add(s.lifetime))
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, s.ends, errOutlived)
		defer cancel()
	}
	err = pump.Run(ctx)
	moved := stopCounting()
	s.moved += moved
	outlived := context.Cause(ctx) == errOutlived
	if outlived && parking.Occupied() {
		return link.ErrAgain // no other link would forward those messages
	}
	if s.complete = goal > 0 && moved == goal || outlived; single && err == nil {
		return link.ErrAgain
	}
	return err
}
