package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/frontend/federation"
	"github.com/brokerd/brokerd/frontend/link"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// linkRemedies go by the text of an error, which may be another broker's. The first match wins.
var linkRemedies = []struct{ symptom, remedy string }{
	{link.ErrUnroutable.Error(), "declare or bind a queue at the destination; the messages wait at the source"},
	{link.ErrNacked.Error(), "consume from the destination queue, raise its length limit, or start its node"},
	{"its author", "give that user the right back, or set the link again as another user"},
	{"user_id", "give the user at the destination the tag impersonator, or set user_id in dest-publish-properties"},
	{"its own upstream", "correct the upstream's URI, or narrow the policy's pattern"},
	{"inequivalent", "make the definition match the existing queue or exchange, or delete that"},
	{"ACCESS_REFUSED", "correct the user and password in the URI, or grant that user the permission"},
	{"NOT_ALLOWED", "check that the virtual host in the URI exists, and that the user has permissions there"},
	{"NOT_FOUND", "declare the missing queue or exchange, or correct its name in the definition"},
	{"tls:", "check cacertfile, certfile, keyfile and server_name_indication in the URI"},
	{"connecting to", "start the other broker, or correct the host and port in the URI"},
}

// linkRemedy says what to do about a link that moves no messages.
func linkRemedy(s *link.Status) string {
	if s.State == link.Disabled {
		return "" // the reason names the command
	}
	remedy := "correct the definition, or look at the log of the other broker"
	if s.State == link.Blocked {
		remedy = "look for a memory or disk alarm at the destination"
	}
	for _, r := range linkRemedies {
		if strings.Contains(s.Reason, r.symptom) {
			remedy = r.remedy
			break
		}
	}
	if s.State == link.Terminated {
		remedy += "; then restart it"
	}
	return remedy
}

// stuckLinks finds this node's shovels and federation links that move no messages.
func (d *diagnosis) stuckLinks() {
	for _, s := range d.api.linkStatuses(0, "") {
		l := d.api.linkOf(&s)
		if !s.Here || l.Error == "" || s.State == link.Disabled {
			continue
		}
		what := "shovel '" + l.Name + "'"
		if l.Kind == federationLink {
			what = "federation link " + text(s.Name)
		}
		evidence := fmt.Sprintf("%s for %v: %s", s.State, time.Since(s.Since).Round(time.Second), l.Error)
		if l.Backlog > 0 {
			evidence += fmt.Sprintf("; %d messages wait", l.Backlog)
		}
		d.found("stuck_links", warning, &adminv1.Finding{Vhost: l.Vhost, Object: l.Name,
			Finding: what + " moves no messages", Evidence: evidence, Remedy: l.Remedy})
	}
	for q := range d.api.Broker.State().QueuesIn(link.ParkingVHost) {
		if s, here := d.api.Broker.QueueStats(q.ID); here && s.Ready > 0 && s.Consumers == 0 {
			d.found("stuck_links", warning, &adminv1.Finding{Vhost: q.VHost, Object: text(q.Name),
				Finding: "a link has parked messages and does not forward them", Evidence: fmt.Sprintf("%d messages wait in queue '%s'", s.Ready, text(q.Name)),
				Remedy: "repair the link, or set it again if it was deleted; or move the messages with a shovel, and delete the queue"})
		}
	}
}

// disabledLinks finds shovels and upstreams that wait for an operator.
func (d *diagnosis) disabledLinks() {
	found := func(kind, vhost, name, why string) {
		d.found("disabled_links", warning, &adminv1.Finding{Vhost: text(vhost), Object: text(name),
			Finding: fmt.Sprintf("%s '%s' is disabled", kind, text(name)), Evidence: text(why),
			Remedy: "read its definition (brokerctl parameters list), then enable or delete it"})
	}
	for _, s := range d.api.linkStatuses(shovelLink, "") {
		if s.State == link.Disabled {
			found("shovel", s.VHost, s.Name, s.Reason)
		}
	}
	for p := range d.api.Broker.State().Parameters() {
		if why := federation.WhyDisabled(p); why != "" {
			found("upstream", p.VHost, p.Name, why)
		}
	}
}

// orphanedLinks finds the links of former administrators, which go on with all rights.
func (d *diagnosis) orphanedLinks() {
	b := d.api.Broker
	for p := range b.State().Parameters() {
		name := p.Author.Name
		if !p.Author.Administrator || name == "" || !auth.IsStoredKey(name) {
			continue
		}
		if u := b.State().User(name); u == nil || !slices.Contains(u.Tags, string(administrator)) && !b.Backends().LendsTags() {
			d.found("orphaned_links", info, &adminv1.Finding{Vhost: text(p.VHost), Object: text(p.Name),
				Finding:  fmt.Sprintf("%s '%s' has all rights, but its author is no administrator any more", p.Component, text(p.Name)),
				Evidence: fmt.Sprintf("user '%s' has set it", text(name)),
				Remedy:   "read its definition (brokerctl parameters list), then set it again or delete it"})
		}
	}
}

// federation finds policies without upstreams, and a cluster name that may not be unique.
func (d *diagnosis) federation() {
	b := d.api.Broker
	s := b.State()
	for p := range s.Policies() {
		if err := federation.CheckPolicy(s, p); err != nil {
			d.found("federation", warning, &adminv1.Finding{Vhost: text(p.VHost), Object: text(p.Name),
				Finding: fmt.Sprintf("policy '%s' lacks an upstream", text(p.Name)), Evidence: text(err.Error()),
				Remedy: "define the upstream (brokerctl federation set), or correct the policy"})
		}
	}
	federated := len(d.api.linkStatuses(federationLink, "")) > 0
	for x := range s.Exchanges() {
		federated = federated || x.Type == exchange.Upstream
	}
	if federated && b.LastingName() != b.ClusterName() {
		d.found("federation", info, &adminv1.Finding{Finding: "the cluster takes part in federation and has no name of its own",
			Evidence: fmt.Sprintf("it is called '%s' after a node, and RabbitMQ takes two clusters of one name for a loop", text(b.ClusterName())),
			Remedy:   "if messages pass through a RabbitMQ, choose a unique name: brokerctl set_cluster_name NAME"})
	}
}
