package definitions

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// Kind is a kind of definition, named after its section in a file.
type Kind string

// The kinds in the order in which they depend on each other.
const (
	VHosts           Kind = "vhosts"
	Users            Kind = "users"
	Permissions      Kind = "permissions"
	TopicPermissions Kind = "topic_permissions"
	Parameters       Kind = "parameters"
	GlobalParameters Kind = "global_parameters"
	Policies         Kind = "policies"
	Exchanges        Kind = "exchanges"
	Queues           Kind = "queues"
	Bindings         Kind = "bindings"
)

// item is one definition, such as a *vhost. It is immutable once its Definitions are built.
type item interface {
	kind() Kind
	where() place
	// path is the item's field in its file, such as queues[3].
	path() string
	// in returns the vhost, or "" for a global item.
	in() string
	// id identifies the item among those of its kind.
	id() string
	// label names the item to people, without the vhost.
	label() string
	// fields are what may differ between two items with the same id.
	fields() []Field
	appendJSON(b []byte, withVHost bool) []byte
}

// Field is the name of a property and its value in JSON; secrets are not shown.
type Field struct {
	Name, Value string
}

// origin is where an item comes from; the zero origin is the state.
type origin struct {
	place
	section Kind // may differ from the item's kind, as for operator policies and vhost limits
	index   int
}

func (o origin) where() place { return o.place }

func (o origin) path() string { return string(o.section) + "[" + strconv.Itoa(o.index) + "]" }

// join makes one key of several names, which may hold any character.
func join(parts ...string) string {
	for i, p := range parts {
		parts[i] = strings.ReplaceAll(p, "\x00", "\x00\xff")
	}
	return strings.Join(parts, "\x00")
}

func quoted(s string) string { return string(appendString(nil, s)) }

type vhost struct {
	origin
	meta.VHost
	// given holds the properties present in the file. The others are left unchanged.
	given     map[string]bool
	allFields bool // see Definitions.WriteAllFields
}

// mergePolicies is brokerd's own vhost property that applies all matching policies.
const mergePolicies = "merge_policies"

func (v *vhost) kind() Kind    { return VHosts }
func (v *vhost) in() string    { return "" }
func (v *vhost) id() string    { return v.Name }
func (v *vhost) label() string { return v.Name }
func (v *vhost) fields() []Field {
	return []Field{
		{"description", quoted(v.Description)},
		{"tags", string(appendArray(nil, v.Tags, appendString))},
		{"default_queue_type", quoted(v.DefaultQueueType)},
		{"tracing", strconv.FormatBool(v.Tracing)},
		{"protected_from_deletion", strconv.FormatBool(v.Protected)},
		{mergePolicies, strconv.FormatBool(v.Policies == meta.PoliciesMerged)},
	}
}

// appendJSON uses RabbitMQ 4's layout or, without properties, only the name as in 3.10.
func (v *vhost) appendJSON(b []byte, _ bool) []byte {
	w := startObject(b)
	w.text("name", v.Name)
	if m := v.metadata(); m != nil {
		v.describe(w)
		w.raw("metadata", m)
	}
	return w.end()
}

// describe writes the properties that RabbitMQ 4 has both inside and outside metadata.
func (v *vhost) describe(to *objectWriter) {
	to.text("description", v.Description)
	to.strings("tags", v.Tags)
	if v.DefaultQueueType != "" {
		to.text("default_queue_type", v.DefaultQueueType)
	}
}

// metadata returns all properties as an object, nil if the vhost has none.
func (v *vhost) metadata() []byte {
	plain := v.Description == "" && len(v.Tags) == 0 && v.DefaultQueueType == "" && !v.Tracing && !v.Protected && v.Policies != meta.PoliciesMerged
	if plain && !v.allFields {
		return nil
	}
	m := startObject(nil)
	v.describe(m)
	if v.Tracing {
		m.flag("tracing", true)
	}
	if v.Protected {
		m.flag("protected_from_deletion", true)
	}
	if v.Policies == meta.PoliciesMerged {
		m.flag(mergePolicies, true)
	}
	return m.end()
}

