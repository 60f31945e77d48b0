package definitions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	exchanges "github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	clusterpolicy "github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/frontend/federation"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
)

// CheckOptions configure CheckFiles.
type CheckOptions struct {
	// VHost is where the definitions of one vhost go. It may be empty, since few checks depend on it.
	VHost string
	// External names the exchanges, queues, vhosts and users that are defined outside the files.
	External []string
}

// Checked is the result of CheckFiles.
type Checked struct {
	Objects int
	// Routes counts the expected routes that hold, and Unverified those that depend on External.
	Routes, Unverified int
	Warnings           []*Problem
}

// CheckFiles makes the checks of [ParseFiles], [Diff] and [Definitions.CheckRoutes] for a new cluster
// that has nothing but the files. It is stricter in one way: an unknown field is a mistake. The error
// is an [Errors], or that of ctx.
func CheckFiles(ctx context.Context, files []File, o CheckOptions) (*Checked, error) {
	empty := meta.NewDraft(nil).State()
	ctx = context.WithValue(ctx, targetKey{}, target{state: empty})
	d, err := reading{skip: true, strict: true, isYAML: File.IsYAML}.parse(ctx, files)
	if err != nil {
		return nil, err
	}
	if d.detached || o.VHost != "" {
		moved, err := d.In(cmp.Or(o.VHost, "/"))
		switch {
		case err == nil:
			d = moved
		case len(d.Skipped) == 0: // otherwise the mistakes may be all that hides the format
			return nil, Errors{{Text: err.Error()}}
		}
	}
	c := &offlineCheck{d: d, defined: index(d), external: o.External}
	for _, k := range kinds {
		c.result.Objects += len(d.items[k])
	}
	c.wrong.add(d.Skipped...)
	c.warnings.add(d.Warnings...)
	c.references()
	c.wrong.add(check(empty, d, false).wrong.all()...)
	if len(c.wrong.list) == 0 { // otherwise parts of the topology are missing
		c.routes()
	}
	if err := c.wrong.err(); err != nil {
		return nil, err
	}
	c.result.Warnings = c.warnings.all()
	return &c.result, nil
}

// offlineCheck is one run of CheckFiles.
type offlineCheck struct {
	d        *Definitions // gets a stand-in for each object that the files use and do not define
	defined  map[Kind]map[string]item
	external []string

	result          Checked
	wrong, warnings problems
}

// references reports what the files use and do not define, unless that is to be expected.
func (c *offlineCheck) references() {
	for _, r := range c.d.refused { // their mistakes are reported already
		c.standIn(r.kind, r.vhost, r.name)
	}
	for _, k := range kinds {
		for _, i := range c.d.items[k] {
			if i.where().src == nil {
				continue
			}
			if i.in() != "" {
				c.refer(i, "vhost", VHosts, i.in())
			}
			switch i := i.(type) {
			case *permission:
				c.refer(i, "user", Users, i.User)
			case *topicPermission:
				c.refer(i, "user", Users, i.User)
			case *binding:
				c.refer(i, "source", Exchanges, i.Source)
				if i.DestinationKind == meta.ToExchange {
					c.refer(i, "destination", Exchanges, i.Destination)
				} else {
					c.refer(i, "destination", Queues, i.Destination)
				}
			}
		}
	}
}

// refer checks a field of i that names an object of the kind k.
func (c *offlineCheck) refer(i item, field string, k Kind, name string) {
	if !c.standIn(k, i.in(), name) || c.madeElsewhere(k, name) {
		return
	}
	if c.wrong.full() {
		c.wrong.more++
		return
	}
	var known []string
	for _, other := range c.d.items[k] {
		if other.where().src != nil && (other.in() == "" || other.in() == i.in()) {
			known = append(known, other.label())
		}
	}
	text := fmt.Sprintf("the files define no such %s; add it to %s, or name it with --external if somebody else defines it", nouns[k], k)
	if meant := nearest(name, known); meant != "" {
		text = fmt.Sprintf("the files define no such %s, did you mean %s? If somebody else defines it, name it with --external", nouns[k], quote(meant))
	}
	c.wrong.add(&Problem{Position: i.where().position(), Field: i.path() + "." + field, Value: quote(name), Text: text})
}

// madeElsewhere reports whether an object can be expected to exist without the files.
func (c *offlineCheck) madeElsewhere(k Kind, name string) bool {
	switch {
	case slices.Contains(c.external, name):
		return true
	case k == VHosts:
		return name == "/" || name == c.d.VHost || !c.d.sections[k]
	case k == Users:
		return !c.d.sections[k]
	}
	return k == Exchanges && ofBroker(name)
}

// ofBroker reports whether the broker declares an exchange, always or by a setting.
func ofBroker(name string) bool {
	return predeclared[name] != "" || strings.HasPrefix(name, "amq.rabbitmq.")
}

