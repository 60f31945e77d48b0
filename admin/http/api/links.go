package api

import (
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/internal/redact"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	shovelLink     = adminv1.LinkKind_LINK_KIND_SHOVEL
	federationLink = adminv1.LinkKind_LINK_KIND_FEDERATION
)

// linkRoutes are those of RabbitMQ's management plugins for shovels and federation.
var linkRoutes = []route{
	{"GET", "shovels", monitoring, listLinks(shovelLink, showShovel), "the status of shovels", false},
	{"GET", "shovels/:vhost", monitoring, listLinks(shovelLink, showShovel), "in a virtual host", false},
	{"GET", "shovels/vhost/:vhost/:name", monitoring, getShovel, "the definition of a shovel", false},
	{"DELETE", "shovels/vhost/:vhost/:name", policymaker, deleteShovel, "", false},
	{"DELETE", "shovels/vhost/:vhost/:name/restart", monitoring, restartLink(shovelLink), "restarts it", false},
	{"GET", "federation-links", monitoring, listLinks(federationLink, showFederationLink), "the status of federation links", false},
	{"GET", "federation-links/:vhost", monitoring, listLinks(federationLink, showFederationLink), "in a virtual host", false},
	{"GET", "federation-links/state/down", monitoring, listLinks(federationLink, showFederationLink), "those that neither run nor start", false},
	{"GET", "federation-links/:vhost/state/down", monitoring, listLinks(federationLink, showFederationLink), "in a virtual host", false},
	{"DELETE", "federation-links/vhost/:vhost/:name/:node/restart", monitoring, restartLink(federationLink), "restarts the link with this id, on whichever node", false},
}

func listLinks(kind adminv1.LinkKind, show func(*adminv1.Link, *columns) *object) handler {
	return func(c *call) (any, error) {
		all, err := paging.All(c.ctx(), adminv1.NewLinkServiceClient(c.admin).ListLinks,
			&adminv1.ListLinksRequest{Kind: kind, Vhost: c.params["vhost"]}, (*adminv1.ListLinksResponse).GetLinks)
		if err != nil {
			return nil, err
		}
		onlyDown := strings.HasSuffix(c.route.path, "/down")
		match := func(l *adminv1.Link) bool { return c.sees(l.GetVhost()) && (!onlyDown || l.GetError() != "") }
		return answerList(c, list[*adminv1.Link]{all: collected(where(slices.Values(all), match)), show: show, name: linkName})
	}
}

// linkName returns what the name filter matches: a shovel's name, or what a link federates.
func linkName(l *adminv1.Link) string {
	if l.GetKind() == shovelLink {
		return l.GetName()
	}
	return l.GetDestination().GetQueue() + l.GetDestination().GetExchange()
}

// showLink returns the fields that both kinds of link have.
func showLink(l *adminv1.Link, only *columns) *object {
	o := newObject(only, 24)
	o.add("node", l.GetNode())
	o.add("vhost", l.GetVhost())
	o.add("timestamp", l.GetSince().AsTime().Format(time.DateTime))
	o.add("forwarded", l.GetForwarded())
	o.add("dropped", l.GetDropped())
	o.add("pending", l.GetPending())
	o.add("backlog", l.GetBacklog())
	if at := l.GetLastMessage(); at != nil {
		o.add("last_message_at", at.AsTime().UnixMilli())
	}
	addText(o, "last_error", l.GetLastError())
	addText(o, "remedy", l.GetRemedy())
	return o
}

// addText adds a field unless it is empty.
func addText(o *object, name, text string) {
	if text != "" {
		o.add(name, text)
	}
}

func showShovel(l *adminv1.Link, only *columns) *object {
	o := showLink(l, only)
	o.add("name", l.GetName())
	o.add("type", "dynamic")
	state := client.RabbitLinkState(l)
	o.add("state", state)
	if state == "running" || state == "blocked" {
		o.add("blocked_status", state)
	}
	o.add("remaining", client.RabbitRemaining(l))
	o.add("remaining_unacked", client.RabbitRemainingUnacked(l))
	addText(o, "reason", l.GetError())
	end := func(prefix string, e *adminv1.LinkEnd) {
		addText(o, prefix+"uri", e.GetUri())
		addText(o, prefix+"protocol", e.GetProtocol())
		addText(o, prefix+"address", e.GetAddress())
		addText(o, prefix+"queue", e.GetQueue())
		addText(o, prefix+"exchange", e.GetExchange())
		addText(o, prefix+"exchange_key", e.GetRoutingKey())
	}
	end("src_", l.GetSource())
	end("dest_", l.GetDestination())
	return o
}

func showFederationLink(l *adminv1.Link, only *columns) *object {
	o := showLink(l, only)
	o.add("id", l.GetName())
	if queue := l.GetDestination().GetQueue(); queue != "" {
		o.add("type", "queue")
		o.add("queue", queue)
		o.add("upstream_queue", l.GetSource().GetQueue())
		o.add("consumer_tag", l.GetConsumerTag())
	} else {
		o.add("type", "exchange")
		o.add("exchange", l.GetDestination().GetExchange())
		o.add("upstream_exchange", l.GetSource().GetExchange())
	}
	o.add("upstream", l.GetUpstream())
	o.add("policy", l.GetPolicy())
	o.add("uri", l.GetSource().GetUri())
	o.add("status", client.RabbitLinkState(l))
	addText(o, "error", l.GetError())
	return o
}

// getShovel shows passwords only to users who may also read the parameter.
func getShovel(c *call) (any, error) {
	p := c.state().Parameter(c.params["vhost"], "shovel", c.params["name"])
	if p == nil || !c.sees(p.VHost) || !c.seesParameter(p) {
		return nil, errNotFound
	}
	shown := *p
	if !c.has("policymaker", "administrator") {
		shown.Value = []byte(redact.Passwords(string(p.Value)))
	}
	return c.showParameter(&shown, nil), nil
}

func deleteShovel(c *call) (any, error) {
	c.params["component"] = "shovel"
	if c.state().Parameter(c.params["vhost"], "shovel", c.params["name"]) == nil {
		return nil, nil // as in RabbitMQ: a shovel may have deleted itself
	}
	return deleteParameter(c)
}

func restartLink(kind adminv1.LinkKind) handler {
	return func(c *call) (any, error) {
		if !c.sees(c.params["vhost"]) {
			return nil, errNotFound
		}
		_, err := adminv1.NewLinkServiceClient(c.admin).RestartLink(c.ctx(),
			&adminv1.RestartLinkRequest{Kind: kind, Vhost: c.params["vhost"], Name: c.params["name"]})
		return nil, err
	}
}
