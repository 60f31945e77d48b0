package main

import (
	"cmp"
	"slices"

	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	shovelLink     = adminv1.LinkKind_LINK_KIND_SHOVEL
	federationLink = adminv1.LinkKind_LINK_KIND_FEDERATION
)

// linkParameter is a kind of parameter that defines links.
type linkParameter struct{ command, component, subject, example string }

var (
	shovelParameter   = linkParameter{"shovels", "shovel", "shovel", "archive"}
	upstreamParameter = linkParameter{"federation", "federation-upstream", "upstream", "origin"}
)

var shovelsCommand = noun("shovels", "shovel", "Shovels, which move messages between queues and brokers",
	linksList("shovels", "List shovels with their state", shovelLink, shovelColumns),
	shovelParameter.set(`{"src-uri": "amqp://", "src-queue": "orders.dead", "dest-uri": "amqp:///old", "dest-queue": "archive"}`),
	shovelParameter.enable(),
	verb{
		use: "restart NAME", short: "Make a shovel connect again", example: "brokerctl shovels restart archive",
		subject: "shovel", args: atMost(1, "a name"),
		run: func(c *call) error {
			if err := c.restartLink(shovelLink, c.vhost, c.name); err != nil {
				return err
			}
			return c.doneWithLink("restarted shovel")
		},
	},
	shovelParameter.delete())

var federationCommand = noun("federation", "", "Upstreams and links of federated exchanges and queues",
	linksList("federation", "List federation links with their state", federationLink, federationColumns),
	upstreamParameter.set(`{"uri": "amqp:///old", "max-hops": 2}`),
	upstreamParameter.enable(),
	verb{
		use: "restart NAME", short: "Make the links to an upstream, or the link with this ID, connect again",
		example: "brokerctl federation restart origin", subject: "upstream or link", args: atMost(1, "a name"),
		run: func(c *call) error {
			if err := c.restartFederation(c.name); err != nil {
				return err
			}
			return c.doneWithLink("restarted")
		},
	},
	upstreamParameter.delete())

// linkColumns are the columns of both kinds of link.
var linkColumns = output.Columns[*adminv1.Link]{
	{Name: "vhost", Get: func(l *adminv1.Link) any { return l.GetVhost() }},
	{Name: "state", Get: func(l *adminv1.Link) any { return enum(l.GetState().String(), "LINK_STATE_") }},
	{Name: "source", Get: func(l *adminv1.Link) any { return endName(l.GetSource()) }},
	{Name: "destination", Get: func(l *adminv1.Link) any { return endName(l.GetDestination()) }},
	{Name: "forwarded", Get: func(l *adminv1.Link) any { return l.GetForwarded() }},
	{Name: "backlog", Get: func(l *adminv1.Link) any { return l.GetBacklog() }},
	{Name: "error", Get: func(l *adminv1.Link) any { return l.GetError() }},
	{Name: "remedy", Get: func(l *adminv1.Link) any { return l.GetRemedy() }, Extra: true},
	{Name: "last_error", Get: func(l *adminv1.Link) any { return l.GetLastError() }, Extra: true},
	{Name: "node", Get: func(l *adminv1.Link) any { return l.GetNode() }, Extra: true},
	{Name: "since", Get: func(l *adminv1.Link) any { return moment(l.GetSince()) }, Extra: true},
	{Name: "last_message", Get: func(l *adminv1.Link) any { return moment(l.GetLastMessage()) }, Extra: true},
	{Name: "pending", Get: func(l *adminv1.Link) any { return l.GetPending() }, Extra: true},
	{Name: "dropped", Get: func(l *adminv1.Link) any { return l.GetDropped() }, Extra: true},
	{Name: "source_uri", Get: func(l *adminv1.Link) any { return l.GetSource().GetUri() }, Extra: true},
}

var shovelColumns = slices.Concat(output.Columns[*adminv1.Link]{
	{Name: "name", Get: func(l *adminv1.Link) any { return l.GetName() }},
}, linkColumns, output.Columns[*adminv1.Link]{
	{Name: "destination_uri", Get: func(l *adminv1.Link) any { return l.GetDestination().GetUri() }, Extra: true},
})

// federationIdentity are the columns that name a federation link.
var federationIdentity = output.Columns[*adminv1.Link]{
	{Name: "id", Get: func(l *adminv1.Link) any { return l.GetName() }},
	{Name: "upstream", Get: func(l *adminv1.Link) any { return l.GetUpstream() }},
	{Name: "type", Get: func(l *adminv1.Link) any {
		if l.GetDestination().GetQueue() != "" {
			return "queue"
		}
		return "exchange"
	}},
}