// standIn adds an object that has no place in a file, and reports whether it was missing. It is of a
// type that allows every binding.
func (c *offlineCheck) standIn(k Kind, in, name string) (missing bool) {
	var i item
	switch k {
	case VHosts:
		i = &vhost{VHost: meta.VHost{Name: name}}
	case Users:
		i = &user{User: meta.User{Name: name}}
	case Queues:
		i = &queue{Queue: meta.Queue{VHost: in, Name: name, Type: classic}}
	case Exchanges:
		typ := exchanges.Fanout
		if ofBroker(name) {
			typ = cmp.Or(predeclared[name], exchanges.Topic)
		}
		i = &exchange{Exchange: meta.Exchange{VHost: in, Name: name, Type: typ}}
	default:
		return false
	}
	if c.defined[k][i.id()] != nil {
		return false
	}
	if i.in() != "" {
		c.standIn(VHosts, "", i.in())
	}
	c.defined[k][i.id()] = i
	c.d.add(i)
	return true
}

// routes verifies the expected routes as far as the files decide them.
func (c *offlineCheck) routes() {
	for name, routes := range c.d.routesByVHost {
		for _, x := range slices.Concat(c.external, slices.Collect(maps.Keys(predeclared))) {
			c.standIn(Exchanges, name, x)
		}
		isExternal := func(k Kind) func(string) bool {
			return func(object string) bool {
				i := c.defined[k][join(name, object)]
				return slices.Contains(c.external, object) && (i == nil || i.where().src == nil)
			}
		}
		v := c.topology(name).compile(name)
		for _, r := range routes {
			if v.Exchange(r.exchange) == nil {
				c.wrong.add(r.verify(v))
				continue
			}
			way := r.way(v)
			if n := slices.IndexFunc(way, isExternal(Exchanges)); n >= 0 {
				c.unverified(r, "it passes the external exchange "+quote(way[n]))
				continue
			}
			// Others may bind their queues to any exchange.
			unknown := slices.DeleteFunc(without(r.queues, r.reached(v)), func(q string) bool { return !isExternal(Queues)(q) })
			own := *r
			own.queues = without(r.queues, unknown)
			switch problem := own.verify(v); {
			case problem != nil:
				c.wrong.add(problem)
			case len(unknown) > 0:
				c.unverified(r, "the files do not show the way to "+listed(unknown))
			default:
				c.result.Routes++
			}
		}
	}
}

func (c *offlineCheck) unverified(r *route, why string) {
	c.result.Unverified++
	c.warnings.add(r.problem("", "", "only a cluster can verify this route: "+why))
}

// topology returns what the files and the stand-ins have in a vhost.
func (c *offlineCheck) topology(name string) *topology {
	t := new(topology)
	var policies []*meta.Policy
	for _, k := range []Kind{Policies, Exchanges, Queues, Bindings} {
		for _, i := range c.d.items[k] {
			if i.in() != name {
				continue
			}
			switch i := i.(type) {
			case *policy:
				policies = append(policies, &i.Policy)
			case *exchange:
				t.exchanges = append(t.exchanges, &i.Exchange)
			case *queue:
				t.queues = append(t.queues, &i.Queue)
			case *binding:
				t.bindings = append(t.bindings, &i.Binding)
			}
		}
	}
	v, ok := c.defined[VHosts][name].(*vhost)
	t.policies = clusterpolicy.Compile(slices.Values(policies), ok && v.Policies == meta.PoliciesMerged)
	return t
}

// checkLink validates a shovel or an upstream in a check; an import leaves that to the broker. Like
// an import, it only warns of one that may be stored disabled.
func (f *fields) checkLink(p *meta.Parameter, r restriction) {
	if !f.p.strict {
		return
	}
	err := cmp.Or(shovel.CheckAlone(p), federation.CheckAlone(p))
	if err == nil {
		return
	}
	problem := refusal(place{f.p.src, culprit(f.v.get("value"), err).at}, f.path()+".value", err)
	if wrong, ok := errors.AsType[*cluster.ArgumentError](err); ok && wrong.Value == link.UnknownKey {
		if meant := nearest(wrong.Field, strings.Split(strings.TrimPrefix(wrong.Want, "one of "), ", ")); meant != "" {
			problem.Value, problem.Text = "", "no key of "+p.Component+", did you mean "+meant+"?"
		}
	}
	if r == (restriction{}) {
		f.p.wrong.add(problem)
	} else {
		f.p.warnings.add(problem)
	}
}

// misspeltKeys gives each unknown key of a policy its own line and the nearest name, in a check.
func (f *fields) misspeltKeys(definition *value) {
	if !f.p.strict || definition == nil {
		return
	}
	known := clusterpolicy.Keys()
	for i := range definition.members {
		if m := &definition.members[i]; !slices.Contains(known, m.name) {
			f.bad = true
			f.p.unknownField(m, f.path()+".definition.", "no key of policies", known)
		}
	}
}

// misspeltArguments warns of arguments that are nearly those of the broker. They are no mistake: a
// queue or an exchange may have any argument, and one that has it stays in every export.
func (f *fields) misspeltArguments(known *shape) {
	v := f.v.get("arguments")
	if v == nil {
		return
	}
	for _, m := range v.members {
		if meant := known.meant(m.name); meant != "" {
			f.p.warn(m.at, f.path()+".arguments."+m.name, "has no effect, did you mean "+meant+"?")
		}
	}
}