type user struct {
	origin
	meta.User
	password       string         // plain text from a hand-written file, or empty
	limits         cluster.Limits // nil if the file omits them
	negativeLimits bool           // see comparedLimits
	withheld       bool           // a translation has removed the password
}

func (u *user) kind() Kind    { return Users }
func (u *user) in() string    { return "" }
func (u *user) id() string    { return u.Name }
func (u *user) label() string { return u.Name }

// fields includes the hash for comparison; Diff hides it.
func (u *user) fields() []Field {
	tags := slices.Sorted(slices.Values(u.Tags))
	return []Field{
		{secretField, u.HashAlgorithm + " " + base64.StdEncoding.EncodeToString(u.PasswordHash)},
		{"tags", string(appendArray(nil, tags, appendString))},
		{limitsField, comparedLimits(u.limits, u.negativeLimits)},
	}
}

// Fields that Diff treats in its own way.
const (
	secretField = "password_hash"
	limitsField = "limits"
)

func (u *user) appendJSON(b []byte, _ bool) []byte {
	w := startObject(b)
	w.text("name", u.Name)
	w.text("password_hash", base64.StdEncoding.EncodeToString(u.PasswordHash))
	w.text("hashing_algorithm", cmp.Or(u.HashAlgorithm, meta.HashSHA256))
	w.strings("tags", u.Tags)
	w.raw("limits", appendLimits(nil, u.limits))
	return w.end()
}

func (u *user) secret() cluster.Secret {
	return cluster.Secret{Password: u.password, Hash: u.PasswordHash, Algorithm: u.HashAlgorithm, Imported: true}
}

// comparedLimits returns limits as Diff compares them. A negative one is the same as none, unless it
// has to read back.
func comparedLimits(l cluster.Limits, negative bool) string {
	if !negative {
		l = l.Binding()
	}
	return string(appendLimits(nil, l))
}

// appendLimits appends limits as a JSON object, sorted by name.
func appendLimits(b []byte, l cluster.Limits) []byte {
	if l == nil {
		l = cluster.Limits{}
	}
	raw, err := json.Marshal(l)
	if err != nil {
		panic(err) // a map of strings to integers always has a JSON form
	}
	return append(b, raw...)
}

type permission struct {
	origin
	meta.Permission
}

func (p *permission) kind() Kind    { return Permissions }
func (p *permission) in() string    { return p.VHost }
func (p *permission) id() string    { return join(p.VHost, p.User) }
func (p *permission) label() string { return p.User }
func (p *permission) fields() []Field {
	return []Field{{"configure", quoted(p.Configure)}, {"write", quoted(p.Write)}, {"read", quoted(p.Read)}}
}

func (p *permission) appendJSON(b []byte, _ bool) []byte {
	w := startObject(b)
	w.text("user", p.User)
	w.text("vhost", p.VHost)
	w.text("configure", p.Configure)
	w.text("write", p.Write)
	w.text("read", p.Read)
	return w.end()
}

// defaultExchange is the name in stored permissions. Files use the empty name.
const defaultExchange = "amq.default"

type topicPermission struct {
	origin
	meta.TopicPermission
}

func (p *topicPermission) kind() Kind    { return TopicPermissions }
func (p *topicPermission) in() string    { return p.VHost }
func (p *topicPermission) id() string    { return join(p.VHost, p.User, p.Exchange) }
func (p *topicPermission) label() string { return p.User + " on " + p.Exchange }
func (p *topicPermission) fields() []Field {
	return []Field{{"write", quoted(p.Write)}, {"read", quoted(p.Read)}}
}

func (p *topicPermission) appendJSON(b []byte, _ bool) []byte {
	w := startObject(b)
	w.text("user", p.User)
	w.text("vhost", p.VHost)
	exchange := p.Exchange
	if exchange == defaultExchange {
		exchange = ""
	}
	w.text("exchange", exchange)
	w.text("write", p.Write)
	w.text("read", p.Read)
	return w.end()
}

// parameter is a vhost or global parameter. Operator policies have the type policy instead.
type parameter struct {
	origin
	meta.Parameter
	restriction
	negativeLimits bool // see comparedLimits
}

