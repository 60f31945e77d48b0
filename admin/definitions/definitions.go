package definitions

import (
	"fmt"
	"maps"
	"slices"
)

// Definitions are the objects of a file or a state. They are immutable.
type Definitions struct {
	// VHost is the vhost that all of them are in, empty for those of a whole cluster.
	VHost string
	// Warnings say what is left out or has no effect.
	Warnings []*Problem
	// Skipped says what [ParseValid] and [Fit] have left out, and why.
	Skipped []*Problem

	items  map[Kind][]item
	routes []route // see CheckRoutes
	// stray are the unknown fields at the top. Each may be a misspelt section.
	stray []*Problem
	// refused lists the invalid items that were left out.
	refused []refused
	// sections are the kinds present in the file, even if empty. Only these are pruned.
	sections  map[Kind]bool
	detached  bool
	restores  bool   // see cluster.Restore
	cluster   string // original name
	allFields bool   // see WriteAllFields
	terms     Terms  // see Under

	defaultVHost string // see cluster.Broker.DefaultVHost
}

func newDefinitions() *Definitions {
	return &Definitions{items: make(map[Kind][]item), sections: make(map[Kind]bool)}
}

func (d *Definitions) add(i item) { d.items[i.kind()] = append(d.items[i.kind()], i) }

// Detached reports whether d belongs to one vhost that In must name before Diff or Apply.
func (d *Definitions) Detached() bool { return d.detached }

// kinds lists all kinds in dependency order.
var kinds = []Kind{VHosts, Users, Permissions, TopicPermissions, Parameters, GlobalParameters, Policies, Exchanges, Queues, Bindings}

// In moves the definitions of one vhost to another. It fails for those of a whole cluster.
func (d *Definitions) In(vhost string) (*Definitions, error) {
	if !d.detached && d.VHost == "" && !d.listsNothing() {
		return nil, fmt.Errorf("these are definitions of a whole cluster; they cannot go into the vhost %s alone: import them without a vhost, "+
			"or export that vhost by itself", quote(vhost))
	}
	next := d.moved(vhost)
	next.VHost, next.detached = vhost, false
	return next, nil
}

// listsNothing reports whether d has sections of a vhost, and all are empty. That is what remains of
// a file from which the last object was removed.
func (d *Definitions) listsNothing() bool {
	return len(d.sections) > 0 && len(d.routes) == 0 && len(d.refused) == 0 && !slices.ContainsFunc(kinds, func(k Kind) bool {
		return len(d.items[k]) > 0 || (d.sections[k] && slices.Contains(ofCluster, k))
	})
}

// moved returns a copy of d in which everything names another vhost.
func (d *Definitions) moved(vhost string) *Definitions {
	next := *d
	next.items = make(map[Kind][]item, len(d.items))
	for k, items := range d.items {
		moved := make([]item, len(items))
		for i, it := range items {
			moved[i] = inVHost(it, vhost)
		}
		next.items[k] = moved
	}
	next.refused = slices.Clone(d.refused)
	for i := range next.refused {
		next.refused[i].vhost = vhost
	}
	next.routes = slices.Clone(d.routes)
	for i := range next.routes {
		next.routes[i].vhost = vhost
	}
	return &next
}

// inVHost returns a copy of an item in another vhost.
func inVHost(it item, name string) item {
	switch v := it.(type) {
	case *vhost:
		c := *v
		c.Name = name
		return &c
	case *parameter:
		c := *v
		c.VHost = name
		return &c
	case *policy:
		c := *v
		c.VHost = name
		return &c
	case *exchange:
		c := *v
		c.VHost = name
		return &c
	case *queue:
		c := *v
		c.VHost = name
		return &c
	case *binding:
		c := *v
		c.VHost = name
		return &c
	}
	return it
}

// Versions that an export names. Tools switch features by them.
const (
	rabbitVersion = "4.2.0"
	product       = "RabbitMQ"
)

// AppendJSON appends d in RabbitMQ's format and section order, one definition on each line.
func (d *Definitions) AppendJSON(b []byte) []byte {
	w := startObject(b)
	line := func(name string) {
		if w.comma {
			w.b = append(w.b, ',')
			w.comma = false
		}
		w.b = append(w.b, '\n')
		w.name(name)
	}
	header := func(name, value string) {
		line(name)
		w.b = appendString(w.b, value)
	}
	header("rabbit_version", rabbitVersion)
	header("rabbitmq_version", rabbitVersion)
	header("product_name", product)
	header("product_version", rabbitVersion)
	order := []Kind{Users, VHosts, Permissions, TopicPermissions, Parameters, GlobalParameters, Policies, Queues, Exchanges, Bindings}
	if single := d.detached || d.VHost != ""; single {
		header("rabbitmq_definition_format", formatVHost)
		if d.VHost != "" {
			header("original_vhost_name", d.VHost)
		}
		d.eachOwn(func(name string, value []byte) {
			line(name)
			w.b = append(w.b, value...)
		})
		order = []Kind{Parameters, Policies, Queues, Exchanges, Bindings}
	} else {
		header("rabbitmq_definition_format", formatCluster)
		if d.cluster != "" {
			header("original_cluster_name", d.cluster)
		}
	}
	if d.allFields {
		header("explanation", d.explanation())
	}
	for _, k := range order {
		line(string(k))
		w.b = d.appendSection(w.b, k)
	}
	return append(w.end(), '\n')
}

// Values of rabbitmq_definition_format.
const (
	formatCluster = "cluster"
	formatVHost   = "single_virtual_host"
)

// appendSection writes operator policies among the parameters.
func (d *Definitions) appendSection(b []byte, k Kind) []byte {
	isOperator := func(i item) bool { p, ok := i.(*policy); return ok && p.Operator }
	items := slices.DeleteFunc(slices.Clone(d.items[k]), isOperator)
	for _, i := range d.items[Policies] {
		if k == Parameters && isOperator(i) {
			items = append(items, i)
		}
	}
	b = appendArray(b, items, func(b []byte, i item) []byte {
		return appendOwned(append(b, '\n'), i, d.VHost == "" && !d.detached)
	})
	if len(items) > 0 {
		b = slices.Insert(b, len(b)-1, '\n') // the closing bracket gets its own line
	}
	return b
}

// merge adds the definitions of another file. What both define must be the same.
func (d *Definitions) merge(other *Definitions) {
	d.routes = append(d.routes, other.routes...)
	d.stray = append(d.stray, other.stray...)
	for k, items := range other.items {
		d.items[k] = append(d.items[k], items...)
	}
	maps.Copy(d.sections, other.sections)
	d.refused = append(d.refused, other.refused...)
}

// unique removes duplicates, and reports those that conflict.
func (d *Definitions) unique(wrong *problems) {
	for _, k := range kinds {
		first := make(map[string]item, len(d.items[k]))
		d.items[k] = slices.DeleteFunc(d.items[k], func(i item) bool {
			id := i.id()
			earlier, twice := first[id]
			if !twice {
				first[id] = i
				return false
			}
			if !same(earlier, i) {
				wrong.add(&Problem{Position: i.where().position(), Field: i.path(), Value: quote(i.label()),
					Text: fmt.Sprintf("is defined in another way at %s; remove one of them", earlier.where().position())})
			}
			return true
		})
	}
}
