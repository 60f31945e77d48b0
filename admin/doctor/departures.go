package doctor

import (
	"fmt"
	"slices"
	"time"

	"github.com/brokerd/brokerd/frontend"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	// timeoutsShown is how long doctor reports a consumer timeout after the next would have been due.
	timeoutsShown = 10 * time.Minute
	// dropShown is the least time for which a dropped consumer is reported. With the usual heartbeats,
	// the next worker that blocks on the same job is dropped within it.
	dropShown = 4 * time.Minute
	// manyDrops is the number from which consumers are reported that held no messages.
	manyDrops = 3
)

const heartbeatRemedy = "let the client do long work outside the thread of its connection, or give it a longer heartbeat; " +
	"if it was idle, check the firewalls and proxies on its way (docs/runbook.md#a-client-misses-heartbeats)"

const readingRemedy = "let the client read from its connection while it works, or lower its prefetch"

// drops are the reasons for which the broker drops a consumer that may be at work. The queue's
// leader sees only that messages come back.
var drops = map[frontend.DepartureReason]struct{ finding, remedy string }{
	frontend.LeftSilent:     {"consumers of queue '%s' miss their heartbeats, and lose their connections", heartbeatRemedy},
	frontend.LeftNotReading: {"consumers of queue '%s' stop reading, and lose their connections", readingRemedy},
}

func reasonOf(left *adminv1.ConsumerDeparture) frontend.DepartureReason {
	return frontend.DepartureReason(left.GetReason())
}

// MergeDepartures returns one series for each queue and reason, latest first. It changes the given ones.
func MergeDepartures(list []*adminv1.ConsumerDeparture) []*adminv1.ConsumerDeparture {
	return merge(list, frontend.DepartureGap,
		func(d *adminv1.ConsumerDeparture) [3]string { return [3]string{d.Vhost, d.Queue, d.Reason} },
		func(sum, earlier *adminv1.ConsumerDeparture) {
			sum.MessagesUnacknowledged += earlier.MessagesUnacknowledged
		})
}

// repeatsWork reports whether dropped consumers explain the redeliveries of their queue.
func repeatsWork(left *adminv1.ConsumerDeparture) bool {
	_, dropped := drops[reasonOf(left)]
	return dropped && left.MessagesUnacknowledged > 0 && continues(left, dropShown)
}

func (d *diagnosis) lostConsumers() {
	for _, left := range d.Signs().GetDepartures() {
		drop, dropped := drops[reasonOf(left)]
		repeated := dropped && left.Series.GetCount() >= manyDrops && continues(left, time.Minute)
		if !repeated && !repeatsWork(left) {
			continue
		}
		d.foundBy(left, warning, &adminv1.Finding{Vhost: left.Vhost, Object: left.Queue,
			Finding: fmt.Sprintf(drop.finding, left.Queue), Remedy: drop.remedy,
			Evidence: fmt.Sprintf("%s: %s; unacknowledged messages that went back: %d",
				howOften(left, "consumers"), client(left.ClientName, left.User, left.Host), left.MessagesUnacknowledged)})
	}
	if len(d.list) == 0 {
		d.logged() // it also knows of clients without consumers
	}
}

// consumerTimeouts finds the queues whose consumers have lost their channels.
func (d *diagnosis) consumerTimeouts() {
	for _, left := range d.Signs().GetDepartures() {
		q, timeout, last := d.Broker.State().Queue(left.Vhost, left.Queue), millis(left.TimeoutMs), lastOf(left)
		if timeout == 0 || q == nil || ago(last) > timeout+timeoutsShown || settingsOf(d.Broker, q).AckLease > 0 {
			continue
		}
		d.foundBy(left, warning, &adminv1.Finding{Vhost: q.VHost, Object: q.Name,
			Finding:  fmt.Sprintf("the consumer timeout has closed channels that held messages of queue '%s'", q.Name),
			Evidence: fmt.Sprintf("channels closed: %d, the last %v ago; the timeout was %v", left.Series.GetCount(), ago(last), timeout),
			Changes:  d.causes.ofSettings(q.VHost, q.Name, leaseKeys).until(last).texts(),
			Remedy:   "with the policy key ack-lease only the slow message goes back, and workers can ask for more time (docs/leases.md)"})
	}
}

// addDepartures says in the findings about a queue why its last consumers have left.
func addDepartures(list []*adminv1.Finding, departures []*adminv1.ConsumerDeparture) {
	byQueue := make(map[[2]string][]*adminv1.ConsumerDeparture)
	for _, left := range departures {
		key := [2]string{left.Vhost, left.Queue}
		byQueue[key] = append(byQueue[key], left)
	}
	for _, f := range list {
		ofQueue := byQueue[[2]string{f.Vhost, f.Object}]
		requeues := f.Check == "failing_consumers" || f.Check == "looping_messages"
		if i := slices.IndexFunc(ofQueue, repeatsWork); requeues && i >= 0 {
			ofQueue = ofQueue[i:]
			f.Remedy = drops[reasonOf(ofQueue[0])].remedy // a delivery limit would drop good jobs
		}
		for _, left := range ofQueue {
			returned := left.MessagesUnacknowledged > 0 && continues(left, dropShown)
			if f.Check == "queues_without_consumers" || (requeues && returned) {
				f.Evidence += fmt.Sprintf("; %s left (%s) because %s",
					client(left.ClientName, left.User, left.Host), howOften(left, "times"), left.Detail)
				break
			}
		}
	}
}
