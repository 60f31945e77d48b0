package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/frontend/shovel"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// backPlan is what the way back has to do, and the report about it.
type backPlan struct {
	*plan
	consumerUsage
	here   *survey
	state  *meta.State
	target definitions.Target
	lacks  []definitions.Lack
	// endangered holds the vhosts in which the policies may discard messages that RabbitMQ has.
	endangered map[string]bool
	// RabbitMQ gets these in this order, and the topology before most rules; see furnish.
	vhosts, rules, shovels []definitions.Entry
}

const movesBack = " moves to RabbitMQ, and is disabled here"

// planBack reads both brokers and completes sp. It changes nothing at either.
func (s *Service) planBack(ctx context.Context, sp, before *spec, api *management) (_ *backPlan, err error) {
	p := &backPlan{plan: newPlan(sp), state: s.broker.State(), endangered: make(map[string]bool)}
	exported, err := p.chooseHere(before)
	if err != nil {
		return nil, err
	}
	var file json.RawMessage
	if err := api.export(ctx, &file); err != nil {
		return nil, err
	}
	existing, err := definitions.ParseValid(definitions.For(ctx, s.broker), file, "RabbitMQ's definitions")
	if err != nil {
		return nil, err
	}
	if err := p.readServer(ctx, api, s.plugins); err != nil {
		return nil, err
	}
	p.LeftOut = nil // what brokerd lacks does not matter on this way
	if p.there, err = api.survey(ctx); err != nil {
		return nil, err
	}
	sp.Cluster = cmp.Or(p.there.cluster, sp.Cluster)
	if err := p.follow(before); err != nil {
		return nil, err
	}
	if p.here, err = s.surveyHere(ctx, sp); err != nil {
		return nil, err
	}
	p.target = s.target(p.there)
	if p.consumerUsage, err = s.observe(ctx, p.state); err != nil {
		return nil, err
	}
	if sp.Back {
		p.chooseDefaultTypes()
	}
	translation := p.target.Translate(exported)
	p.lacks = translation.Lacks
	for _, e := range translation.Entries(existing) {
		if s.schedule(p, e) {
			p.Definitions[string(e.Kind)]++
		}
	}
	// A policy discards messages as soon as it applies, so those that displace it go first.
	slices.SortStableFunc(p.rules, func(a, b definitions.Entry) int { return cmp.Compare(precedence(b), precedence(a)) })
	p.reviewNewRelease()
	p.reviewContents()
	p.reviewMirroring()
	p.reviewBindings()
	p.reviewNewUsers()
	p.reviewProtocols()
	p.compareBack(s.broker.Policies)
	p.reviewClients()
	p.reviewDelays(s.broker)
	p.LeftOut = append(p.LeftOut, definitions.Outcomes(p.lacks)...)
	for _, list := range [][]string{p.LeftOut, p.Notes} {
		for i := range list {
			list[i] = text(list[i])
		}
	}
	r := s.newRunner(sp)
	r.surveys = [2]*survey{there: p.there, here: p.here}
	r.match()
	p.Source = r.describe()
	p.Source.Phase, p.Source.Obstacles = 0, nil
	return p, nil
}

// planBackAgain is planBack for a running migration, whose spec it leaves as it is.
func (s *Service) planBackAgain(ctx context.Context, running *spec, api *management) (p *backPlan, err error) {
	err = api.atAnyNode(func() (err error) {
		sp := *running
		sp.Nodes = nil
		p, err = s.planBack(ctx, &sp, running, api)
		return err
	})
	return p, err
}

func precedence(e definitions.Entry) int64 {
	if e.Policy == nil {
		return math.MaxInt64
	}
	return int64(e.Policy.Priority)
}

// target describes a surveyed RabbitMQ to the translation.
func (s *Service) target(remote *survey) definitions.Target {
	return definitions.Target{RabbitMQ: remote.rules.RabbitMQ, TypeHere: s.broker.QueueTypeIn, TypesThere: remote.defaultTypes,
		HasQuorumQueue: func(vhost, queue string) bool {
			q := remote.queues[name{vhost, queue}]
			return q != nil && q.kind == meta.TypeQuorum
		}}
}

