package simulation

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/backup"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

func (w *world) healthy() error { return w.healthOf(w.members()) }

func (w *world) healthOf(nodes []*testcluster.Node) error {
	for _, n := range nodes {
		r, err := n.Admin().CheckHealth(w.call(), &adminv1.CheckHealthRequest{})
		if !r.GetOk() {
			return fmt.Errorf("%s: %v, unreachable %v: %v", n.Name, slices.DeleteFunc(r.GetChecks(), (*adminv1.HealthCheck).GetOk), r.GetUnreachableNodes(), err)
		}
	}
	return nil
}

// linkedDirectly fails while a node uses a relay. The return from it fails the requests in flight,
// see contract.Incident.Felt.
func (w *world) linkedDirectly() error {
	for _, n := range w.members() {
		if relays := n.Node().Broker().Cluster().Network().Relays(); len(relays) > 0 {
			return fmt.Errorf("%s still uses the relays %v", n.Name, relays)
		}
	}
	return w.healthy()
}

// awaitProgress waits until a new message of each publisher is confirmed and delivered.
func (w *world) awaitProgress(since time.Duration) {
	for _, l := range w.lanes {
		err := w.whileDelivering(&l.Queue, func() error {
			w.Lock()
			defer w.Unlock()
			waiting, arrived := l.clients(publishers), contract.ByID(l.Deliveries)
			for _, p := range l.Publishes {
				if p.From > since && p.Outcome == contract.Confirmed && arrived[p.ID] != nil {
					waiting = without(waiting, part(p.By.Client))
				}
			}
			return unless(len(waiting) == 0, "lane %s carries no message of %v", l.vhost, waiting)
		})
		if err != nil {
			w.require("stuck", fmt.Errorf("%w; %v; %v", err, w.backlog(), w.linksRun()))
		}
	}
}

func (w *world) awaitAnswers() {
	done := make(chan struct{})
	go func() { w.senders.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(patience):
		w.require("stuck", fmt.Errorf("a request has no answer; %v", w.backlog()))
	}
}

// backlog returns an error that names the queues that may hold messages, or nil if there are none.
func (w *world) backlog() error {
	r, err := w.admin().ListQueues(w.call(), &adminv1.ListQueuesRequest{})
	var list []string
	for _, q := range r.GetQueues() {
		counts := [...]uint64{q.GetMessagesReady(), q.GetMessagesUnacknowledged(), q.GetMessagesDelayed(), q.GetMessagesDlx()}
		down := q.GetState() == adminv1.QueueState_QUEUE_STATE_DOWN // as during a handover; its counts are then unknown
		if (down || slices.Max(counts[:]) > 0) && part(q.GetType()) != stream && q.GetVhost() != binderVHost && q.GetName() != vaultQueue &&
			!strings.HasPrefix(q.GetVhost(), formerTenants) {
			list = append(list, fmt.Sprintf("%s/%s (%s on %s, %v, %d consumers) has %v", q.GetVhost(), q.GetName(), q.GetType(), q.GetLeader(), q.GetState(),
				q.GetConsumers(), counts))
		}
	}
	return cmp.Or(err, unless(len(list) == 0, "ready, unacknowledged, delayed and dead: %s", strings.Join(list, "; ")))
}

// delayed returns an error that names a lane's exchange that still delays messages, or nil if there is none.
func (w *world) delayed() error {
	for _, l := range w.lanes {
		if !l.told.has(delays) {
			continue
		}
		r, err := w.admin().GetExchange(w.call(), &adminv1.GetExchangeRequest{Vhost: l.source(), Name: entryExchange})
		if held := r.GetExchange().GetMessagesDelayed(); err != nil || held > 0 {
			return cmp.Or(err, fmt.Errorf("the exchange of lane %s delays %d messages", l.vhost, held))
		}
	}
	return nil
}

// awaitEmpty waits until the consumers have emptied all queues.
func (w *world) awaitEmpty() {
	w.awaitArrival(w.Missing)
	w.await("stuck", w.delayed) // a message that has an excuse is not missing, but may still come
	w.await("stuck", w.backlog)
}

// awaitArrival waits while messages are missing. The final check reports those that never come.
func (w *world) awaitArrival(missing func(*contract.Queue) bool) {
	for _, q := range w.Queues {
		_ = w.whileDelivering(q, func() error {
			w.noteWitnessed()
			w.Lock()
			defer w.Unlock()
			return unless(!missing(q), "messages are missing")
		})
	}
}

// whileDelivering is eventually, with up to three times the patience while a consumer of q is busy. One
// that commits each message, or gets it with QoS 2, needs round trips for it.
func (w *world) whileDelivering(q *contract.Queue, condition func() error) (err error) {
	for range 3 {
		if err = eventually(condition); err == nil || !w.delivers(q) {
			break
		}
	}
	return err
}

// delivers reports whether a consumer of q has got a message within the last second.
func (w *world) delivers(q *contract.Queue) bool {
	w.Lock()
	defer w.Unlock()
	return len(q.Deliveries) > 0 && w.Now()-q.Deliveries[len(q.Deliveries)-1].From < time.Second
}

// restoredSuffix ends the name of a virtual host that is restored from a backup.
const restoredSuffix = "-restored"

// readBack reads each stream once more, and each queue of the last backup.
func (w *world) readBack() {
	if w.Promotion != nil { // the readers have begun anew
		return
	}
	for _, l := range w.lanes {
		if l.has(stream) {
			w.consume(l, consumeStream, "last-reader", l.vhost, mainQueue, &l.Reread)
			time.Sleep(time.Second) // with retention, no message is sure to come
		}
		if w.backup == nil {
			continue
		}
		name := l.vhost + restoredSuffix
		w.require("backup", failure(w.backup.Restore(w.call(), w.admin(), backup.RestoreOptions{VHost: l.vhost, As: name})))
		access := definitions{}
		access.vhost(name)
		w.load(access)
		if !l.has(mqttClean) {
			w.resumeRestored(l, name)
			w.consume(l, consume091, "restored", name, l.queue(), &l.Restored)
		}
		if l.has(deadLetters) {
			w.consume(l, consume091, "restored-letters", name, letterQueue, &l.Restored)
		}
	}
	w.awaitArrival(w.Unread)
}

func (w *world) equalMetadata() error { return w.equalDefinitions(w.members()) }

func (w *world) equalDefinitions(nodes []*testcluster.Node) error {
	var first []byte
	for i, n := range nodes {
		r, err := n.Admin().ExportDefinitions(w.call(), &adminv1.ExportDefinitionsRequest{})
		if i == 0 {
			first = r.GetDefinitions()
		}
		if err != nil || !bytes.Equal(first, r.GetDefinitions()) {
			return fmt.Errorf("%s exports other definitions: %v\n%s\n%s", n.Name, err, first, r.GetDefinitions())
		}
	}
	return nil
}
