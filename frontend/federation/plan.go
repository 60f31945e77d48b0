package federation

import (
	"encoding/json"
	"fmt"
	"iter"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/pcre"
)

// Kind is the link.Key.Kind of federation links.
const Kind = "federation"

// Register makes jobs run federation links, and makes its broker validate their parameters.
func Register(jobs *link.Supervisor) {
	jobs.Broker.Authors().CheckParameters(upstreamKey, func(p *meta.Parameter, _ cluster.Topology) error {
		u := readUpstream(p)
		if u.err != nil {
			return u.err
		}
		if err := jobs.Check(u.uris, link.DialOptions{Author: p.Author, VHost: p.VHost}); err != nil {
			return &cluster.ArgumentError{Entity: upstreamKey, Field: "uri", Want: "a URI that its author may use, but " + err.Error()}
		}
		jobs.WarnOfUnknown(p)
		return nil
	})
	jobs.Broker.Authors().CheckParameters(setKey, func(p *meta.Parameter, _ cluster.Topology) error {
		_, err := readSet(p)
		return err
	})
	jobs.Register(link.Kind{Name: Kind, Affected: affected, Plan: func(s *meta.State) (list []link.Job) {
		for v := range s.VHosts() {
			if hasUpstreams(s, v.Name) {
				list = append(list, newPlanner(jobs, s, v.Name).plan()...)
			}
		}
		return list
	}})
}

func affected(s *meta.State, c meta.Change) bool {
	switch e := c.Entity().(type) {
	case *meta.Parameter:
		return e.Component == upstreamKey || e.Component == setKey || e.VHost == "" && e.Name == "cluster_name"
	case *meta.VHost:
		return c.Deleted() || hasUpstreams(s, e.Name)
	case *meta.Policy:
		return hasUpstreams(s, e.VHost)
	case *meta.Exchange:
		return hasUpstreams(s, e.VHost)
	case *meta.Queue:
		return hasUpstreams(s, e.VHost)
	}
	return false
}

func upstreamsIn(s *meta.State, vhost string) iter.Seq[*meta.Parameter] {
	return func(yield func(*meta.Parameter) bool) {
		for p := range s.ParametersIn(vhost) { // sorted by component
			if p.Component > upstreamKey || p.Component == upstreamKey && !yield(p) {
				return
			}
		}
	}
}

func hasUpstreams(s *meta.State, vhost string) bool {
	for range upstreamsIn(s, vhost) {
		return true
	}
	return false
}

// selector is a federation key of a policy with its value.
type selector struct{ key, value string }

var selectorKeys = []string{upstreamKey, setKey, patternKey}

// members returns the upstreams that the selector names, whether or not they exist.
func (sel selector) members(s *meta.State, vhost string) (list []member, _ error) {
	pattern := sel.value
	switch {
	case sel.key == upstreamKey:
		return []member{{upstream: sel.value}}, nil
	case sel == selector{setKey, "all"}:
		pattern = ""
	case sel.key == setKey:
		if p := s.Parameter(vhost, setKey, sel.value); p != nil {
			return readSet(p)
		}
		return nil, fmt.Errorf("there is no upstream set '%s'", sel.value)
	}
	re, err := pcre.Compile(pattern)
	if err != nil {
		return nil, err
	}
	for p := range upstreamsIn(s, vhost) {
		if re.MatchString(p.Name) {
			list = append(list, member{upstream: p.Name})
		}
	}
	return list, nil
}

// upstreams returns the selected upstreams that exist, and an error if any is missing.
func (sel selector) upstreams(s *meta.State, vhost string) (list []*upstream, _ error) {
	members, err := sel.members(s, vhost)
	for _, m := range members {
		if p := s.Parameter(vhost, upstreamKey, m.upstream); p != nil {
			list = append(list, m.apply(p))
		} else {
			err = fmt.Errorf("there is no upstream '%s'", m.upstream)
		}
	}
	if err == nil && len(list) == 0 {
		err = fmt.Errorf("%s '%s' selects no upstream", sel.key, sel.value)
	}
	return list, err
}

// CheckPolicy returns an error if p asks for upstreams that do not exist.
func CheckPolicy(s *meta.State, p *meta.Policy) error {
	var definition map[string]any
	_ = json.Unmarshal(p.Definition, &definition) // it was validated when it was set
	for _, key := range selectorKeys {
		if value, ok := definition[key].(string); ok {
			_, err := selector{key, value}.upstreams(s, p.VHost)
			return err
		}
	}
	return nil
}

// WhyDisabled says why p is an upstream whose links do not run. It returns "" for other parameters.
func WhyDisabled(clusterID string, p *meta.Parameter) string {
	if p.Component != upstreamKey {
		return ""
	}
	return readUpstream(p).whyDisabled(clusterID)
}

// planner derives the links of one vhost from one state.
type planner struct {
	jobs     *link.Supervisor
	state    *meta.State
	vhost    string
	policies *policy.Set
	selected map[selector][]*upstream // cache
}

func newPlanner(jobs *link.Supervisor, s *meta.State, vhost string) *planner {
	return &planner{jobs, s, vhost, policy.Of(s, vhost), make(map[selector][]*upstream)}
}

func (p *planner) plan() (list []link.Job) {
	for x := range p.state.ExchangesIn(p.vhost) {
		for _, l := range p.exchangeLinks(x) {
			list = append(list, l.job(l.cluster, l.run))
		}
	}
	for q := range p.state.QueuesIn(p.vhost) {
		effective := p.policies.ForQueue(q.Name, q.Type)
		for _, base := range p.links("queue", q.Name, effective) {
			if _, internal := table(q.Arguments).Get(purpose.Name); !internal {
				_, byArgument := table(q.Arguments).Get("x-expires")
				_, byPolicy := effective.Get("expires")
				l := queueLink{base, q, byArgument || byPolicy}
				job := l.job([]any{q.ID, l.expires}, l.run)
				job.Pinned = l.leader
				list = append(list, job)
			}
		}
	}
	return list
}

func (p *planner) exchangeLinks(x *meta.Exchange) (list []exchangeLink) {
	for _, base := range p.linksOf(x) {
		list = append(list, exchangeLink{base, x, p.jobs.Broker.LastingName()})
	}
	return list
}

// linksOf returns the links of an exchange, which may be nil.
func (p *planner) linksOf(x *meta.Exchange) []*baseLink {
	if x == nil || x.Internal {
		return nil
	}
	return p.links("exchange", x.Name, p.policies.ForExchange(x.Name, x.Type))
}

// links returns the links of one exchange or queue.
func (p *planner) links(kind, name string, effective policy.Effective) (list []*baseLink) {
	for _, key := range selectorKeys { // merged policies may have set several
		v, ok := effective.Get(key)
		if !ok {
			continue
		}
		sel := selector{key, v.Text}
		if _, known := p.selected[sel]; !known {
			p.selected[sel], _ = sel.upstreams(p.state, p.vhost) // CheckPolicy reports the error
		}
		for _, u := range p.selected[sel] {
			l := newLink(p.jobs, u, kind, name, v.Origin.Policy)
			if !slices.ContainsFunc(list, func(other *baseLink) bool { return other.key == l.key }) {
				list = append(list, l)
			}
		}
	}
	return list
}

// table decodes the arguments of an entity, which were validated when it was declared.
func table(arguments []byte) wire.Table {
	t, _ := wire.ParseTable(arguments)
	return t
}
