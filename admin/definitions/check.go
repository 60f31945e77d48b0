package definitions

import (
	"fmt"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/cluster/meta"
)

// checker checks definitions against each other and a state. The parser checks each by itself.
type checker struct {
	s    *meta.State
	d    *Definitions // the definitions that have passed
	want map[Kind]map[string]item
	// needed maps referenced objects that are only in the state to a definition that uses them.
	needed map[Kind]map[string]item
	wrong  problems
	skip   bool // the caller continues with the valid definitions
	// refused holds invalid definitions. References to them are reported only with skip.
	refused map[Kind]map[string]bool
}

// check works in dependency order, so that a reference to an invalid definition is invalid too.
func check(s *meta.State, d *Definitions, skip bool) *checker {
	fitting := *d
	fitting.items = make(map[Kind][]item, len(d.items))
	c := &checker{s: s, d: &fitting, want: index(d), needed: map[Kind]map[string]item{VHosts: {}, Users: {}, Exchanges: {}, Queues: {}}, skip: skip,
		refused: map[Kind]map[string]bool{VHosts: {}, Users: {}, Exchanges: {}, Queues: {}}}
	for _, r := range d.refused {
		c.refuse(r.kind, r.id())
	}
	if skip {
		c.wrong.most = maxSkipped
	}
	for _, k := range kinds {
		fits := make([]item, 0, len(d.items[k]))
		for _, i := range d.items[k] {
			if c.fits(i) {
				fits = append(fits, i)
			} else {
				delete(c.want[k], i.id())
				c.refuse(k, i.id())
			}
		}
		fitting.items[k] = fits
		if k == Queues {
			c.queueLimits()
		}
	}
	return c
}

func (c *checker) refuse(k Kind, id string) {
	if c.refused[k] != nil {
		c.refused[k][id] = true
	}
}

func (c *checker) fits(i item) bool {
	if v := i.in(); v != "" && !c.refer(i, VHosts, v, "vhost", c.s.VHost(v) != nil) {
		return false
	}
	switch i := i.(type) {
	case *permission:
		return c.refer(i, Users, i.User, "user", c.s.User(i.User) != nil)
	case *topicPermission:
		return c.refer(i, Users, i.User, "user", c.s.User(i.User) != nil)
	case *binding:
		return lacksLogExchange(c.s, i) || c.binding(i)
	}
	return true
}

// lacksLogExchange reports whether i is a binding from a log exchange that does not exist. Such a
// binding is skipped, so that the file can be imported whether or not logs are published.
func lacksLogExchange(s *meta.State, i item) bool {
	b, ok := i.(*binding)
	return ok && b.Source == events.LogExchange && s.Exchange(b.VHost, b.Source) == nil
}

// refer records a reference from a field of i, and reports whether its target will exist.
func (c *checker) refer(i item, k Kind, id, field string, exists bool) bool {
	if c.want[k][id] != nil {
		return true
	}
	if exists {
		if c.needed[k][id] == nil {
			c.needed[k][id] = i
		}
		return true
	}
	if !c.skip && c.refused[k][id] {
		return false
	}
	value := id
	if v := i.in(); v != "" && k != VHosts && k != Users {
		value = id[len(v)+1:]
	}
	c.wrong.add(&Problem{Position: i.where().position(), Field: i.path() + "." + field, Value: quote(value),
		Text: fmt.Sprintf("there is no such %s, neither in the file nor in the cluster; add it to %s or remove this", nouns[k], k)})
	return false
}

// binding checks that both ends exist, and that their types allow the binding.
func (c *checker) binding(b *binding) bool {
	source := c.exchange(b, b.Source, "source")
	destinationType := ""
	ok := true
	if b.DestinationKind == meta.ToExchange {
		ok = c.exchange(b, b.Destination, "destination") != nil
	} else {
		id := join(b.VHost, b.Destination)
		q := c.s.Queue(b.VHost, b.Destination)
		if ok = c.refer(b, Queues, id, "destination", q != nil); ok {
			if q == nil {
				q = &c.want[Queues][id].(*queue).Queue
			}
			destinationType = q.Type
		}
	}
	if source == nil || !ok {
		return false
	}
	err := cluster.CheckBinding(source, b.spec(), destinationType)
	if err == nil && !c.d.restores {
		err = cluster.CheckBindingCost(c.s, source, &b.Binding)
	}
	if err != nil {
		c.wrong.add(refusal(b.where(), b.path(), err))
	}
	return err == nil
}

