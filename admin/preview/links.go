package preview

import (
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/federation"
	"github.com/brokerd/brokerd/frontend/shovel"
)

// maxLinkWarnings bounds the warnings of endedLinks for one vhost.
const maxLinkWarnings = 10

// endedLinks finds what the links delete that a change ends: the backlogs that are in this cluster,
// and warnings for the queues that may be in another.
func (c Cluster) endedLinks(change *Change) (backlogs []*meta.Queue, warnings []string) {
	unset := change.Unset
	if change.Removed {
		unset = slices.Collect(c.state.ParametersIn(change.VHost))
	}
	for _, p := range unset {
		name := shovel.Backlog(c.state, p)
		if name == "" {
			continue
		}
		if q := c.queueAnywhere(name); q != nil {
			backlogs = append(backlogs, q)
		} else {
			warnings = append(warnings, fmt.Sprintf("this may be final: shovel '%s' in vhost '%s' deletes its backlog at the source, "+
				"whose messages are not counted", p.Name, p.VHost))
		}
	}
	if len(unset)+len(change.Drop)+len(change.Deletes.Exchanges) > 0 {
		for _, l := range federation.Buffered(c.state, change.VHost) {
			if change.mayEnd(l) {
				warnings = append(warnings, fmt.Sprintf("this may be final: the link of exchange '%s' in vhost '%s' may end, and then "+
					"deletes its buffer at upstream '%s', whose messages are not counted", l.Name, change.VHost, l.Upstream))
			}
		}
	}
	if more := len(warnings) - maxLinkWarnings; more > 0 {
		warnings = append(warnings[:maxLinkWarnings], fmt.Sprintf("the same goes for %d more links in vhost '%s'", more, change.VHost))
	}
	return backlogs, warnings
}

// queueAnywhere returns the queue with a name that is unique in the cluster, or nil.
func (c Cluster) queueAnywhere(name string) *meta.Queue {
	for v := range c.state.VHosts() {
		if q := c.state.Queue(v.Name, name); q != nil {
			return q
		}
	}
	return nil
}

// mayEnd reports whether the change deletes the exchange, the policy or the upstream of a link.
func (c *Change) mayEnd(l federation.Details) bool {
	return c.Removed ||
		slices.ContainsFunc(c.Deletes.Exchanges, func(x *meta.Exchange) bool { return x.Name == l.Name }) ||
		slices.ContainsFunc(c.Drop, func(p *meta.Policy) bool { return p.Name == l.Policy && !p.Operator }) ||
		slices.ContainsFunc(c.Unset, l.Needs)
}
