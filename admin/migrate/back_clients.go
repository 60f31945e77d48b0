package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// consumerUsage lists the features that the connected consumers use, which no definition shows.
type consumerUsage struct {
	consumers []*adminv1.Consumer
	// globalPrefetch holds the queues with a consumer whose channel has a global prefetch, and its user.
	globalPrefetch map[name]string
}

// observe reads the usage. A global prefetch that an earlier plan on this node has seen still
// counts, because workers are often stopped between a dry run and the real one.
func (s *Service) observe(ctx context.Context, state *meta.State) (consumerUsage, error) {
	consumers, channels, err := s.host.Consumers(ctx)
	type channel struct {
		connection string
		number     uint32
	}
	global := make(map[channel]bool)
	for _, ch := range channels {
		global[channel{ch.GetConnection(), ch.GetNumber()}] = ch.GetGlobalPrefetch() > 0
	}
	consumers = slices.DeleteFunc(consumers, func(c *adminv1.Consumer) bool { return isOwn(c.GetTag()) })
	for _, c := range consumers { // the present ones replace those of earlier plans
		s.globalPrefetch.Delete(name{c.GetVhost(), c.GetQueue()})
	}
	for _, c := range consumers {
		if global[channel{c.GetConnection(), c.GetChannel()}] {
			s.globalPrefetch.Store(name{c.GetVhost(), c.GetQueue()}, c.GetUser())
		}
	}
	h := consumerUsage{consumers: consumers, globalPrefetch: make(map[name]string)}
	for key, user := range s.globalPrefetch.Range {
		if n := key.(name); state.Queue(n.VHost, n.Name) != nil {
			h.globalPrefetch[n] = user.(string)
		} else {
			s.globalPrefetch.Delete(n)
		}
	}
	return h, err
}

// typeThere returns the type that a queue of this cluster will have at RabbitMQ.
func (p *backPlan) typeThere(q *meta.Queue) string {
	if has := p.there.queues[name{q.VHost, q.Name}]; has != nil {
		return has.kind
	}
	want, _ := p.target.Queue(*q)
	return want.Type
}

// chooseDefaultTypes decides the default queue type of each vhost at RabbitMQ. The applications of its
// existing queues rely on the present one, and its quorum queues refuse a global prefetch.
func (p *backPlan) chooseDefaultTypes() {
	types := make(map[string]string)
	p.target.TypesThere = types
	for n := range p.there.queues {
		types[n.VHost] = p.there.defaultTypes[n.VHost]
	}
	if p.target.Denies(policy.GlobalPrefetch) { // it takes one for the prefetch of each consumer
		return
	}
	for n := range p.globalPrefetch {
		q := p.state.Queue(n.VHost, n.Name)
		if _, decided := types[n.VHost]; decided || !p.spec.chosen(n.VHost) || p.typeThere(q) != meta.TypeQuorum {
			continue
		}
		types[n.VHost] = meta.TypeClassic
		if p.typeThere(q) == meta.TypeQuorum { // the default makes no difference
			delete(types, n.VHost)
			continue
		}
		p.note("vhost '%s' gets the default type classic, because it has consumers with a global prefetch, which RabbitMQ's quorum queues refuse", n.VHost)
	}
	for _, vhost := range p.spec.VHosts {
		if _, decided := types[vhost]; !decided && p.target.TypeHere(vhost) == meta.TypeQuorum && !p.target.Before(3, 11) {
			p.note("vhost '%s' gets the default type quorum, which refuses a global prefetch there: "+
				"the plan sees only connected consumers, so make it while all workers run", vhost)
		}
	}
}

// reviewClients names the clients that RabbitMQ will refuse or treat differently.
func (p *backPlan) reviewClients() {
	denied, outcome := p.target.Denies(policy.GlobalPrefetch), "is refused there, so give these consumers a prefetch of their own"
	if denied {
		outcome = "applies to each consumer there, not to its channel"
	}
	var affected []string
	for n, user := range p.globalPrefetch {
		if p.spec.chosen(n.VHost) && (denied || p.typeThere(p.state.Queue(n.VHost, n.Name)) != meta.TypeClassic) {
			affected = append(affected, fmt.Sprintf("user '%s' at queue %s", user, n))
		}
	}
	for _, who := range slices.Sorted(slices.Values(affected)) {
		p.lack(who, "a global prefetch", outcome)
	}
	var external []string
	for _, c := range p.consumers {
		q := p.state.Queue(c.GetVhost(), c.GetQueue())
		if q == nil || !p.spec.chosen(q.VHost) {
			continue
		}
		if c.GetExclusive() && p.typeThere(q) == meta.TypeQuorum {
			p.lack("queue "+name{q.VHost, q.Name}.String(), "an exclusive consumer of a quorum queue", "is not exclusive there")
		}
		if user := "'" + c.GetUser() + "'"; c.GetUser() != "" && p.state.User(c.GetUser()) == nil && !slices.Contains(external, user) {
			external = append(external, user)
		}
	}
	if len(external) > 0 {
		p.note("consumers who are not in the definitions need a backend at RabbitMQ, and the right to write to %s* if they publish returned messages again: %s",
			ownPrefix, strings.Join(shorten(external, maxSentences), ", "))
	}
	for _, vhost := range p.spec.VHosts {
		all := &rights{slices.Collect(p.state.PermissionsIn(vhost)), slices.Collect(p.state.TopicPermissionsIn(vhost)), namesIn(p.here.queues, vhost)}
		p.reviewRights(vhost, all, namesIn(p.here.exchanges, vhost))
	}
}
