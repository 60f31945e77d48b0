package definitions

import (
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/cluster/meta"
	clusterpolicy "github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/units"
)

// sections are the parsers of the items of each section (docs/behaviour.md 19.2).
var sections = map[Kind]func(*parser, *fields){
	VHosts:           owned((*parser).vhost),
	Users:            owned((*parser).user),
	Permissions:      owned((*parser).permission),
	TopicPermissions: owned((*parser).topicPermission),
	Parameters:       owned((*parser).parameter),
	GlobalParameters: owned((*parser).globalParameter),
	Policies:         owned((*parser).policy),
	Exchanges:        owned((*parser).exchange),
	Queues:           owned((*parser).queue),
	Bindings:         owned((*parser).binding),
	expectedRoutes:   (*parser).route,
}

// vhost reads properties from inside and outside metadata, as RabbitMQ 4 has both. Inside wins.
func (p *parser) vhost(f *fields) {
	v := &vhost{origin: f.origin(), given: make(map[string]bool)}
	v.Name = f.text("name")
	vhostProperties(v, f)
	if m := f.take("metadata"); m != nil && m.kind == object {
		inner := &fields{p: p, v: m, section: f.section, index: f.index, prefix: ".metadata"}
		vhostProperties(v, inner)
		f.bad = f.bad || inner.bad
		inner.unknown()
	} else if m != nil && m.kind != null {
		f.reject(m, "metadata", "want an object")
	}
	limits := p.limits(f)
	if f.bad {
		return
	}
	p.checked(f, v, cmp.Or(cluster.CheckVHost(&v.VHost), p.checkTags("vhost", v.Tags)))
	if len(limits) == 0 {
		return
	}
	if !p.likeRabbitMQ() {
		limits = limits.Binding()
	}
	l := &parameter{origin: v.origin, negativeLimits: p.likeRabbitMQ(), Parameter: meta.Parameter{VHost: v.Name, Component: cluster.VHostLimitsComponent,
		Name: cluster.VHostLimitsName, Value: appendLimits(nil, limits)}}
	p.checked(f, l, cluster.CheckParameter(p.ctx, &l.Parameter))
}

func vhostProperties(v *vhost, f *fields) {
	given := func(name string) *value {
		m := f.take(name)
		if m == nil || m.kind == null {
			return nil
		}
		v.given[name] = true
		return m
	}
	if m := given("description"); m != nil {
		v.Description = f.string(m, "description")
	}
	if m := given("tags"); m != nil {
		v.Tags = f.tags(m, "tags")
	}
	if m := given("default_queue_type"); m != nil {
		// RabbitMQ writes this for a vhost without one.
		if v.DefaultQueueType = f.string(m, "default_queue_type"); v.DefaultQueueType == "undefined" {
			v.DefaultQueueType = ""
		}
	}
	if m := given("tracing"); m != nil {
		v.Tracing = f.bool(m, "tracing")
	}
	if m := given("protected_from_deletion"); m != nil {
		v.Protected = f.bool(m, "protected_from_deletion")
	}
	if m := given(mergePolicies); m != nil {
		if v.Policies = meta.PoliciesFirst; f.bool(m, mergePolicies) {
			v.Policies = meta.PoliciesMerged
		}
	}
}

// limits reads an object, or the list of pairs that RabbitMQ 3.10 writes for vhosts.
func (p *parser) limits(f *fields) cluster.Limits {
	v := f.take("limits")
	if v == nil || v.kind == null {
		return nil
	}
	members := v.members
	for i := range v.items {
		pair := &v.items[i]
		if pair.kind != array || len(pair.items) != 2 || pair.items[0].kind != text {
			f.reject(pair, fmt.Sprintf("limits[%d]", i), "want the name of a limit and an integer")
			return nil
		}
		members = append(members, member{name: pair.items[0].text, at: pair.at, value: pair.items[1]})
	}
	if v.kind != object && v.kind != array {
		f.reject(v, "limits", "want an object of integers")
		return nil
	}
	l := make(cluster.Limits, len(members))
	for i := range members {
		m := &members[i]
		n, ok := m.value.whole()
		if !ok {
			f.reject(&m.value, "limits."+m.name, "want an integer")
			continue
		}
		l[cluster.Limit(m.name)] = n
	}
	return l
}

