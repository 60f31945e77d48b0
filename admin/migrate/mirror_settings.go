package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster/meta"
)

// nativeID is in seen for a queue that was first declared here, and then copied to RabbitMQ.
func nativeID(n name) objectID { return idOf("native", n.VHost, n.Name) }

// settingsID is in runner.failures for a vhost whose overrides were refused.
func settingsID(vhost string) objectID { return idOf("settings", vhost) }

// fromRabbit reports whether RabbitMQ's settings are those that o should have.
func (s seen) fromRabbit(o object) bool {
	_, native := s[nativeID(o.name)]
	return o.exchange || !native
}

// copySettings gives overrides to RabbitMQ's new queues and exchanges. It leaves the others alone,
// because the operator may have changed their policies on purpose.
func (m *mirroring) copySettings(ctx context.Context) {
	for _, vhost := range m.spec.VHosts {
		fresh := make(map[object]bool)
		for o := range m.surveys[there].originals[vhost] {
			id := o.id()
			_, old := m.seen[id]
			if m.created[id] || (!old && m.has(here, id)) {
				fresh[o] = true
			}
		}
		if len(fresh) == 0 {
			continue
		}
		if err := m.override(ctx, vhost, fresh); err != nil {
			m.failures[settingsID(vhost)] = failure{fmt.Sprintf("RabbitMQ's settings cannot be kept in vhost '%s': %v", vhost, err), time.Now()}
			for o := range fresh {
				delete(m.next, o.id()) // it is new in the next pass too
			}
		}
	}
}

// override adds the overrides for some objects. It then deletes those whose objects are all gone, so
// that short-lived queues do not pile them up.
func (r *runner) override(ctx context.Context, vhost string, objects map[object]bool) error {
	local, remote := r.outlook(), r.surveys[there]
	c := compareVHost(local, &preview.Change{VHost: vhost}, remote, func(o object) bool { return objects[o] })
	added := c.overrides().policies(vhost)
	if len(added) == 0 {
		return nil
	}
	if err := r.putPolicies(ctx, added); err != nil {
		return err
	}
	existing := slices.AppendSeq(objectsIn(local.state, vhost), maps.Keys(remote.originals[vhost]))
	return r.deletePolicies(ctx, slices.DeleteFunc(storedOverrides(local.state, vhost), func(p *meta.Policy) bool {
		return len(matching(p, existing)) > 0
	}))
}

func (s *Service) putPolicies(ctx context.Context, list []*meta.Policy) error {
	for _, p := range list {
		if _, err := s.broker.Admin().PutPolicy(ctx, *p); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) deletePolicies(ctx context.Context, list []*meta.Policy) error {
	for _, p := range list {
		if err := s.broker.Admin().DeletePolicy(ctx, p.VHost, p.Name, p.Operator); err != nil && !errors.Is(err, meta.ErrNoPolicy) {
			return err
		}
	}
	return nil
}
