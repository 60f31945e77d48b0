package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
)

const (
	// quorumLag is the interval at which RabbitMQ updates the listed counts of a quorum queue.
	quorumLag = 5 * time.Second
	// statisticsLag covers the default intervals of a queue, of the collector, and of the API's cache.
	statisticsLag = 3 * quorumLag
)

// protocolOfLinks marks the connections of shovels and federation links to their own cluster.
const protocolOfLinks = "Direct 0-9-1"

// obstacles says why the last survey does not allow the migration to end.
func (r *runner) obstacles() (list []string) {
	add := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	sp, at := r.spec, r.spec.leaving()
	v := r.surveys[at]
	matters := func(vhost string) bool { return !sp.OnlyChosen || sp.chosen(vhost) || vhost == "" }
	for _, node := range v.down {
		add("node %s of %s cannot be reached: start it, or remove it from its cluster", node, at)
	}
	for _, c := range v.clients {
		who := describeClient(c)
		switch {
		case !matters(c.GetVhost()):
		case at == here && c.GetProtocol() == protocolOfLinks && (c.GetRole() == rolePublisher || !sp.IgnoreIdleClients):
			add("%s in vhost '%s' still runs at %s: %s", c.GetClient(), c.GetVhost(), at, moveLink)
		case c.GetRole() == rolePublisher:
			add("%s is a publisher at %s", who, at)
		case c.GetRole() == roleUnknown:
			add("%s is connected to %s, and may be a publisher", who, at)
		case !sp.IgnoreIdleClients:
			add("%s is still connected to %s: move it, or use --ignore-idle-clients", who, at)
		}
	}
	for _, n := range v.parked {
		add("the link %s has parked messages at %s: enable it here until it has forwarded them", n, at)
	}
	for n, count := range v.delayed {
		if count > 0 && matters(n.VHost) {
			add("exchange %s holds %d delayed messages at %s until they are due", n, count, at)
		}
	}
	for n, q := range v.queues {
		if matters(n.VHost) && !r.foreign(n) {
			if why := r.remainder(n, q); why != "" {
				add("queue %s %s", n, why)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(list))) // a link has several connections
}

// foreign reports whether a queue of this cluster has nothing to do with the migration.
func (r *runner) foreign(n name) bool { return r.seen[queueID(n)] && r.surveys[there].queues[n] == nil }

// remainder says what is left in a queue of the broker that is being left, or returns "".
func (r *runner) remainder(n name, q *queueInfo) string {
	s, at := r.pairs[n].look(), r.spec.leaving()
	has := fmt.Sprintf("has %d messages at %s", q.messages, at)
	switch {
	case s.stopped:
		return "is no longer moved: " + r.problem(n, &s)
	case q.stream() && s.complete():
		if s.caughtUp[at] {
			return ""
		}
		has = "is a stream that is still being copied"
	case !q.counted:
		return fmt.Sprintf("does not report its length at %s", at)
	case q.messages == 0:
		return ""
	}
	switch problem := r.problem(n, &s); {
	case !r.spec.chosen(n.VHost):
		return has + ", but its vhost was not chosen: start again with that vhost, or use --only-chosen"
	case q.private():
		return has + ", and is exclusive or server-named: consume or delete it"
	case problem != "":
		return has + ": " + problem
	case r.expiring(&s):
		return has + " that wait to expire: wait, or use --restart-delays"
	case q.unacked > 0:
		return fmt.Sprintf("%s, %d of them unacknowledged", has, q.unacked)
	case q.messages > q.ready && !q.hearsay:
		return fmt.Sprintf("%s, %d of them waiting for a retry or for their dead-letter queue", has, q.messages-q.ready)
	case q.throttled && q.AutoDelete:
		return has + ", and " + slowRate
	}
	return has
}

// quiet reports, after a survey, whether there has been no obstacle and no message for longer than
// RabbitMQ's counts lag. That also exposes a publisher that connects for each message.
func (r *runner) quiet() bool {
	at := r.spec.leaving()
	moved := r.moved[at].Load()
	if !r.spec.ending() || r.failure != nil || len(r.obstacles()) > 0 {
		r.quietSince, r.refuted = time.Time{}, nil
		return false
	}
	if r.quietSince.IsZero() || moved != r.quietMoved {
		r.quietSince, r.quietMoved = time.Now(), moved
	}
	need := surveyPause
	if at == there {
		need += quorumLag
	}
	for n, q := range r.surveys[at].queues {
		if q.hearsay && !r.spec.chosen(n.VHost) && !r.spec.OnlyChosen { // conclude cannot ask it
			need = surveyPause + statisticsLag
		}
	}
	return r.surveyed.Sub(r.quietSince) > need
}

// conclude proves that the broker that is being left is empty, checks the other, and ends. The
// migration has no consumer now, so a queue without consumers has no unacknowledged message that
// the survey could miss: RabbitMQ counts any holder of a quorum queue's message as its consumer.
func (r *runner) conclude(ctx context.Context, api *management) error {
	if err := r.survey(ctx, api); err != nil {
		return err
	}
	if list := r.obstacles(); len(list) > 0 {
		return errors.New(list[0])
	}
	at := r.spec.leaving()
	var checks errgroup.Group
	checks.SetLimit(pairsPerConn) // that of a stream takes idlePause
	for n, q := range r.surveys[at].queues {
		if p := r.pairs[n]; r.spec.chosen(n.VHost) && !r.foreign(n) {
			checks.Go(func() error {
				if err := p.guard(at, func() error { return p.checkEmpty(ctx, at, q) }); err != nil {
					return fmt.Errorf("queue %s at %s: %w", n, at, err)
				}
				return nil
			})
		}
	}
	if err := checks.Wait(); err != nil {
		return err
	}
	if r.moved[at].Load() != r.quietMoved {
		return fmt.Errorf("messages still arrive at %s", at)
	}
	if at == there {
		for _, p := range r.pairs {
			p.checkCount()
		}
	}
	result, err := r.checkResult(ctx, api)
	if err != nil {
		return err
	}
	last, phase := *r.spec, finished
	if at == here {
		phase = aborted
	}
	last.end(phase, r.broker.State())
	update := last.update()
	update.Progress, update.Seen = withCheck(r.progress(nil), result), r.seen.encode()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace) // the commit ends the job's context
	defer cancel()
	if err := r.store(ctx, &last, update); err != nil {
		return err
	}
	r.log.Info("the migration has ended", "from", last.From, "aborted", at == here, "moved", r.moved[there].Load(), "returned", r.moved[here].Load())
	if !last.Awaited {
		r.releaseAloud(ctx, &last)
	} else if err := r.cleanUp(ctx, &last, api); err != nil {
		r.log.Debug("the migration cleans up again when it releases its login", "error", err)
	}
	return nil
}