func (p *parser) user(f *fields) {
	u := &user{origin: f.origin(), negativeLimits: p.likeRabbitMQ()}
	u.Name = f.text("name")
	u.Tags = f.tags(f.take("tags"), "tags")
	u.limits = p.limits(f)
	password, plain := f.optional("password")
	hash, hashed := f.optional("password_hash")
	algorithm, _ := f.optional("hashing_algorithm")
	switch {
	case plain && hashed:
		f.refuse(f.v, "password", "want a password or a password_hash, not both")
	case !hashed && password == "":
		p.warn(f.v.at, f.path(), "has no password and can only log in by other means, such as a certificate")
	}
	content, err := base64.StdEncoding.DecodeString(hash)
	if err != nil {
		// The hash is a secret, if a weak one: it is not shown.
		f.bad = true
		p.wrong.add(&Problem{Position: place{p.src, f.v.get("password_hash").at}.position(), Field: f.path() + ".password_hash", Text: "is not base64: " + err.Error()})
	}
	if f.bad {
		return
	}
	if u.password = password; password == "" {
		u.PasswordHash, u.HashAlgorithm = content, hashAlgorithm(algorithm, content)
	}
	secret := u.secret()
	if kept, why := secret.Tolerated(); why != nil && (p.likeRabbitMQ() || p.restores) {
		p.warn(f.v.at, f.path(), "cannot log in with a password: "+why.Error())
		secret = kept
		u.PasswordHash, u.HashAlgorithm = kept.Hash, kept.Algorithm
	}
	if u.HashAlgorithm == meta.HashMD5 {
		p.warn(f.v.get("password_hash").at, f.path()+".password_hash", "is an MD5 hash, which is easily broken; give the user a new password")
	}
	err = cmp.Or(cluster.CheckUser(u.Name, secret, u.Tags), p.checkTags("user", u.Tags))
	p.checked(f, u, errors.Join(err, cluster.CheckUserLimits(u.limits)))
}

// hashAlgorithm infers a missing algorithm. RabbitMQ before 3.6 used MD5 without naming it.
func hashAlgorithm(named string, hash []byte) string {
	switch length := len(hash); {
	case named == "" && length == saltLen+md5.Size:
		return meta.HashMD5
	case named == "", named == meta.HashMD5 && length == 0:
		return meta.AlgorithmOf(hash)
	}
	return named
}

// saltLen is the length of the salt in front of RabbitMQ's hashes in bytes.
const saltLen = 4

func (p *parser) permission(f *fields) {
	r := &permission{origin: f.origin(), Permission: meta.Permission{User: f.text("user"), VHost: f.text("vhost"),
		Configure: f.text("configure"), Write: f.text("write"), Read: f.text("read")}}
	if !f.bad && p.affordable(f, r, &r.Permission) {
		p.checked(f, r, cluster.CheckPermission(&r.Permission))
	}
}

func (p *parser) topicPermission(f *fields) {
	r := &topicPermission{origin: f.origin(), TopicPermission: meta.TopicPermission{User: f.text("user"), VHost: f.text("vhost"),
		Exchange: cmp.Or(f.text("exchange"), defaultExchange), Write: f.text("write"), Read: f.text("read")}}
	if !f.bad && p.affordable(f, r, &r.TopicPermission) {
		p.checked(f, r, cluster.CheckTopicPermission(&r.TopicPermission))
	}
}

// parameter reads a runtime parameter, or an operator policy, which RabbitMQ keeps as one.
func (p *parser) parameter(f *fields) {
	component, name := f.text("component"), f.text("name")
	vhost, given := f.vhost()
	v := f.take("value")
	if component == operatorPolicy {
		p.operatorPolicy(f, v, vhost, name, given)
		return
	}
	r := &parameter{origin: f.origin(), restriction: f.restriction(),
		Parameter: meta.Parameter{VHost: vhost, Component: component, Name: name, Value: f.raw(v, "value")}}
	if f.bad {
		return
	}
	// RabbitMQ 3 writes this vhost even in a single-vhost file, so it does not set p.with.
	if !given {
		p.without = append(p.without, r)
	}
	checked := r.Parameter
	if checked.VHost == "" {
		checked.VHost = "/" // global ones have no component
	}
	if err := cluster.CheckParameter(p.ctx, &checked); err != nil {
		p.checked(f, r, err)
		return
	}
	f.checkLink(&checked, r.restriction)
	if why := cluster.IdleParameter(&checked); why != "" {
		p.warn(r.at, r.path(), why)
	}
	r.negativeLimits, r.ManagedBy = p.likeRabbitMQ(), f.owner
	p.d.items[Parameters] = append(p.d.items[Parameters], r)
}

func (p *parser) operatorPolicy(f *fields, v *value, vhost, name string, given bool) {
	if v == nil || v.kind != object {
		if v == nil {
			f.missing("value", "an object with pattern, definition, priority and apply-to")
		} else {
			f.reject(v, "value", "want an object with pattern, definition, priority and apply-to")
		}
		return
	}
	inner := &fields{p: p, v: v, section: f.section, index: f.index, prefix: ".value"}
	r := policyOf(inner, true)
	if r == nil || f.bad || inner.bad {
		return
	}
	r.origin, r.VHost, r.Name, r.Operator = f.origin(), vhost, name, true
	inner.unknown()
	p.addPolicy(f, r, given)
}

