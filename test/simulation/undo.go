package simulation

import (
	"fmt"
	"maps"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/cluster/undo"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// bungler is an operator who destroys the messages of a queue, and brings them back.
type bungler struct {
	*visitor
	contract.Undone
	working tasks.Mutex    // held during a mistake and its restore, and while the primary changes
	absence *contract.Span // that the next restore ends, or nil
}

// undoneMistakes has a bungler work on a queue while a publisher fills it.
func (w *world) undoneMistakes(p part) workload {
	b, jobs := &bungler{visitor: w.newVisitor(p, "operator")}, new(contract.Redriven)
	return workload{
		define: func(d definitions) {
			d.queue(b.vhost, mainQueue, topicExchange, object{"x-queue-type": pick(b.rng, queues...)})
			if w.Hidden[b.vhost] != p {
				d.add("policies", b.vhost, "undo", object{"pattern": "", "apply-to": "queues", "definition": object{"undo": "30D", "replay": "30D"}})
			}
		},
		start: func() {
			sender := w.newVisitor(p, "sender")
			w.senders.Go(func() {
				sender.roam(w.publishing, func(n *testcluster.Node) error {
					return sender.connect(n, func(c visit) error { return sender.sendJobs(c, jobs) })
				})
			})
			w.senders.Go(func() {
				for pause(w.publishing, upTo(b.rng, 3*time.Second)) {
					b.work()
				}
			})
		},
		rest: b.rest,
		finish: func() {
			time.Sleep(restTime) // a mistake whose call has failed may still take effect
			b.retry(jobs)
			w.await("undo", func() error { return b.restore(nil) })
			// Each message takes a round trip to the queue's node, so one call for all could time out.
			for more := true; more; {
				r, _ := w.admin().GetMessages(w.call(), &adminv1.GetMessagesRequest{Vhost: b.vhost, Name: mainQueue, Count: 100,
					AckMode: adminv1.AckMode_ACK_MODE_ACKNOWLEDGE}) // the rules report what is missing
				for _, m := range r.GetMessages() {
					b.Undone.Deliveries = append(b.Undone.Deliveries, &contract.Delivery{ID: string(m.GetBody())})
				}
				more = len(r.GetMessages()) > 0
			}
		},
		check: func() {
			b.Undone.Publishes, b.Gaps = jobs.Publishes, strings.Contains(w.log(), "cannot be brought back")
			w.witness.about(b.vhost+"/"+mainQueue, func(t *testimony) { b.Copies = maps.Clone(t.copies) })
			w.CheckUndone(&b.Undone)
		},
	}
}

// work makes a mistake, and often mends it. It does nothing after a promotion, whose rescue it would disturb.
func (b *bungler) work() {
	b.working.Lock()
	defer b.working.Unlock()
	var forked bool
	if b.Locked(func() { forked = b.Promotion != nil }); forked {
		return
	}
	if b.bungle(); b.absence != nil || b.rng.IntN(2) == 0 {
		pause(b.publishing, upTo(b.rng, 300*time.Millisecond))
		_ = b.restore(b.filter()) // it has been judged
	}
}

// rest brings everything back, because what undo keeps stays with its cluster.
func (b *bungler) rest() (resume func()) {
	b.working.Lock()
	b.awaitUnless(func() bool { return b.Troubled(b.Begin()) }) // a mistake whose call has failed may still take effect
	err := eventually(func() error { return b.restore(nil) })
	if err == nil {
		err = b.pair.awaitCopy(b.Now())
	}
	if err != nil {
		b.Violate("undo", "before another site takes over: %v", err)
	}
	return b.working.Unlock
}

// retry repeats the work that faults have disturbed, with twice as many new messages.
func (b *bungler) retry(jobs *contract.Redriven) {
	if b.excused == 0 {
		return
	}
	share := 2*len(jobs.Publishes)/b.excused + 1
	b.retryRequests(func() {
		b.require("undo", b.connect(pick(b.rng, b.members()...), func(c visit) error {
			err := c.Confirm(false)
			for i := 0; i < share && err == nil; i++ {
				var job *contract.Publish
				job, err = b.send(c, topicExchange, keyPrefix+"job")
				jobs.Publishes = append(jobs.Publishes, job)
			}
			return err
		}))
		b.bungle()
		if b.restore(b.filter()) == nil && b.absence == nil {
			for _, a := range b.Absences { // no failed deletion is still on its way
				a.To = min(a.To, b.Now())
			}
		}
	})
}

// bungle makes one mistake. The rules hold whether or not it succeeds.
func (b *bungler) bungle() {
	admin := pick(b.rng, b.members()...).Admin()
	switch choice := b.rng.IntN(6); {
	case choice < 2:
		_, _ = admin.PurgeQueue(b.call(), &adminv1.PurgeQueueRequest{Vhost: b.vhost, Name: mainQueue})
	case choice < 5:
		_, _ = admin.GetMessages(b.call(), &adminv1.GetMessagesRequest{Vhost: b.vhost, Name: mainQueue, Count: 5,
			AckMode: pick(b.rng, adminv1.AckMode_ACK_MODE_ACKNOWLEDGE, adminv1.AckMode_ACK_MODE_REJECT)})
	case b.absence == nil:
		absence := new(b.Begin())
		b.Absences = append(b.Absences, absence)
		if _, err := admin.DeleteQueue(b.call(), &adminv1.DeleteQueueRequest{Vhost: b.vhost, Name: mainQueue, IfUnused: b.rng.IntN(2) == 0}); err == nil {
			b.absence = absence // else the queue may go at any later time
		}
		b.Deletions = append(b.Deletions, contract.Span{From: absence.From, To: b.Now()})
	}
}

// restore brings what matches back through a random node. Only another event may make it fail.
func (b *bungler) restore(filter *adminv1.MessageFilter) error {
	n, from := pick(b.rng, b.members()...), b.Now()
	var last *adminv1.RestoreKeptResponse
	steps, err := n.Admin().RestoreKept(b.call(), &adminv1.RestoreKeptRequest{Vhost: b.vhost, Name: mainQueue, Reasons: undo.Reasons, Filter: filter})
	if err == nil {
		err = paging.Each(steps.Recv, func(r *adminv1.RestoreKeptResponse) error { last = r; return nil })
		if code := status.Code(err); code != codes.OK && code != codes.Aborted { // else nothing is in doubt
			b.Failures = append(b.Failures, b.Now())
		}
	}
	if status.Code(err) == codes.NotFound && strings.Contains(err.Error(), "no queue") {
		return nil // it is gone for good, and the rules ask for its messages
	}
	if err == nil && len(last.GetWarnings()) == 0 && b.absence != nil {
		b.absence.To, b.absence = b.Now(), nil
	}
	b.judgeRequest("undo restore", n, from, err, status.Code(err) == codes.Aborted)
	return err
}

// filter returns nil, or a filter that leaves most messages for a later restore.
func (b *bungler) filter() *adminv1.MessageFilter {
	return pick(b.rng, nil, &adminv1.MessageFilter{BodyContains: fmt.Sprint(b.rng.IntN(10))})
}
