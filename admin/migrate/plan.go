package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/release"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// plan is what a start has to do, and the report about it.
type plan struct {
	*adminv1.MigrationPlan
	spec      *spec
	there     *survey
	promised  *definitions.Definitions
	steps     definitions.Plan
	convert   []name        // queues that become quorum queues
	mirroring map[name]bool // the policies that mirror queues
	plugins   []string      // enabled on RabbitMQ's nodes
	links     []objectID    // RabbitMQ's shovels and upstreams
	// overrides replace the obsolete ones of earlier starts.
	overrides, obsolete []*meta.Policy
	// entries holds the imported entries by section, to name them in place of their index.
	entries map[string][]entry
}

// entry has the fields of an exported definition that decide whether it is imported.
type entry struct {
	name
	User, Component, Source, Destination string
	Key                                  string `json:"routing_key"`
	To                                   string `json:"destination_type"`
	Definition, Value                    maybe[map[string]any]
	raw                                  json.RawMessage
}

func (e *entry) UnmarshalJSON(b []byte) error {
	type fields entry
	e.raw = slices.Clone(b)
	return json.Unmarshal(b, (*fields)(e))
}

func (e entry) MarshalJSON() ([]byte, error) { return e.raw, nil }

func (p *plan) note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

func (p *plan) leaveOut(format string, args ...any) {
	p.LeftOut = append(p.LeftOut, fmt.Sprintf(format, args...))
}

func newPlan(sp *spec) *plan {
	return &plan{MigrationPlan: &adminv1.MigrationPlan{Definitions: make(map[string]uint64)}, spec: sp,
		mirroring: make(map[name]bool), entries: make(map[string][]entry)}
}

