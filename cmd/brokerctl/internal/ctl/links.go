package ctl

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
	ShovelLink     = adminv1.LinkKind_LINK_KIND_SHOVEL
	FederationLink = adminv1.LinkKind_LINK_KIND_FEDERATION
)

// linkParameter is a kind of parameter that defines links.
type linkParameter struct{ command, Component, subject, example string }

var (
	ShovelParameter   = linkParameter{"shovels", "shovel", "shovel", "archive"}
	upstreamParameter = linkParameter{"federation", "federation-upstream", "upstream", "origin"}
)

var ShovelsCommand = noun("shovels", "shovel", "Shovels, which move messages between queues and brokers",
	linksList("shovels", "List shovels with their state", ShovelLink, shovelColumns),
	ShovelParameter.set(`{"src-uri": "amqp://", "src-queue": "orders.dead", "dest-uri": "amqp:///old", "dest-queue": "archive"}`),
	ShovelParameter.enable(),
	Verb{
		Use: "restart NAME", Short: "Make a shovel connect again", Example: "brokerctl shovels restart archive",
		Subject: "shovel", Args: AtMost(1, "a name"),
		Run: func(c *Call) error {
			if err := c.RestartLink(ShovelLink, c.VHost, c.name); err != nil {
				return err
			}
			return c.doneWithLink("restarted shovel")
		},
	},
	ShovelParameter.delete())

var FederationCommand = noun("federation", "", "Upstreams and links of federated exchanges and queues",
	linksList("federation", "List federation links with their state", FederationLink, federationColumns),
	upstreamParameter.set(`{"uri": "amqp:///old", "max-hops": 2}`),
	upstreamParameter.enable(),
	Verb{
		Use: "restart NAME", Short: "Make the links to an upstream, or the link with this ID, connect again",
		Example: "brokerctl federation restart origin", Subject: "upstream or link", Args: AtMost(1, "a name"),
		Run: func(c *Call) error {
			if err := c.RestartFederation(c.name); err != nil {
				return err
			}
			return c.doneWithLink("restarted")
		},
	},
	upstreamParameter.delete())

// linkColumns are the columns of both kinds of link.
var linkColumns = output.Columns[*adminv1.Link]{
	{Name: "vhost", Get: func(l *adminv1.Link) any { return l.GetVhost() }},
	{Name: "state", Get: func(l *adminv1.Link) any { return Enum(l.GetState().String(), "LINK_STATE_") }},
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

// FederationIdentity are the columns that name a federation link.
var FederationIdentity = output.Columns[*adminv1.Link]{
	{Name: "id", Get: func(l *adminv1.Link) any { return l.GetName() }},
	{Name: "upstream", Get: func(l *adminv1.Link) any { return l.GetUpstream() }},
	{Name: "type", Get: func(l *adminv1.Link) any {
		if l.GetDestination().GetQueue() != "" {
			return "queue"
		}
		return "exchange"
	}},
}

var federationColumns = slices.Concat(FederationIdentity, linkColumns, output.Columns[*adminv1.Link]{
	{Name: "policy", Get: func(l *adminv1.Link) any { return l.GetPolicy() }, Extra: true},
})

func endName(e *adminv1.LinkEnd) string {
	return cmp.Or(e.GetQueue(), e.GetExchange(), e.GetAddress())
}

func (c *Call) LinkPages(kind adminv1.LinkKind, vhost string, onlyDown bool) Fetcher[*adminv1.Link] {
	all := pages(c, adminv1.NewLinkServiceClient(c.conn).ListLinks,
		&adminv1.ListLinksRequest{Kind: kind, Vhost: vhost}, (*adminv1.ListLinksResponse).GetLinks)
	return all.Where(func(l *adminv1.Link) bool { return !onlyDown || l.GetError() != "" })
}

func OnlyDownFlag(fs *pflag.FlagSet) {
	fs.Bool("only-down", false, "only those that are blocked, failed or disabled")
}

func linksList(command, short string, kind adminv1.LinkKind, columns output.Columns[*adminv1.Link]) Verb {
	return Verb{
		Use: "list", Aliases: []string{"ls"}, Short: short, Columns: columns.Names(), Example: "brokerctl " + command + " list",
		Flags: func(fs *pflag.FlagSet) {
			everyVHost(fs)
			OnlyDownFlag(fs)
		},
		Run: inVHosts(func(c *Call, vhost string) error {
			return List(c, columns, c.LinkPages(kind, vhost, c.Bool("only-down")))
		}),
	}
}

func (c *Call) RestartLink(kind adminv1.LinkKind, vhost, name string) error {
	_, err := adminv1.NewLinkServiceClient(c.conn).RestartLink(c.Ctx, &adminv1.RestartLinkRequest{Kind: kind, Vhost: vhost, Name: name})
	return err
}

// RestartFederation restarts the link with an ID, in any vhost, or the links to an upstream.
func (c *Call) RestartFederation(name string) error {
	found := false
	_, err := c.LinkPages(FederationLink, "", false).Each(func(l *adminv1.Link) error {
		if l.GetName() != name && (l.GetUpstream() != name || l.GetVhost() != c.VHost) {
			return nil
		}
		found = true
		return c.RestartLink(FederationLink, l.GetVhost(), l.GetName())
	})
	if err == nil && !found {
		return status.Errorf(codes.NotFound, "no federation link has the ID or the upstream '%s'", name)
	}
	return err
}

func (c *Call) doneWithLink(what string) error {
	return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.VHost}}, "%s %q", what, c.name)
}

// verb describes a command that changes one parameter, and reports that with the word done.
func (p linkParameter) verb(name, short, done string, run func(*Call, *adminv1.Parameter) error) Verb {
	return Verb{
		Use: name + " NAME", Short: short, Example: "brokerctl " + p.command + " " + name + " " + p.example,
		Subject: p.subject, Args: AtMost(1, "a name"),
		Run: func(c *Call) error {
			if err := run(c, &adminv1.Parameter{Vhost: c.VHost, Component: p.Component, Name: c.name}); err != nil {
				return err
			}
			return c.doneWithLink(done + " " + p.subject)
		},
	}
}

func (p linkParameter) set(example string) Verb {
	v := p.verb("set", "Create or replace the "+p.subject, "set", func(c *Call, named *adminv1.Parameter) error {
		if err := c.Need("NAME", "DEFINITION"); err != nil {
			return err
		}
		named.Value = c.Args[1]
		_, err := c.PutParameter(named)
		return err
	})
	v.Use, v.Example, v.Args = v.Use+" DEFINITION", v.Example+" '"+example+"'", AtMost(2, "a name and a definition")
	return v
}

func (p linkParameter) enable() Verb {
	return p.verb("enable", "Check a disabled "+p.subject+" and start it with your permissions", "enabled", func(c *Call, named *adminv1.Parameter) error {
		r, err := c.parameters().GetParameter(c.Ctx, &adminv1.GetParameterRequest{Vhost: named.Vhost, Component: named.Component, Name: named.Name})
		if err == nil {
			_, err = c.PutParameter(r.GetParameter())
		}
		return err
	})
}

func (p linkParameter) delete() Verb {
	v := p.verb("delete", "Stop and delete the "+p.subject, "deleted", func(c *Call, named *adminv1.Parameter) error {
		if err := c.confirm("Delete %s %q", p.subject, c.name); err != nil {
			return err
		}
		return c.DeleteParameter(named)
	})
	v.Aliases, v.Example = []string{"rm"}, v.Example+" --yes"
	return v
}