// chooseHere completes the spec's vhosts, and exports them. Those of a running migration stay in it.
func (p *backPlan) chooseHere(before *spec) (*definitions.Definitions, error) {
	asked := p.spec.VHosts
	underWay := func(vhost string) bool { return before.active() && before.chosen(vhost) }
	var chosen []string
	for v := range p.state.VHosts() {
		if v.Name != meta.ParkingVHost && (len(asked) == 0 || slices.Contains(asked, v.Name) || underWay(v.Name)) {
			chosen = append(chosen, v.Name)
		}
	}
	for _, vhost := range asked {
		if !slices.Contains(chosen, vhost) && !underWay(vhost) {
			return nil, invalid("vhosts", fmt.Sprintf("virtual hosts of this cluster, which has no '%s'", vhost))
		}
	}
	slices.Sort(chosen)
	p.spec.VHosts = chosen
	exported := definitions.Export(p.state, "")
	if len(asked) > 0 {
		exported = exported.Only(chosen)
	}
	return exported, nil
}

func (p *backPlan) lack(object, feature, outcome string) {
	p.lacks = append(p.lacks, definitions.Lack{Object: object, Lack: policy.Lack{Feature: feature, Outcome: outcome}})
}

// schedule decides whether and when RabbitMQ gets an entry, and reports whether it has it in the end.
func (s *Service) schedule(p *backPlan, e definitions.Entry) bool {
	exists := e.Action != definitions.Create
	if e.NoPassword && !e.PasswordThere {
		p.lack(e.Object, "a password that is hashed with argon2id", policy.LeftOut+", so set it again at RabbitMQ")
	}
	switch {
	case e.Kind == definitions.GlobalParameters && slices.Contains(clusterParameters, e.Name):
		return false
	case e.Parameter != nil && isLink(e.Parameter.Component):
		moved, err := s.successor(p, e)
		if err != nil {
			p.leaveOut("%s keeps running here, because %v: %s", e.Object, err, moveLink)
			return false
		}
		p.shovels = append(p.shovels, moved)
		p.note("%s%s", e.Object, movesBack)
	case e.Kind == definitions.Queues, e.Kind == definitions.Exchanges, e.Kind == definitions.Bindings: // see furnish
	case e.Action == definitions.Unchanged:
	case e.Kind == definitions.VHosts:
		inUse := !p.spec.Back || len(namesIn(p.there.queues, e.Name)) > 0
		if !exists {
			p.vhosts = append(p.vhosts, e)
		} else if !inUse { // only once it is certain that RabbitMQ is not this cluster
			p.rules = append(p.rules, e)
		}
	case e.Topic != nil && !p.target.BeforePatch(4, 3, 2) && !p.willHave(name{e.Topic.VHost, e.Topic.Exchange}):
		p.lack(e.Object, "a topic permission for an exchange that does not exist", policy.LeftOut)
		return false
	case e.Kind == definitions.Users && exists && (e.NoPassword || e.Name == p.spec.Login.User || e.Name == p.spec.Operator):
		p.note("%s keeps the password and tags that it has at RabbitMQ", e.Object)
	default:
		p.rules = append(p.rules, e)
		if exists {
			p.note("%s differs at RabbitMQ, and is replaced there", e.Object)
		}
	}
	return true
}

// willHave reports whether RabbitMQ has an exchange once it has the topology.
func (p *backPlan) willHave(n name) bool {
	x := p.state.Exchange(n.VHost, n.Name)
	return p.there.exchanges[n] != nil || (x != nil && p.target.TakesExchange(x))
}

// moveLink is the remedy for a link that cannot be handed over.
const moveLink = "define it at RabbitMQ, and delete it here once it has no backlog"

// successor returns the link that continues e at RabbitMQ, or why messages could be lost in between.
func (s *Service) successor(p *backPlan, e definitions.Entry) (definitions.Entry, error) {
	stored := p.state.Parameter(e.Parameter.VHost, e.Parameter.Component, e.Parameter.Name)
	if stored.Component != shovel.Component {
		return e, errors.New("RabbitMQ would not read its buffers at the upstream")
	}
	if slices.ContainsFunc(p.here.parked, func(n name) bool { return n.VHost == stored.VHost }) {
		return e, errors.New("a link of its vhost has parked messages")
	}
	value, err := shovel.Successor(s.dialer, stored, e.Parameter.Value, e.Replaces, p.spec.VHosts)
	return e.WithValue(value), err
}