// export reads RabbitMQ's definitions, which is the first request of a plan. The permissions come
// without the extensions for return exchanges.
func (m *management) export(ctx context.Context, answer any) error {
	var file json.RawMessage
	err := m.get(ctx, "definitions", &file)
	if refused(err, http.StatusUnauthorized) {
		return fmt.Errorf("%w: check the password, and that the user has the tag administrator", err)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(extensions.ReplaceAll(file, nil), answer)
}

// plan reads RabbitMQ and completes sp. It changes nothing at either broker.
func (s *Service) plan(ctx context.Context, sp *spec, api *management) (_ *plan, err error) {
	p := newPlan(sp)
	var export map[string]json.RawMessage
	if err := api.export(ctx, &export); err != nil {
		return nil, err
	}
	if err := p.choose(export, s.broker.State(), membership.ActorOf(ctx)); err != nil {
		return nil, err
	}
	if err := p.readServer(ctx, api, s.plugins); err != nil {
		return nil, err
	}
	if p.there, err = api.survey(ctx); err != nil {
		return nil, err
	}
	sp.Cluster = cmp.Or(p.there.cluster, sp.Cluster) // the default name depends on the node that answers
	p.completeExport()
	if err := p.compare(ctx, s.broker); err != nil {
		return nil, err
	}
	p.reviewVersion(s.broker.Rabbit43())
	p.reviewNewRelease()
	p.reviewFlags(specIn(s.broker.State()))
	p.reviewExchanges()
	p.reviewQueues()
	local, err := s.queuesHere(ctx, sp)
	if err != nil {
		return nil, err
	}
	p.reviewDelays(s.broker, &survey{queues: local})
	if err := p.reviewRightsThere(ctx, api); err != nil {
		return nil, err
	}
	sp.Holds = s.broker.Adopted(upgrade.MigrationHolds)
	if err := p.reviewSettings(ctx, s.outlook()); err != nil {
		return nil, err
	}
	p.reviewLogins(s.broker)
	p.reviewLeftovers(export, s.broker.State())
	p.reviewPolicyKeys()
	r := s.newRunner(sp)
	r.surveys = [2]*survey{there: p.there, here: {}}
	r.match()
	p.Source = r.describe()
	p.Source.Phase = 0
	return p, nil
}

// sections are those of an export, with the ones first that decide about others.
var sections = []string{"vhosts", "permissions", "users", "topic_permissions", "global_parameters", "parameters", "policies",
	"exchanges", "queues", "bindings"}

// choose keeps the definitions of the chosen vhosts, and the users who may use these. actor is
// the user here who runs the command.
func (p *plan) choose(export map[string]json.RawMessage, state *meta.State, actor string) error {
	all, permitted := len(p.spec.VHosts) == 0, make(map[string]bool)
	keep := func(section string, e entry) bool {
		switch {
		case isOwn(e.Name) || isOwn(e.User) || isOwn(e.Source) || isOwn(e.Destination) || isOwn(e.Key):
			return false
		case section == "vhosts":
			return all || p.spec.chosen(e.Name)
		case section == "users":
			wanted := all || permitted[e.Name]
			if wanted && e.Name == actor && actor != p.spec.Login.User && state.User(actor) != nil {
				p.leaveOut("user '%s' runs this command, and keeps the password and tags that it has here", actor)
				return false
			}
			return wanted
		case section == "global_parameters":
			return all && !slices.Contains(clusterParameters, e.Name)
		case !all && !p.spec.chosen(e.VHost):
			return false
		case section == "permissions":
			permitted[e.User] = true
		case section == "policies":
			p.mirroring[e.name] = e.Definition.value["ha-mode"] != nil
		case e.Component == cluster.VHostLimitsComponent && e.Value.value["max-connections"] != nil:
			p.note("vhost '%s' limits its connections: the migration needs a few at RabbitMQ, and here one for each queue in use", e.VHost)
		case isLink(e.Component):
			p.links = append(p.links, linkID(e.Component, e.name))
			if state.Parameter(e.VHost, e.Component, e.Name) != nil {
				return false // the operator may have enabled it since an earlier start
			}
			p.note("%s %s is imported disabled: delete it at RabbitMQ, then run %s", e.Component, e.name,
				link.EnableCommand(state.ClusterID(), &meta.Parameter{VHost: e.VHost, Component: e.Component, Name: e.Name}))
		}
		return true
	}
	for _, section := range sections {
		list := []entry{}
		if err := json.Unmarshal(export[section], &list); err != nil {
			return fmt.Errorf("the %s in RabbitMQ's definitions: %w", section, err)
		}
		p.entries[section] = slices.DeleteFunc(list, func(e entry) bool { return !keep(section, e) })
	}
	var found []string
	for _, v := range p.entries["vhosts"] {
		found = append(found, v.Name)
	}
	for _, vhost := range p.spec.VHosts {
		if !slices.Contains(found, vhost) {
			return invalid("vhosts", fmt.Sprintf("virtual hosts of RabbitMQ, which has no '%s'", vhost))
		}
	}
	slices.Sort(found)
	p.spec.VHosts = found
	return nil
}

// clusterParameters stay with their cluster. Two of one name would look like a federation loop.
var clusterParameters = []string{"cluster_name", "cluster_tags", "internal_cluster_id"}

// isLink reports whether an import holds back the parameters of a component.
func isLink(component string) bool {
	return component == "shovel" || component == "federation-upstream"
}

// protocols are those of RabbitMQ's listeners that have a counterpart here, without their suffix.
var protocols = []string{"amqp", "clustering", "http", "https", "http/prometheus", "https/prometheus", "stream",
	"stomp", "http/web-stomp", "https/web-stomp", "http/web-amqp", "https/web-amqp"}

// spoken matches the protocols of RabbitMQ's connections that exist here, and an unknown one.
var spoken = regexp.MustCompile(`^$| 0-|^(Web )?(AMQP 1|MQTT|STOMP)|^stream$`)

// readServer finds RabbitMQ's version and AMQP listener, and the plugins and protocols that are
// missing here.
func (p *plan) readServer(ctx context.Context, api *management, builtIn []string) error {
	var overview struct {
		Version   string `json:"rabbitmq_version"`
		Cluster   string `json:"cluster_name"`
		Node      string
		Listeners []listener
	}
	var nodes []struct {
		Plugins []string `json:"enabled_plugins"`
	}
	if err := api.get(ctx, "overview", &overview); err != nil {
		return err
	}
	if err := api.statistics(ctx, "nodes?columns=name,enabled_plugins", &nodes); err != nil {
		return err
	}
	p.spec.Version, p.spec.Cluster = overview.Version, overview.Cluster
	for _, n := range nodes {
		p.plugins = append(p.plugins, n.Plugins...)
		for _, plugin := range n.Plugins {
			if !slices.Contains(builtIn, plugin) {
				p.leaveOut("plugin %s: brokerd does not have it", plugin)
			}
		}
	}
	ports := make(map[string]int)
	for _, l := range overview.Listeners {
		if strings.Contains(l.Protocol, "mqtt") {
			p.leaveOut("MQTT's retained messages: publish them again here; persistent sessions move with their queues")
		} else if !slices.Contains(protocols, strings.TrimSuffix(l.Protocol, "/ssl")) {
			p.leaveOut("protocol %s on port %d: its clients cannot move", l.Protocol, l.Port)
		} else if l.Node == overview.Node || ports[l.Protocol] == 0 {
			ports[l.Protocol] = l.Port
		}
	}
	slices.Sort(p.LeftOut)
	p.LeftOut = slices.Compact(p.LeftOut)
	if len(p.spec.AMQP) == 0 {
		from, _ := url.Parse(p.spec.From) // parseOptions has made it
		scheme, port := "amqp", ports["amqp"]
		if from.Scheme == "https" || port == 0 { // never fall back from TLS unasked
			scheme, port = "amqps", ports["amqp/ssl"]
		}
		if port == 0 {
			return invalid("amqp", "the URI of RabbitMQ's AMQP listener (--amqp): RabbitMQ lists none, or for https none with TLS")
		}
		p.spec.AMQP = []string{scheme + "://" + net.JoinHostPort(from.Hostname(), strconv.Itoa(port))}
	}
	p.findNodes(ctx, overview.Node, overview.Listeners)
	return nil
}

// compare plans the import.
func (p *plan) compare(ctx context.Context, b *cluster.Broker) error {
	file, err := json.Marshal(p.entries)
	if err != nil {
		return err
	}
	d, err := definitions.ParseValid(definitions.For(ctx, b), file, "RabbitMQ's definitions")
	if err != nil {
		return err
	}
	state := b.State()
	d = definitions.Fit(state, d)
	p.promised = d
	if p.steps, err = definitions.Diff(state, d); err != nil {
		return err
	}
	for _, problem := range d.Skipped {
		p.leaveOut("%s", p.explain(problem))
	}
	for _, problem := range slices.Concat(p.steps.TypeWarnings(b), d.Warnings) {
		p.note("%s", p.explain(problem))
	}
	for i := range p.steps {
		switch step := &p.steps[i]; step.Action {
		case definitions.Delete:
		case definitions.Update, definitions.Conflict:
			p.note("exists here and differs: %s", step)
			fallthrough
		default:
			p.Definitions[string(step.Kind)]++
		}
	}
	return nil
}

// explain names the object of a problem, because the operator has no file to look into.
func (p *plan) explain(problem *definitions.Problem) string {
	shown := *problem
	shown.Position = definitions.Position{}
	section, rest, _ := strings.Cut(problem.Field, "[")
	index, field, _ := strings.Cut(rest, "]")
	i, err := strconv.Atoi(index)
	if err != nil || i >= len(p.entries[section]) {
		return shown.Error()
	}
	e := p.entries[section][i]
	shown.Field = strings.TrimPrefix(field, ".")
	object := fmt.Sprintf("'%s'", cmp.Or(e.Name, e.User, e.Source+" -> "+e.Destination))
	if e.VHost != "" {
		object += fmt.Sprintf(" in vhost '%s'", e.VHost)
	}
	return fmt.Sprintf("%s, %s: %s", section, object, &shown)
}

// reviewFlags notes the choices of a running migration that the plan ends.
func (p *plan) reviewFlags(before *spec) {
	ends := func(flag, was, is string) {
		if before.active() && was != "" && was != is {
			p.note("this ends --%s %s of the running migration: give that flag again to keep it", flag, was)
		}
	}
	ends("quorum", before.Quorum, p.spec.Quorum)
	ends("prefetch", strconv.Itoa(before.Prefetch), strconv.Itoa(p.spec.Prefetch))
	if !slices.Equal(before.AMQP, p.spec.AMQP) {
		ends("amqp", before.addresses(), "")
	}
}

// reviewVersion notes a source of another release than the one that this cluster follows.
func (p *plan) reviewVersion(follows43 bool) {
	here, advice := "4.2", "read RabbitMQ's release notes for what lies between"
	if follows43 {
		here = "4.3"
	}
	major, minor := release.Series(p.spec.Version)
	if major == 0 || fmt.Sprint(major, ".", minor) == here {
		return
	}
	const differs = "returns, priorities and consumer timeouts differ unless amqp.version is "
	if is43 := release.Rabbit43(p.spec.Version); is43 && !follows43 {
		advice = differs + "4.3.0 before the start"
	} else if !is43 && follows43 {
		advice = differs + "4.2.0 before the start"
	}
	p.note("RabbitMQ has version %s, and this cluster behaves like %s: %s", p.spec.Version, here, advice)
}

// newestKnown is the last series of RabbitMQ whose source the migration was compared with.
var newestKnown = [2]int{4, 3}

// reviewNewRelease notes a RabbitMQ that is newer than that.
func (p *plan) reviewNewRelease() {
	if major, minor := release.Series(p.spec.Version); slices.Compare([]int{major, minor}, newestKnown[:]) > 0 {
		p.note("RabbitMQ %s is newer than any release that this brokerd knows, so the plan and the checks assume that it behaves like %d.%d: "+
			"look at its queues and clients yourself before you stop a broker", p.spec.Version, newestKnown[0], newestKnown[1])
	}
}

// reviewExchanges notes each exchange that chooses a queue by a hash, which is another one here.
func (p *plan) reviewExchanges() {
	var hashing []string
	for n, x := range p.there.exchanges {
		kind := x.Type
		if inner, _ := x.Arguments.Get("x-delayed-type"); kind == exchange.Delayed {
			kind = inner.Str
		}
		if p.spec.chosen(n.VHost) && (kind == exchange.ConsistentHash || kind == exchange.ModulusHash) {
			hashing = append(hashing, n.String())
		}
	}
	for _, x := range slices.Sorted(slices.Values(hashing)) {
		p.note("exchange %s has another hash here, so most keys change their queue: "+
			"to keep the order of a key, stop all its publishers and let its queues run empty before they move", x)
	}
}

// reviewQueues notes the queues that need attention. Queues with the same note share a line.
func (p *plan) reviewQueues() {
	notes := remarks{}
	for n, q := range p.there.queues {
		note := func(text string) { notes.add(true, n, text) }
		switch {
		case q.standIn():
			continue
		case !p.spec.chosen(n.VHost):
			note("queues of other vhosts stay at RabbitMQ, and finish waits for them unless it gets --only-chosen")
			continue
		case q.private():
			note("exclusive and server-named queues are not imported; stand-ins serve their bindings and replies across both brokers")
		case q.stream():
			note("streams get new offsets and arrival times; stored offsets and publisher sequences do not carry over")
			note("streams are read at RabbitMQ's stream port if it has one, so every node here must reach that")
		case q.retries():
			note("messages in retry queues expire at RabbitMQ; their TTL starts over only if a consumer here, or --restart-delays, asks for them")
		case q.ttl:
			note("the TTL of a moved message starts over")
		}
		if native10(p.spec.Version) && !q.private() && (q.AutoDelete && (q.consumers <= 0 || q.singleActive()) || !q.spares(0)) {
			note("messages from AMQP 1.0 may keep only what RabbitMQ shows over 0-9-1 in an auto-delete queue that has no consumer there or a single active one, and with a delivery limit below 2")
		}
		p.Bytes += uint64(q.bytes)
		mirrored := q.kind == meta.TypeClassic && p.mirroring[name{n.VHost, q.policy}]
		if q.convertible() && (p.spec.Quorum == quorumAll || p.spec.Quorum == quorumMirrored && mirrored) {
			p.convert = append(p.convert, n)
			note("classic queues become quorum queues")
		} else if mirrored && q.convertible() {
			note("classic queues are not mirrored here; --quorum mirrored makes them quorum queues")
		}
		if q.singleActive() || q.exclusiveConsumer {
			note("a single active or exclusive consumer is the only one at its broker, so stop it at RabbitMQ before it starts here")
		}
		for _, f := range q.Arguments {
			if a := policy.QueueArgument(f.Name); a == nil || a.Inert {
				note("the argument " + f.Name + " is kept but has no effect here")
			}
		}
	}
	p.noteAll(notes, 5)
	if native10(p.spec.Version) {
		p.note("each queue is read over the protocol of its connected publishers or its first messages; a message of the other protocol "+
			"can go unnoticed, and then arrives without %s (AMQP 1.0), or without %s (0-9-1)", fieldsOf10, fieldsOf091)
	}
	if len(p.convert) > 0 || p.spec.Quorum == quorumAll {
		p.note("--quorum %s replicates the converted queues and writes each of their messages to disk; applications may still declare them as classic", p.spec.Quorum)
		p.note("--quorum %s would also add a delivery limit of %d, end the policies for classic_queues, and apply those for quorum_queues: "+
			"policies named %s* keep RabbitMQ's settings instead, except where the plan lists a difference",
			p.spec.Quorum, policy.DefaultDeliveryLimit, ownPrefix)
	}
	for _, c := range p.there.clients {
		if protocol := c.GetProtocol(); !spoken.MatchString(protocol) {
			p.leaveOut("client %s of user '%s': brokerd does not speak %s", c.GetName(), c.GetUser(), protocol)
		}
	}
}

func (q *queueInfo) convertible() bool {
	return q.kind == meta.TypeClassic && q.Durable && !q.AutoDelete && !q.private()
}

// shorten sorts list, and replaces what exceeds n entries by its count.
func shorten(list []string, n int) []string {
	if slices.Sort(list); len(list) <= n {
		return list
	}
	return append(list[:n-1], fmt.Sprintf("and %d more", len(list)-n+1))
}
