package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testcluster"
)

// tenants lets a virtual host to one tenant after the other, and deletes it in between. Each declares a
// queue of the same name, and may erase and declare it again. Neither site may take one for another.
const tenants part = "tenants"

// formerTenants begins the names of the virtual hosts in which a rescue leaves their messages.
const formerTenants = string(tenants) + ".rescued-"

type landlord struct {
	*visitor
	leases int
	// These are of the last tenant, and nil unless all its requests have succeeded.
	owed, erased []*contract.Publish
	doubt        time.Duration // until then a deletion that has failed may take effect
}

func (w *world) changingTenants(p part) workload {
	l, done := &landlord{visitor: w.newVisitor(p, "landlord")}, make(chan struct{})
	return workload{
		start: func() {
			w.senders.Go(func() {
				defer close(done)
				l.roam(w.faulty, func(n *testcluster.Node) error {
					err := l.let(n)
					if err == nil && pause(w.faulty, upTo(l.rng, 12*time.Second)) {
						_, err = l.inspect(pick(l.rng, w.members()...))
					}
					return err
				})
			})
		},
		promoted: func() { // the former primary has an earlier tenant
			<-done
			w.await("tenant", func() error { return l.let(w.members()[0]) })
		},
		finish: l.finish,
		check:  func() {},
	}
}

// let does all through one node, and so on one site.
func (l *landlord) let(n *testcluster.Node) error {
	l.leases++
	l.owed, l.erased = nil, nil
	tenant, admin := l.newVisitor(tenants, l.leases), n.Admin()
	// The deletion then has to succeed, which rules out the answer of a node that is behind.
	if _, err := admin.PutVHost(l.call(), &adminv1.PutVHostRequest{Vhost: &adminv1.VHost{Name: l.vhost}}); err != nil {
		return err
	}
	if _, err := admin.DeleteVHost(l.call(), &adminv1.DeleteVHostRequest{Name: l.vhost}); err != nil {
		l.doubt = l.Now() + restTime
		return err
	}
	sure := l.Now() > l.doubt
	owed, err := l.furnish(tenant, n)
	if err != nil {
		return err
	}
	var erased []*contract.Publish
	if l.rng.IntN(2) == 0 {
		time.Sleep(upTo(l.rng, 2*time.Second))
		if _, err := admin.DeleteQueue(l.call(), &adminv1.DeleteQueueRequest{Vhost: l.vhost, Name: mainQueue, Forever: true}); err != nil {
			return err
		}
		erased = owed
		if owed, err = l.furnish(tenant, n); err != nil {
			return err
		}
	}
	l.owed, l.erased = given(sure, owed), erased
	return nil
}

// furnish declares what is missing, and fills the queue.
func (l *landlord) furnish(tenant *visitor, n *testcluster.Node) ([]*contract.Publish, error) {
	d := definitions{}
	d.vhost(l.vhost)
	d.add("policies", l.vhost, "undo", object{"pattern": "", "apply-to": "queues", "definition": object{"undo": "1D"}})
	d.queue(l.vhost, mainQueue, topicExchange, object{"x-queue-type": pick(l.rng, queues...)})
	if _, err := n.Admin().ImportDefinitions(l.call(), &adminv1.ImportDefinitionsRequest{Definitions: toJSON(d)}); err != nil {
		return nil, err
	}
	return tenant.deposit(n, "", mainQueue, 3)
}

// inspect returns all that the present tenant can get at, and requires that it is of one tenant.
func (l *landlord) inspect(n *testcluster.Node) ([]string, error) {
	steps, err := n.Admin().RestoreKept(l.call(), &adminv1.RestoreKeptRequest{Vhost: l.vhost, Name: mainQueue})
	if err == nil {
		err = paging.Each(steps.Recv, func(*adminv1.RestoreKeptResponse) error { return nil })
	}
	if err != nil {
		return nil, fmt.Errorf("undo restore: %w", err)
	}
	ids, err := l.fetch(n, mainQueue, adminv1.AckMode_ACK_MODE_REQUEUE)
	if len(ids) > 0 {
		owner, _, _ := strings.Cut(ids[0], "#")
		mixed := slices.ContainsFunc(ids, func(id string) bool { return !strings.HasPrefix(id, owner+"#") })
		l.Judge("tenant", !mixed, false, "at %v the queue on %s has %v", l.Now(), n.Name, ids)
	}
	return ids, err
}

func (l *landlord) finish() {
	var ids []string
	l.await("tenant", func() (err error) {
		if l.owed == nil {
			if err := l.let(l.members()[0]); err != nil {
				return err
			}
		}
		ids, err = l.inspect(l.members()[0])
		return err
	})
	for _, p := range l.owed {
		l.Judge("tenant", slices.Contains(ids, p.ID), false, "the last tenant has lost %v", p)
	}
	for _, p := range l.erased {
		l.Judge("erased", !slices.Contains(ids, p.ID), false, "it was deleted for ever, and is back: %v", p)
	}
	l.await("tenant", func() error { return failure(l.fetch(l.members()[0], mainQueue, adminv1.AckMode_ACK_MODE_ACKNOWLEDGE)) })
}