var federationColumns = slices.Concat(federationIdentity, linkColumns, output.Columns[*adminv1.Link]{
	{Name: "policy", Get: func(l *adminv1.Link) any { return l.GetPolicy() }, Extra: true},
})

func endName(e *adminv1.LinkEnd) string {
	return cmp.Or(e.GetQueue(), e.GetExchange(), e.GetAddress())
}

func (c *call) linkPages(kind adminv1.LinkKind, vhost string, onlyDown bool) fetcher[*adminv1.Link] {
	all := pages(c, adminv1.NewLinkServiceClient(c.conn).ListLinks,
		&adminv1.ListLinksRequest{Kind: kind, Vhost: vhost}, (*adminv1.ListLinksResponse).GetLinks)
	return all.where(func(l *adminv1.Link) bool { return !onlyDown || l.GetError() != "" })
}

func onlyDownFlag(fs *pflag.FlagSet) {
	fs.Bool("only-down", false, "only those that are blocked, failed or disabled")
}

func linksList(command, short string, kind adminv1.LinkKind, columns output.Columns[*adminv1.Link]) verb {
	return verb{
		use: "list", aliases: []string{"ls"}, short: short, columns: columns.Names(), example: "brokerctl " + command + " list",
		flags: func(fs *pflag.FlagSet) {
			everyVHost(fs)
			onlyDownFlag(fs)
		},
		run: inVHosts(func(c *call, vhost string) error {
			return list(c, columns, c.linkPages(kind, vhost, c.bool("only-down")))
		}),
	}
}

func (c *call) restartLink(kind adminv1.LinkKind, vhost, name string) error {
	_, err := adminv1.NewLinkServiceClient(c.conn).RestartLink(c.ctx, &adminv1.RestartLinkRequest{Kind: kind, Vhost: vhost, Name: name})
	return err
}

// restartFederation restarts the link with an ID, in any vhost, or the links to an upstream.
func (c *call) restartFederation(name string) error {
	found := false
	_, err := c.linkPages(federationLink, "", false).each(func(l *adminv1.Link) error {
		if l.GetName() != name && (l.GetUpstream() != name || l.GetVhost() != c.vhost) {
			return nil
		}
		found = true
		return c.restartLink(federationLink, l.GetVhost(), l.GetName())
	})
	if err == nil && !found {
		return status.Errorf(codes.NotFound, "no federation link has the ID or the upstream '%s'", name)
	}
	return err
}

func (c *call) doneWithLink(what string) error {
	return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.vhost}}, "%s %q", what, c.name)
}

// verb describes a command that changes one parameter, and reports that with the word done.
func (p linkParameter) verb(name, short, done string, run func(*call, *adminv1.Parameter) error) verb {
	return verb{
		use: name + " NAME", short: short, example: "brokerctl " + p.command + " " + name + " " + p.example,
		subject: p.subject, args: atMost(1, "a name"),
		run: func(c *call) error {
			if err := run(c, &adminv1.Parameter{Vhost: c.vhost, Component: p.component, Name: c.name}); err != nil {
				return err
			}
			return c.doneWithLink(done + " " + p.subject)
		},
	}
}

func (p linkParameter) set(example string) verb {
	v := p.verb("set", "Create or replace the "+p.subject, "set", func(c *call, named *adminv1.Parameter) error {
		if err := c.need("NAME", "DEFINITION"); err != nil {
			return err
		}
		named.Value = c.args[1]
		_, err := c.putParameter(named)
		return err
	})
	v.use, v.example, v.args = v.use+" DEFINITION", v.example+" '"+example+"'", atMost(2, "a name and a definition")
	return v
}

func (p linkParameter) enable() verb {
	return p.verb("enable", "Check a disabled "+p.subject+" and start it with your permissions", "enabled", func(c *call, named *adminv1.Parameter) error {
		r, err := c.parameters().GetParameter(c.ctx, &adminv1.GetParameterRequest{Vhost: named.Vhost, Component: named.Component, Name: named.Name})
		if err == nil {
			_, err = c.putParameter(r.GetParameter())
		}
		return err
	})
}

func (p linkParameter) delete() verb {
	v := p.verb("delete", "Stop and delete the "+p.subject, "deleted", func(c *call, named *adminv1.Parameter) error {
		if err := c.confirm("Delete %s %q", p.subject, c.name); err != nil {
			return err
		}
		return c.deleteParameter(named)
	})
	v.aliases, v.example = []string{"rm"}, v.example+" --yes"
	return v
}
