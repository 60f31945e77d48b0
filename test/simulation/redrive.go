package simulation

import (
	"errors"
	"io"
	"time"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

const (
	copyQueue = "copies"
	// jobBacklog keeps the worker rejecting while an alarm blocks the publisher.
	jobBacklog = 60
)

// redrivenJobs has a worker reject jobs, and an operator send the dead letters back again and again.
func (w *world) redrivenJobs(p part) workload {
	r, operator := new(contract.Redriven), w.newVisitor(p, "operator")
	return workload{
		define: func(d definitions) {
			rng := w.random(p, "types")
			d.queue(string(p), mainQueue, topicExchange, object{"x-queue-type": pick(rng, queues...), "x-dead-letter-exchange": "amq.fanout"})
			d.queue(string(p), letterQueue, "amq.fanout", object{"x-queue-type": pick(rng, queues...)})
			d.queue(string(p), copyQueue, topicExchange, object{"x-queue-type": classic})
		},
		start: func() {
			worker, sender := w.newVisitor(p, "worker"), w.newVisitor(p, "sender")
			worker.collect(mainQueue, &r.Deliveries, func(string) contract.Outcome {
				if !pause(w.faulty, upTo(worker.rng, 300*time.Millisecond)) {
					return contract.Acked
				}
				return pick(worker.rng, contract.Acked, contract.Rejected)
			})
			w.newVisitor(p, "bystander").collect(copyQueue, &r.Copies, nil)
			w.senders.Go(func() {
				sender.roam(w.publishing, func(n *testcluster.Node) error {
					return sender.connect(n, func(c visit) error { return sender.sendJobs(c, r) })
				})
			})
			w.senders.Go(func() {
				for pause(w.publishing, upTo(operator.rng, 4*time.Second)) {
					operator.redrive(pick[uint32](operator.rng, 0, 0, 10))
				}
			})
		},
		finish: func() {
			operator.retryRequests(func() { operator.redrive(0) })
			_ = eventually(func() (err error) { // the rules report what never comes
				operator.redrive(0)
				letters, _ := w.admin().GetQueue(w.call(), &adminv1.GetQueueRequest{Vhost: string(p), Name: letterQueue})
				w.Locked(func() {
					err = unless(len(r.Unfinished()) == 0 && letters.GetQueue().GetMessagesReady() == 0, "jobs are left")
				})
				return err
			})
		},
		check: func() { w.CheckRedriven(r) },
	}
}

func (v *visitor) sendJobs(c visit, r *contract.Redriven) error {
	err := c.Confirm(false)
	for err == nil && (v.count < jobBacklog || pause(v.publishing, upTo(v.rng, 600*time.Millisecond))) {
		var job *contract.Publish
		job, err = v.send(c, topicExchange, keyPrefix+"job")
		v.Locked(func() { r.Publishes = append(r.Publishes, job) })
	}
	return err
}

// redrive sends the dead letters back through a random node. Only another event may make it fail.
func (v *visitor) redrive(rate uint32) {
	n, from := pick(v.rng, v.members()...), v.Now()
	steps, err := n.Admin().RedriveMessages(v.call(), &adminv1.RedriveMessagesRequest{Vhost: v.vhost, Name: letterQueue, Rate: rate})
	for err == nil {
		_, err = steps.Recv()
	}
	v.judgeRequest("redrive", n, from, unless(errors.Is(err, io.EOF), "%w", err), false)
}