// reviewContents names what definitions do not show.
func (p *backPlan) reviewContents() {
	for _, vhost := range p.spec.VHosts {
		for q := range p.state.QueuesIn(vhost) {
			object := "queue " + name{vhost, q.Name}.String()
			switch {
			case isOwn(q.Name):
			case !q.Lasts(meta.ThroughExport): // its client declares it again
				_, lacks := p.target.Arguments(q.Type, stored(q.Arguments))
				for _, l := range lacks {
					p.lack(object, l.Feature, l.Outcome)
				}
			case q.Paused:
				p.lack(object, "a pause", "keeps the messages here until you resume the queue")
			case q.IsStream():
				p.lack(object, "the offsets of a stream", "change, and the stored ones stay here")
			}
		}
		for x := range p.state.ExchangesIn(vhost) {
			if n := (name{vhost, x.Name}); !p.willHave(n) {
				p.spec.omit(exchangeID(n))
			}
			switch object := "exchange " + (name{vhost, x.Name}).String(); x.Type {
			case exchange.Delayed:
				p.lack(object, "a delayed message", "waits here until it is due")
			case exchange.RecentHistory:
				p.lack(object, "the history of an exchange", "stays here")
			}
		}
	}
	for q := range p.state.AllQueues() {
		if q.Role() == meta.RoleMQTTStore && p.spec.chosen(q.VHost) {
			p.lack("vhost '"+q.VHost+"'", "MQTT's retained messages", "stay here, so publish them again")
		}
	}
	p.note("the messages that undo keeps, message histories, the audit trail and the configuration of the nodes stay here")
}

// reviewBindings names the bindings that only one broker has in the end.
func (p *backPlan) reviewBindings() {
	for _, b := range p.here.bindings {
		same := func(other binding) bool { return other.key == b.key && other.String() == b.String() }
		if !mirrored(b.source) && !slices.ContainsFunc(p.there.bindings, same) {
			p.lack(b.String(), "a binding to the broker's own events", policy.LeftOut)
		}
	}
	var extra []string
	local := p.here.objects(p.spec.chosen)
	for id, b := range local {
		if b != nil && p.tooManyWildcards(b) {
			p.lack(b.String(), "a topic binding with more than two words #", policy.LeftOut)
			p.spec.omit(id)
		}
	}
	for id, b := range p.there.objects(p.spec.chosen) {
		if b != nil && local[id] == nil {
			extra = append(extra, b.String())
		}
	}
	if len(extra) > 0 {
		p.note("nothing is deleted at RabbitMQ, so it also routes by: %s", strings.Join(shorten(extra, maxSentences), ", "))
	}
}

// tooManyWildcards reports whether RabbitMQ refuses the key of a binding.
func (p *backPlan) tooManyWildcards(b *binding) bool {
	x := p.here.exchanges[name{b.vhost, b.source}]
	wildcards := slices.DeleteFunc(strings.Split(b.key, "."), func(word string) bool { return word != "#" })
	return len(wildcards) > 2 && x != nil && x.Type == exchange.Topic && !p.target.BeforePatch(4, 3, 5)
}

// reviewProtocols names the clients whose protocol RabbitMQ does not speak.
func (p *backPlan) reviewProtocols() {
	for _, c := range p.here.clients {
		for _, plugin := range []string{"mqtt", "stomp", "stream"} {
			if !strings.Contains(strings.ToLower(c.GetProtocol()), plugin) {
				continue
			}
			if lacks, stays := p.target.Needs("a client of "+c.GetProtocol(), plugin); !stays {
				p.lack(describeClient(c), lacks[0].Feature, "cannot move")
			}
		}
	}
}

func describeClient(c *adminv1.MigrationClient) string {
	return fmt.Sprintf("client %s of user '%s' in vhost '%s'", c.GetName(), c.GetUser(), c.GetVhost())
}
