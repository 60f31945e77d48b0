package doctor

import (
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/changes"
	"github.com/brokerd/brokerd/cluster/records/losses"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// causeFinder finds the recent changes that may explain a diagnosis. It names only those that bear on
// the object and on its kind of trouble. It caches what it compiles, so it serves one request.
type causeFinder struct {
	broker   *cluster.Broker
	policies map[string]*policyPast // by vhost
	matchers map[string]func(string) bool
}

func newCauseFinder(b *cluster.Broker) *causeFinder {
	return &causeFinder{b, map[string]*policyPast{}, map[string]func(string) bool{}}
}

func (f *causeFinder) recent(vhost string, kind changes.Kind) []changes.Change {
	return f.broker.Records().Changes().Recent(vhost, kind)
}

// cause is a change in words.
type cause struct {
	at   time.Time
	text string
}

type causeList []cause

// namedCauses bounds the changes of one finding.
const namedCauses = 3

// texts returns the value of Finding.Changes.
func (list causeList) texts() (out []string) {
	slices.SortStableFunc(list, func(a, b cause) int { return b.at.Compare(a.at) })
	for _, c := range list {
		text := c.at.UTC().Format(time.RFC3339) + ": " + strings.ToValidUTF8(c.text, "\uFFFD")
		if len(out) < namedCauses && !slices.Contains(out, text) {
			out = append(out, text)
		}
	}
	return out
}

// verbOf says what has happened to the entity of c.
func verbOf(c changes.Change) string {
	switch {
	case c.Created():
		return "created"
	case c.Deleted():
		return "deleted"
	}
	return "changed"
}

// The policy keys that bear on a kind of trouble.
var (
	lengthKeys  = []string{"max-length", "max-length-bytes", "overflow"}
	ttlKeys     = []string{"message-ttl"}
	expiryKeys  = []string{"expires"}
	letterKeys  = []string{"dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy"}
	requeueKeys = []string{"delivery-limit"}
	leaseKeys   = []string{"ack-lease", "consumer-timeout"}
	boundKeys   = slices.Concat(lengthKeys, ttlKeys, expiryKeys)

	keysOfWhy = map[string][]string{
		whyFull:        slices.Concat(lengthKeys, ttlKeys),
		whyBlocking:    lengthKeys,
		whyRefusing:    lengthKeys,
		whyRate:        {"max-delivery-rate"},
		whyRequeued:    requeueKeys,
		whyLeases:      leaseKeys,
		whyRetryLoop:   letterKeys,
		whyDeadLetters: letterKeys,
	}
	keysOfLoss = map[string][]string{
		queue.ExitRejected.String():      letterKeys,
		queue.ExitExpired.String():       slices.Concat(ttlKeys, letterKeys),
		queue.ExitOverflow.String():      slices.Concat(lengthKeys, letterKeys),
		queue.ExitDeliveryLimit.String(): slices.Concat(requeueKeys, letterKeys),
		queue.ExitNoTarget.String():      letterKeys,
		queue.ExitLetterRefused.String(): lengthKeys,
		queue.ExitQueueExpired.String():  expiryKeys,
	}
)

// Changes returns the recent changes that may explain why, the diagnosis of q. All are from its
// vhost. Those of users' permissions are left out unless rights is set.
func Changes(b *cluster.Broker, q *adminv1.Queue, why string, rights bool) []string {
	return newCauseFinder(b).ofQueue(q, why, rights).texts()
}

func (f *causeFinder) ofQueue(q *adminv1.Queue, why string, rights bool) causeList {
	vhost, name := q.GetVhost(), q.GetName()
	list := f.ofSettings(vhost, name, keysOfWhy[why])
	if why == whyDeadLetters {
		list = append(list, f.ofLetters(vhost, name, nil)...)
	}
	if why == whyUnused && rights {
		list = append(list, f.ofReaders(vhost, name)...)
	}
	if (why == "" || why == whyUnused) && TrendOf(q).GetIncoming() == 0 && q.GetMessagesReady() == 0 {
		list = append(list, f.ofInflow(vhost, meta.ToQueue, name)...)
	}
	return list
}

func (f *causeFinder) ofLoss(l *adminv1.LostMessages) causeList {
	list := f.ofSettings(l.GetVhost(), l.GetName(), keysOfLoss[l.GetReason()])
	switch l.GetReason() {
	case losses.Unroutable, losses.Returned:
		list = f.ofRoute(l.GetVhost(), l.GetName(), l.GetRoutingKeys())
	case losses.PublishFailed:
		if strings.HasPrefix(l.GetCause(), losses.NoExchange) {
			list = f.ofMissing(l.GetVhost(), cluster.Missing{Name: l.GetName(), Exchange: true})
		}
	case queue.ExitNoTarget.String():
		list = append(list, f.ofLetters(l.GetVhost(), l.GetName(), l.GetRoutingKeys())...)
	}
	// This node may have applied the cause a moment after the one that has lost the messages.
	return list.until(l.GetLast().AsTime().Add(skewLimit))
}

// until drops the changes after the last sign of a trouble, such as its repair.
func (list causeList) until(last time.Time) causeList {
	return slices.DeleteFunc(list, func(c cause) bool { return c.at.After(last) })
}
