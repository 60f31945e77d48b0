package migrate

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// returnTime is how long a backlog at RabbitMQ outlives the last consumer here. That consumer may
// only have lost its node.
const returnTime = 30 * time.Second

// Keeper implements cluster.Keeper. The two queues of a pair are one queue to the applications, so
// the one here deletes itself only together with the one at RabbitMQ. It relies on the metadata and
// on RabbitMQ, but not on the job, which may be between nodes.
func (s *Service) Keeper(q *meta.Queue, expired bool) func(context.Context) cluster.Verdict {
	if !q.Lasts(meta.ThroughExport) || isOwn(q.Name) {
		return nil
	}
	if sp := specIn(s.broker.State()); !sp.active() || !sp.chosen(q.VHost) {
		return nil
	}
	d := &desertion{Service: s, name: name{q.VHost, q.Name}, since: time.Now(), usedThere: expired}
	return d.judge
}

// desertion is a queue here that nobody uses.
type desertion struct {
	*Service
	name
	since time.Time
	// usedThere means that RabbitMQ deletes its queue itself when the time has come.
	usedThere bool
}

func (d *desertion) judge(ctx context.Context) cluster.Verdict {
	sp := specIn(d.broker.State())
	if !sp.active() { // its messages may be all that RabbitMQ had
		return cluster.VerdictKeep
	}
	if decodeSeen(d.broker.State().Migration().Seen)[queueID(d.name)] { // it takes no part
		return cluster.VerdictDelete
	}
	api := sp.management()
	defer api.close()
	err := api.atAnyNode(func() error { // unlike a declare, this does not renew a lease
		return api.get(ctx, "queues/"+url.PathEscape(d.VHost)+"/"+url.PathEscape(d.Name)+"?disable_stats=true", nil)
	})
	switch {
	case refused(err, http.StatusNotFound) && sp.Phase != aborting:
		return cluster.VerdictDelete
	case err != nil, sp.Phase == aborting:
		d.usedThere = true
	case !d.usedThere && d.deleteThere(ctx, sp):
		return cluster.VerdictDelete
	}
	return cluster.VerdictWait
}

// deleteThere deletes the queue at RabbitMQ if the last consumer of the pair was here, and reports
// whether it is gone.
func (d *desertion) deleteThere(ctx context.Context, sp *spec) bool {
	conns, l := &pool{service: d.Service, spec: sp}, connKey{side: there, vhost: d.VHost}
	defer conns.close()
	now, err := conns.count(ctx, l, &queueInfo{QueueDeclare: wire.QueueDeclare{Queue: d.Name}})
	if d.usedThere = err != nil || now.consumers > 0; d.usedThere {
		return false
	}
	_, err = conns.call(ctx, l, &wire.QueueDelete{Queue: d.Name, IfUnused: true, IfEmpty: time.Since(d.since) < returnTime})
	return err == nil
}
