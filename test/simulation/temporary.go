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
	t := &contract.Temporary{VHost: string(p), Name: mainQueue, Lifetime: contract.Exclusive}
	if p == autoDeleteQueues {
		t.Lifetime = contract.AutoDelete
	}
	var retried []*contract.Temporary
	durable := w.random(p, "durable").IntN(2) == 0
	return workload{
		start: func() {
			for i := range 2 {
				v := w.newVisitor(p, "user", i)
				w.senders.Go(func() {
					v.roam(w.publishing, func(n *testcluster.Node) error {
						defer pause(w.publishing, v.idleTime())
						return v.use(n, t, durable, v.dawdle)
					})
				})
			}
			w.newVisitor(p, "onlooker").watch(t)
		},
		finish: func() {
			v := w.newVisitor(p, "last") // a queue that has never had a consumer stays
			w.await(string(t.Lifetime), func() error { return v.use(pick(v.rng, w.members()...), t, durable, v.dawdle) })
			v.awaitGone(t)
			retried = w.retryTemporaries(p, t.Lifetime, func(v *visitor, n *testcluster.Node, t *contract.Temporary, variant int) error {
				return v.use(n, t, variant == 0, func() {
					v.lookEverywhere(t)
					time.Sleep(time.Millisecond) // so that the last look is within the use
				})
			})
		},
		check: func() { w.checkTemporaries(append(retried, t)) },
	}
}

func (w *world) checkTemporaries(list []*contract.Temporary) {
	for _, t := range list {
		t.Takeovers = w.takeovers(t.VHost + "/" + t.Name)
		w.CheckTemporary(t)
	}
}

func (v *visitor) dawdle() { time.Sleep(upTo(v.rng, 2*time.Second)) }

// homeOf returns the name of the node on which n believes t to live, or "".
func homeOf(n *testcluster.Node, t *contract.Temporary) string {
	if running := n.Node(); running != nil {
		state := running.Broker().State()
		if q := state.Queue(t.VHost, t.Name); q != nil && state.Node(q.Leader) != nil {
			return state.Node(q.Leader).DisplayName
		}
	}
	return ""
}

// use declares t, and consumes it while work runs. Then it closes its channel or cuts the connection.
func (v *visitor) use(n *testcluster.Node, t *contract.Temporary, durable bool, work func()) error {
	return v.connect(n, func(c visit) error {
		u, exclusive := &contract.Use{Node: n.Name, Begin: v.Begin()}, t.Lifetime == contract.Exclusive
		if _, u.Err = c.QueueDeclare(t.Name, durable, !exclusive, exclusive, false, nil); u.Err == nil {
			_, u.Err = c.Consume(t.Name, "", true, false, false, false, nil)
		}
		if u.Begin.To = v.Now(); u.Err == nil {
			u.Home = homeOf(n, t)
			work()
		}
		if u.End = v.Begin(); !exclusive && v.rng.IntN(2) == 0 {
			_ = c.Close() // the connection ends next
		}
		u.End.To = v.Now()
		v.Locked(func() { t.Uses = append(t.Uses, u) })
		return u.Err
	})
}

// watch starts to look at t through random nodes.
func (v *visitor) watch(t *contract.Temporary) {
	v.senders.Go(func() {
		for pause(v.publishing, upTo(v.rng, 800*time.Millisecond)) {
			v.look(pick(v.rng, v.members()...), t)
		}
	})
}

// look notes a sighting of t, unless n gives no answer.
func (v *visitor) look(n *testcluster.Node, t *contract.Temporary) {
	ask := v.declarePassively
	if t.Lifetime == contract.Expiring { // a declare would be a use
		ask = v.inspect
	}
	s := &contract.Sighting{Span: v.Begin(), Node: n.Name}
	s.Found = ask(n, t.Name)
	if s.Found != "" {
		s.To = v.Now()
		v.Locked(func() { t.Sightings = append(t.Sightings, s) })
	}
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
				t, v := &contract.Temporary{VHost: string(p), Name: fmt.Sprint("delay.", i), Lifetime: contract.Expiring}, w.newVisitor(p, "sender", i)
				all = append(all, t)
				w.senders.Go(func() {
					v.roam(w.publishing, func(n *testcluster.Node) error {
						return v.connect(n, func(c visit) error { return v.delayJobs(c, t, queues[i%len(queues)], &jobs) })
					})
				})
			}
			w.newVisitor(p, "onlooker").watch(pick(w.random(p, "watched"), all...))
		},
		finish: func() {
			for _, t := range all {
				w.newVisitor(p, "last").awaitGone(t)
			}
			w.awaitUnless(func() bool {
				got := contract.ByID(arrivals)
				return slices.ContainsFunc(jobs, func(p *contract.Publish) bool { return got[p.ID] == nil })
			})
			all = append(all, w.retryTemporaries(p, contract.Expiring, func(v *visitor, n *testcluster.Node, t *contract.Temporary, variant int) error {
				defer v.lookEverywhere(t)
				return v.connect(n, func(c visit) error { return v.declareExpiring(c, t, queues[variant]).Err })
			})...)
		},
		check: func() {
			w.CheckDelayedJobs(jobs, arrivals)
			w.checkTemporaries(all)
		},
	}
}

func (v *visitor) declareExpiring(c visit, t *contract.Temporary, queueType part) *contract.Use {
	arguments := amqp.Table{"x-queue-type": string(queueType), "x-message-ttl": jobDelay.Milliseconds(), "x-expires": queueExpiry.Milliseconds(),
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": mainQueue}
	u := &contract.Use{Node: c.by.Node, Begin: v.Begin()}
	_, u.Err = c.QueueDeclare(t.Name, true, false, false, false, arguments)
	u.Begin.To = v.Now()
	u.End = contract.Span{From: u.Begin.From + queueExpiry, To: u.Begin.To + queueExpiry}
	v.Locked(func() { t.Uses = append(t.Uses, u) })
	return u
}

func (v *visitor) delayJobs(c visit, t *contract.Temporary, queueType part, jobs *[]*contract.Publish) error {
	err := c.Confirm(false)
	for err == nil && v.publishing.Err() == nil && v.rng.IntN(6) > 0 {
		u := v.declareExpiring(c, t, queueType)
		if u.Err != nil {
			return u.Err
		}
		var job *contract.Publish
		// A slower client may rightly lose its job.
		if job, err = v.send(c, "", t.Name); job.To+2*jobDelay < u.End.From {
			job.TTL = jobDelay
			v.Locked(func() { *jobs = append(*jobs, job) })
		}
		// The deletion takes some round trips and writes.
		next := u.End.To + time.Duration(v.rng.IntN(9)-3)*max(v.step(), 100*time.Microsecond)
		if v.rng.IntN(8) == 0 {
			next += 3 * time.Second
		}
		pause(v.publishing, next-v.Now())
	}
	return err
}