// addPolicy adds a valid policy, and warns about keys without effect.
func (p *parser) addPolicy(f *fields, r *policy, hasVHost bool) {
	if !hasVHost { // as for parameters
		p.without = append(p.without, r)
	}
	if !cluster.Restores(p.ctx) {
		r.Definition = units.Policy(r.Definition)
	}
	if !p.affordable(f, r, &r.Policy) {
		return
	}
	err := cluster.CheckPolicy(p.ctx, &r.Policy)
	p.checked(f, r, err)
	if why := cluster.IdlePolicy(&r.Policy); err == nil && why != "" {
		p.warn(r.at, r.path()+".definition", why)
	}
}

func (p *parser) globalParameter(f *fields) {
	r := &parameter{origin: f.origin(), Parameter: meta.Parameter{Name: f.text("name"), Value: f.raw(f.take("value"), "value")}}
	f.known = append(f.known, "component", "vhost")
	if f.bad || strings.HasPrefix(r.Name, meta.InternalPrefix) { // specific to the source cluster
		return
	}
	if why := cluster.IdleParameter(&r.Parameter); why != "" {
		p.warn(r.at, r.path(), why)
	}
	p.checked(f, r, cluster.CheckParameter(p.ctx, &r.Parameter))
}

func (p *parser) policy(f *fields) {
	vhost, given := f.vhost()
	name := f.text("name")
	r := policyOf(f, false)
	if r == nil || f.bad {
		return
	}
	r.origin, r.VHost, r.Name = f.origin(), vhost, name
	p.addPolicy(f, r, given)
}

// policyOf reads a policy or an operator policy. It returns nil if all keys were dropped.
func policyOf(f *fields, operator bool) *policy {
	r := &policy{}
	r.Pattern = f.text("pattern")
	r.ApplyTo, _ = f.optional("apply-to")
	r.ApplyTo = r.applyTo()
	d, dropped := f.take("definition"), false
	if d != nil && d.kind != object {
		f.reject(d, "definition", "want an object")
	} else {
		d, dropped = f.withoutDropped(d, operator)
		f.misspeltKeys(d)
		r.Definition = f.raw(d, "definition")
	}
	if v := f.take("priority"); v != nil && v.kind != null {
		n, ok := v.whole()
		if !ok || n != int64(int32(n)) {
			f.refuse(v, "priority", fmt.Sprintf("want an integer from %d to %d", math.MinInt32, math.MaxInt32))
		}
		r.Priority = int32(n)
	}
	if dropped && len(d.members) == 0 {
		return nil
	}
	return r
}

// legacyKeys are the policy keys that an import drops if it cannot keep them. Earlier releases have
// dropped them with any value, so they never fail a file.
var legacyKeys = []string{"queue-master-locator", "shards-per-node", "routing-key"}

// whyDropped returns the reason to drop one of the legacyKeys, or "".
func (p *parser) whyDropped(m *member, operator bool) string {
	switch s := targetOf(p.ctx).state; {
	case !slices.Contains(legacyKeys, m.name):
	case !clusterpolicy.Accepts(m.name, appendValue(nil, &m.value, false), operator):
		return "is not valid in this policy"
	case s != nil && !p.restores && !upgrade.ImportedKeys.In(s):
		return fmt.Sprintf("is imported only after %s", shell.Offer(s.ClusterID(), "upgrade finish"))
	}
	return ""
}

// withoutDropped removes the mirroring keys and unusable legacyKeys from a policy's definition.
func (f *fields) withoutDropped(d *value, operator bool) (rest *value, dropped bool) {
	if d == nil {
		return nil, false
	}
	kept := *d
	kept.members = slices.DeleteFunc(slices.Clone(d.members), func(m member) bool {
		return clusterpolicy.IsMirroring(m.name) || f.p.whyDropped(&m, operator) != ""
	})
	if len(kept.members) == len(d.members) {
		return d, false
	}
	ignored := "ignored"
	if len(kept.members) == 0 {
		ignored = "the policy is skipped"
	}
	mirrors := false
	for i := range d.members {
		m := &d.members[i]
		if what := f.p.whyDropped(m, operator); what != "" {
			f.p.warn(m.at, f.path()+".definition."+m.name, what+": "+ignored)
		} else if clusterpolicy.IsMirroring(m.name) && !mirrors {
			mirrors = true
			what := "the keys ha-... are ignored"
			if len(kept.members) == 0 {
				what = ignored
			}
			f.p.warn(d.members[0].at, f.path()+".definition", "queues have no mirrors, as in RabbitMQ 4: "+what)
		}
	}
	return &kept, true
}