// predeclared are the types of the exchanges that a new vhost has.
var predeclared = map[string]string{"amq.direct": "direct", "amq.fanout": "fanout", "amq.headers": "headers", "amq.match": "headers",
	"amq.rabbitmq.trace": "topic", "amq.topic": "topic"}

// exchange returns the exchange as it will be after the import, or nil. An existing one wins.
func (c *checker) exchange(b *binding, name, field string) *meta.Exchange {
	x := c.s.Exchange(b.VHost, name)
	if typ, ok := predeclared[name]; ok && x == nil {
		return &meta.Exchange{VHost: b.VHost, Name: name, Type: typ}
	}
	id := join(b.VHost, name)
	if !c.refer(b, Exchanges, id, field, x != nil) {
		return nil
	}
	if x == nil {
		x = &c.want[Exchanges][id].(*exchange).Exchange
	}
	return x
}

// queueLimits refuses new queues beyond their vhost's limit (docs/behaviour.md 19.4).
func (c *checker) queueLimits() {
	added := make(map[string][]item)
	for _, i := range c.d.items[Queues] {
		if q := i.(*queue); c.s.Queue(q.VHost, q.Name) == nil {
			added[q.VHost] = append(added[q.VHost], i)
		}
	}
	for _, v := range slices.Sorted(maps.Keys(added)) {
		queues := added[v]
		limit, limited := c.limit(v)
		if !limited {
			continue
		}
		there := 0
		for range c.s.QueuesIn(v) {
			there++
		}
		if int64(there+len(queues)) > limit {
			c.tooMany(queues[max(0, int(limit)-there):], fmt.Sprintf(
				"one queue too many: the limit %s of the vhost %s is %d, it has %d queues and the file adds %d; raise the limit or remove queues",
				cluster.MaxQueues, quote(v), limit, there, len(queues)))
		}
	}
}

// tooMany refuses all surplus queues with skip, and otherwise only the first.
func (c *checker) tooMany(queues []item, why string) {
	if !c.skip {
		queues = queues[:1]
	}
	surplus := make(map[item]bool, len(queues))
	for _, q := range queues {
		c.wrong.add(&Problem{Position: q.where().position(), Field: q.path(), Value: quote(q.label()), Text: why})
		surplus[q] = true
		delete(c.want[Queues], q.id())
		c.refuse(Queues, q.id())
	}
	c.d.items[Queues] = slices.DeleteFunc(c.d.items[Queues], func(i item) bool { return surplus[i] })
}

// limit returns a vhost's queue limit during the import. A lower limit in the file applies only
// afterwards, because the exported vhost may have had more queues when it was set.
func (c *checker) limit(v string) (n int64, limited bool) {
	n, limited = maxQueues(c.s.Parameter(v, cluster.VHostLimitsComponent, cluster.VHostLimitsName))
	if i := c.want[Parameters][join(v, cluster.VHostLimitsComponent, cluster.VHostLimitsName)]; i != nil && !lowersLimit(c.s, &i.(*parameter).Parameter) {
		return maxQueues(&i.(*parameter).Parameter)
	}
	return n, limited
}

// lowersLimit reports whether p lowers its vhost's queue limit.
func lowersLimit(s *meta.State, p *meta.Parameter) bool {
	if p.Component != cluster.VHostLimitsComponent {
		return false
	}
	wanted, limited := maxQueues(p)
	now, was := maxQueues(s.Parameter(p.VHost, p.Component, p.Name))
	return limited && (!was || wanted < now)
}

func maxQueues(p *meta.Parameter) (n int64, limited bool) {
	if p == nil {
		return 0, false
	}
	limits, err := cluster.ParseLimits(p.Value)
	if err != nil {
		return 0, false
	}
	n, limited = limits[cluster.MaxQueues]
	return n, limited && n >= 0
}