func (p *pair) checkEmpty(ctx context.Context, at side, q *queueInfo) error {
	now, err := p.r.pool.count(ctx, p.connKey(at), q)
	switch {
	case q.AutoDelete && link.HasCode(err, wire.NotFound):
		return nil
	case err != nil:
		return err
	case q.stream():
		return p.checkCopied(ctx, at, q, max(now.ready, q.messages) > 0)
	case now.ready > 0 || now.consumers > 0 && (q.hearsay || !p.r.spec.IgnoreIdleClients):
		return fmt.Errorf("it has %d messages and %d consumers", now.ready, now.consumers)
	case at == there && q.kind == meta.TypeQuorum: // last, because a delivery would count as failed
		return p.checkLed(ctx, q)
	}
	return nil
}

// checkLed starts and cancels a consumer, which needs a majority of the queue's members. RabbitMQ
// reports a quorum queue without a leader as empty.
func (p *pair) checkLed(ctx context.Context, q *queueInfo) error {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	source, err := p.consume(ctx, p.connKey(there), q, 1, nil)
	if err != nil {
		return err
	}
	defer source.Close()
	if err := source.Cancel(ctx); err != nil {
		return err
	}
	if _, err := source.Receive(ctx); err != io.EOF {
		return cmp.Or(err, errors.New("it has messages"))
	}
	return nil
}

// cleanUp deletes the stand-ins of a migration that has ended. It can be repeated.
func (s *Service) cleanUp(ctx context.Context, sp *spec, api *management) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()
	conns := &pool{service: s, spec: sp}
	defer conns.close()
	local, errHere := s.surveyHere(ctx, sp)
	if errHere == nil {
		errHere = conns.deleteOwn(ctx, here, local)
	}
	remote, errThere := api.survey(ctx)
	if errThere == nil {
		errThere = conns.deleteOwn(ctx, there, remote)
	}
	if errThere == nil && sp.Phase == aborted && !sp.Forced { // all messages have arrived there
		errThere = conns.redirectReturns(ctx, remote)
	}
	if errThere == nil && sp.Phase == finished {
		errThere = api.removeExtensions(ctx, sp)
	}
	return errors.Join(errHere, errThere)
}

func (p *pool) deleteOwn(ctx context.Context, at side, v *survey) (err error) {
	remove := func(n name, m wire.Method) {
		if err == nil && isOwn(n.Name) && p.spec.chosen(n.VHost) {
			_, err = p.call(ctx, connKey{side: at, vhost: n.VHost}, m)
		}
	}
	for n, q := range v.queues {
		if !q.down {
			remove(name{n.VHost, q.Queue}, &wire.QueueDelete{Queue: q.Queue})
		}
	}
	for n := range v.exchanges {
		if p.spec.Phase == finished { // otherwise messages at RabbitMQ name them
			remove(n, &wire.ExchangeDelete{Exchange: n.Name})
		}
	}
	return err
}