func (p *parser) exchange(f *fields) {
	x := &exchange{origin: f.origin()}
	var given bool
	x.VHost, given = f.vhost()
	x.Name, x.Type = f.text("name"), f.text("type")
	x.Durable, x.AutoDelete, x.Internal = f.flag("durable", true), f.flag("auto_delete", false), f.flag("internal", false)
	x.Arguments = f.arguments()
	f.known = append(f.known, "policy", "user_who_performed_action")
	if f.bad {
		return
	}
	if x.Name == "" || reserved(x.Name) {
		p.warn(x.at, x.path()+".name", "the exchange "+quote(x.Name)+" is for the broker to declare, skipped")
		return
	}
	p.homeless(x, given)
	p.checked(f, x, cluster.CheckExchange(x.VHost, x.spec()))
}

func (p *parser) queue(f *fields) {
	q := &queue{origin: f.origin()}
	var given bool
	q.VHost, given = f.vhost()
	q.Name = f.text("name")
	q.Durable, q.AutoDelete = f.flag("durable", true), f.flag("auto_delete", false)
	q.Arguments = f.arguments()
	typ, _ := f.optional("type")
	f.known = append(f.known, "policy", "user_who_performed_action")
	if f.bad {
		return
	}
	if reserved(q.Name) {
		p.warn(q.at, q.path()+".name", "the queue "+quote(q.Name)+" has a name that only the broker gives, skipped with its bindings")
		return
	}
	if !p.typeQueue(f, q, typ) {
		return
	}
	p.homeless(q, given)
	spec := q.spec()
	err := cluster.CheckQueue(q.VHost, spec)
	spec.Tolerant, spec.Unchecked = true, p.likeRabbitMQ() && !p.restores
	if err != nil && cluster.CheckQueue(q.VHost, spec) == nil {
		p.warn(q.at, q.path()+".arguments", "stored as RabbitMQ stores them, and without effect where they are wrong: "+err.Error())
		err = nil
	}
	spec.Unchecked = true
	if err != nil && p.restores && cluster.CheckQueue(q.VHost, spec) == nil {
		p.warn(q.at, q.path()+".arguments", "restored as they were, and without effect where they are wrong: "+err.Error())
		err = nil
	}
	p.checked(f, q, err)
}

// typeQueue takes the type from RabbitMQ 4's field or the argument. Classic needs no argument.
func (p *parser) typeQueue(f *fields, q *queue, typ string) bool {
	t := table(q.Arguments)
	argument, has := t.Get(queueType)
	q.Type, q.typed = classic, has || typ != "" && typ != "undefined"
	if has && argument.Kind == wire.KindString {
		q.Type = argument.Str
	}
	if typ == "" || typ == "undefined" {
		return true
	}
	if has && q.Type != typ {
		f.refuse(f.v.get("type"), "type", "differs from the argument "+queueType+", which is "+quote(q.Type)+"; remove one of them")
		return false
	}
	if q.Type = typ; !has && typ != classic {
		q.Arguments = t.Set(queueType, wire.String(typ)).Encode()
	}
	return true
}

func (p *parser) binding(f *fields) {
	b := &binding{origin: f.origin()}
	var given bool
	b.VHost, given = f.vhost()
	b.Source, b.Destination = f.text("source"), f.text("destination")
	kind := f.text("destination_type")
	b.RoutingKey, _ = f.optional("routing_key")
	b.Arguments = f.arguments()
	f.known = append(f.known, "properties_key")
	switch {
	case f.bad:
		return
	case kind == "exchange":
		b.DestinationKind = meta.ToExchange
	case kind != "queue":
		f.refuse(f.v.get("destination_type"), "destination_type", `want "queue" or "exchange"`)
		return
	}
	if b.Source == events.LogExchange {
		p.warn(b.at, b.path()+".source", "skipped unless the setting log.exchange has created this exchange")
	}
	switch {
	case b.Source == "":
		p.warn(b.at, b.path()+".source", "bindings of the default exchange exist by themselves, skipped")
		return
	case kind == "queue" && reserved(b.Destination):
		p.warn(b.at, b.path()+".destination", "the queue "+quote(b.Destination)+" has a name that only the broker gives, skipped")
		return
	case len(b.RoutingKey) > maxFieldName:
		f.refuse(f.v.get("routing_key"), "routing_key", fmt.Sprintf("%d bytes, want at most %d", len(b.RoutingKey), maxFieldName))
		return
	}
	p.homeless(b, given)
	p.checked(f, b, nil)
}
