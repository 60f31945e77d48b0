package simulation

import (
	"errors"
	"fmt"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// contendedQueue has two clients use an exclusive or auto-delete queue of one name, while a third
// looks whether it exists.
func (w *world) contendedQueue(p part) workload {
	t := &contract.Temporary{Name: mainQueue, Lifetime: contract.Exclusive}
	if p == autoDeleteQueues {
		t.Lifetime = contract.AutoDelete
	}
	durable := w.random(p, "durable").IntN(2) == 0
	return workload{
		start: func() {
			for i := range 2 {
				v := w.newVisitor(p, "user", i)
				w.senders.Go(func() {
					v.roam(w.publishing, func(n *testcluster.Node) error {
						defer pause(w.publishing, v.idleTime())
						return v.use(n, t, durable)
					})
				})
			}
			w.newVisitor(p, "onlooker").watch(t, (*visitor).declarePassively)
		},
		finish: func() {
			v := w.newVisitor(p, "last") // a queue that has never had a consumer stays
			w.await(string(t.Lifetime), func() error { return v.use(pick(v.rng, w.members()...), t, durable) })
			v.awaitGone(t)
		},
		check: func() { w.CheckTemporary(t) },
	}
}

// use declares and consumes t for a while. Then it closes its channel or cuts the connection.
func (v *visitor) use(n *testcluster.Node, t *contract.Temporary, durable bool) error {
	return v.connect(n, func(c visit) error {
		u, exclusive := &contract.Use{Node: n.Name, Begin: v.Begin()}, t.Lifetime == contract.Exclusive
		if _, u.Err = c.QueueDeclare(t.Name, durable, !exclusive, exclusive, false, nil); u.Err == nil {
			_, u.Err = c.Consume(t.Name, "", true, false, false, false, nil)
		}
		if u.Begin.To = v.Now(); u.Err == nil {
			time.Sleep(upTo(v.rng, 2*time.Second))
		}
		if u.End = v.Begin(); !exclusive && v.rng.IntN(2) == 0 {
			_ = c.Close() // the connection ends next
		}
		u.End.To = v.Now()
		v.Locked(func() { t.Uses = append(t.Uses, u) })
		return u.Err
	})
}

// watch starts to look at t through random nodes. look returns "" if it has got no answer.
func (v *visitor) watch(t *contract.Temporary, look func(*visitor, *testcluster.Node, string) contract.Presence) {
	v.senders.Go(func() {
		for pause(v.publishing, upTo(v.rng, 800*time.Millisecond)) {
			n := pick(v.rng, v.members()...)
			s := &contract.Sighting{Span: v.Begin(), Node: n.Name}
			if s.Found = look(v, n, t.Name); s.Found != "" {
				s.To = v.Now()
				v.Locked(func() { t.Sightings = append(t.Sightings, s) })
			}
		}
	})
}

func (v *visitor) declarePassively(n *testcluster.Node, queue string) contract.Presence {
	err := v.connect(n, func(c visit) error { return failure(c.QueueDeclarePassive(queue, false, false, false, false, nil)) })
	if refusal, ok := errors.AsType[*amqp.Error](err); ok {
		return map[int]contract.Presence{amqp.NotFound: contract.Missing, amqp.ResourceLocked: contract.Locked}[refusal.Code]
	} else if err != nil {
		return ""
	}
	return contract.Present
}

// inspect looks as an operator does, which is no use of the queue.
func (v *visitor) inspect(n *testcluster.Node, queue string) contract.Presence {
	_, err := n.Admin().GetQueue(v.call(), &adminv1.GetQueueRequest{Vhost: v.vhost, Name: queue})
	return map[codes.Code]contract.Presence{codes.OK: contract.Present, codes.NotFound: contract.Missing}[status.Code(err)]
}

func (v *visitor) awaitGone(t *contract.Temporary) {
	v.await(string(t.Lifetime)+" ends", func() error {
		return unless(v.inspect(v.members()[0], t.Name) == contract.Missing, "%s stays without a use", t.Name)
	})
}

const (
	jobDelay    = 500 * time.Millisecond
	queueExpiry = 2 * time.Second
	jobSenders  = 4
)

// delayedJobs delays jobs as Laravel and Symfony do: it declares a queue with a TTL and an expiry
// before each one. Most jobs come just as their queue is due to expire.
func (w *world) delayedJobs(p part) workload {
	var all []*contract.Temporary
	var jobs []*contract.Publish
	var arrivals []*contract.Delivery
	return workload{
		define: func(d definitions) {
			d.queue(string(p), mainQueue, topicExchange, object{"x-queue-type": pick(w.random(p, "type"), queues...)})
		},
		start: func() {
			w.newVisitor(p, "worker").collect(mainQueue, &arrivals, nil)
			for i := range jobSenders {
				t, v := &contract.Temporary{Name: fmt.Sprint("delay.", i), Lifetime: contract.Expiring}, w.newVisitor(p, "sender", i)
				all = append(all, t)
				w.senders.Go(func() {
					v.roam(w.publishing, func(n *testcluster.Node) error {
						return v.connect(n, func(c visit) error { return v.delayJobs(c, t, queues[i%len(queues)], &jobs) })
					})
				})
			}
			w.newVisitor(p, "onlooker").watch(pick(w.random(p, "watched"), all...), (*visitor).inspect)
		},
		finish: func() {
			for _, t := range all {
				w.newVisitor(p, "last").awaitGone(t)
			}
			w.awaitUnless(func() bool {
				got := contract.ByID(arrivals)
				return slices.ContainsFunc(jobs, func(p *contract.Publish) bool { return got[p.ID] == nil })
			})
		},
		check: func() {
			w.CheckDelayedJobs(jobs, arrivals)
			for _, t := range all {
				w.CheckTemporary(t)
			}
		},
	}
}

func (v *visitor) delayJobs(c visit, t *contract.Temporary, queueType part, jobs *[]*contract.Publish) error {
	arguments := amqp.Table{"x-queue-type": string(queueType), "x-message-ttl": jobDelay.Milliseconds(), "x-expires": queueExpiry.Milliseconds(),
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": mainQueue}
	err := c.Confirm(false)
	for err == nil && v.publishing.Err() == nil && v.rng.IntN(6) > 0 {
		u := &contract.Use{Node: c.by.Node, Begin: v.Begin()}
		_, u.Err = c.QueueDeclare(t.Name, true, false, false, false, arguments)
		u.Begin.To = v.Now()
		u.End = contract.Span{From: u.Begin.From + queueExpiry, To: u.Begin.To + queueExpiry}
		if v.Locked(func() { t.Uses = append(t.Uses, u) }); u.Err != nil {
			return u.Err
		}
		var job *contract.Publish
		// A slower client may rightly lose its job.
		if job, err = v.send(c, "", t.Name); job.To+2*jobDelay < u.End.From {
			job.TTL = jobDelay
			v.Locked(func() { *jobs = append(*jobs, job) })
		}
		// The deletion takes some round trips and writes.
		next := u.End.To + time.Duration(v.rng.IntN(9)-3)*max(v.Latency, 100*time.Microsecond)
		if v.rng.IntN(8) == 0 {
			next += 3 * time.Second
		}
		pause(v.publishing, next-v.Now())
	}
	return err
}