func (p *parameter) kind() Kind {
	if p.global() {
		return GlobalParameters
	}
	return Parameters
}

// global is false for a parameter of detached definitions, although it has no vhost yet.
func (p *parameter) global() bool { return p.VHost == "" && p.section != Parameters }

func (p *parameter) path() string {
	if p.section == VHosts {
		return p.origin.path() + ".limits"
	}
	return p.origin.path()
}

func (p *parameter) in() string { return p.VHost }
func (p *parameter) id() string { return join(p.VHost, p.Component, p.Name) }
func (p *parameter) label() string {
	if p.global() {
		return p.Name
	}
	return p.Component + " " + p.Name
}

func (p *parameter) fields() []Field {
	if p.isLimits() {
		if l, err := cluster.ParseLimits(p.Value); err == nil {
			return []Field{{"value", comparedLimits(l, p.negativeLimits)}}
		}
	}
	return []Field{{"value", canonical(p.Value)}}
}

func (p *parameter) isLimits() bool { return p.Component == cluster.VHostLimitsComponent }

func (p *parameter) appendJSON(b []byte, _ bool) []byte {
	w := startObject(b)
	if p.global() {
		w.text("name", p.Name)
		w.raw("value", compact(p.Value))
		return w.end()
	}
	w.raw("value", compact(p.Value))
	appendVHost(w, p.VHost)
	w.text("component", p.Component)
	w.text("name", p.Name)
	p.restriction.write(w)
	return w.end()
}

// appendVHost writes a parameter's vhost, as RabbitMQ 3 does even in a single-vhost export.
func appendVHost(w *objectWriter, vhost string) {
	if vhost != "" {
		w.text("vhost", vhost)
	}
}

// operatorPolicy is the component of the parameters that are operator policies.
const operatorPolicy = "operator_policy"

type policy struct {
	origin
	meta.Policy
}

func (p *policy) kind() Kind { return Policies }
func (p *policy) in() string { return p.VHost }
func (p *policy) id() string { return join(p.VHost, strconv.FormatBool(p.Operator), p.Name) }
func (p *policy) label() string {
	if p.Operator {
		return p.Name + " (operator)"
	}
	return p.Name
}

func (p *policy) applyTo() string { return cmp.Or(p.ApplyTo, "all") }

// settings returns the definition with numbers like 6e4 as integers, as RabbitMQ's import needs.
func (p *policy) settings() []byte {
	v, ok := readValue(p.Definition)
	if !ok {
		return p.Definition
	}
	for i := range v.members {
		m := &v.members[i].value
		if n, ok := m.whole(); ok {
			m.text = strconv.FormatInt(n, 10)
		}
	}
	return appendValue(nil, &v, false)
}

func (p *policy) fields() []Field {
	return []Field{
		{"pattern", quoted(p.Pattern)},
		{"apply-to", quoted(p.applyTo())},
		{"definition", canonical(p.settings())},
		{"priority", strconv.Itoa(int(p.Priority))},
	}
}

func (p *policy) appendJSON(b []byte, withVHost bool) []byte {
	w := startObject(b)
	if p.Operator {
		v := startObject(nil)
		v.text("pattern", p.Pattern)
		v.raw("definition", compact(p.settings()))
		v.integer("priority", int64(p.Priority))
		v.text("apply-to", p.applyTo())
		w.raw("value", v.end())
		appendVHost(w, p.VHost)
		w.text("component", operatorPolicy)
		w.text("name", p.Name)
		return w.end()
	}
	if withVHost {
		w.text("vhost", p.VHost)
	}
	w.text("name", p.Name)
	w.text("pattern", p.Pattern)
	w.text("apply-to", p.applyTo())
	w.raw("definition", compact(p.settings()))
	w.integer("priority", int64(p.Priority))
	return w.end()
}

// same reports whether two items of the same id have the same fields.
func same(a, b item) bool {
	if x, ok := a.(*user); ok && x.password != b.(*user).password {
		return false
	}
	return slices.Equal(a.fields(), b.fields())
}

// reserved reports whether only the broker may use a queue or exchange name.
func reserved(name string) bool { return strings.HasPrefix(name, "amq.") }
