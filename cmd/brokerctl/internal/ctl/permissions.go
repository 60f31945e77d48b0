package ctl

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var PermissionsCommand = noun("permissions", "permission", "What users may do in virtual hosts",
	permissionsList, permissionsSet, permissionsClear, topicCommand)

var topicCommand = noun("topic", "", "Which routing keys users may use on topic exchanges",
	topicList, topicSet, topicClear)

var PermissionColumns = output.Columns[*adminv1.Permission]{
	{Name: "user", Get: func(p *adminv1.Permission) any { return p.GetUser() }},
	{Name: "vhost", Get: func(p *adminv1.Permission) any { return p.GetVhost() }},
	{Name: "configure", Get: func(p *adminv1.Permission) any { return p.GetConfigure() }},
	{Name: "write", Get: func(p *adminv1.Permission) any { return p.GetWrite() }},
	{Name: "read", Get: func(p *adminv1.Permission) any { return p.GetRead() }},
}

var TopicPermissionColumns = output.Columns[*adminv1.TopicPermission]{
	{Name: "user", Get: func(p *adminv1.TopicPermission) any { return p.GetUser() }},
	{Name: "vhost", Get: func(p *adminv1.TopicPermission) any { return p.GetVhost() }},
	{Name: "exchange", Get: func(p *adminv1.TopicPermission) any { return p.GetExchange() }},
	{Name: "write", Get: func(p *adminv1.TopicPermission) any { return p.GetWrite() }},
	{Name: "read", Get: func(p *adminv1.TopicPermission) any { return p.GetRead() }},
}

func (c *Call) permissions() adminv1.PermissionServiceClient {
	return adminv1.NewPermissionServiceClient(c.conn)
}

func (c *Call) PermissionPages(request *adminv1.ListPermissionsRequest) Fetcher[*adminv1.Permission] {
	return pages(c, c.permissions().ListPermissions, request, (*adminv1.ListPermissionsResponse).GetPermissions)
}

func (c *Call) TopicPermissionPages(request *adminv1.ListTopicPermissionsRequest) Fetcher[*adminv1.TopicPermission] {
	return pages(c, c.permissions().ListTopicPermissions, request, (*adminv1.ListTopicPermissionsResponse).GetPermissions)
}

var permissionsList = Verb{
	Use: "list [USER]", Aliases: []string{"ls"}, Short: "List permissions in all virtual hosts, or in one with --vhost",
	Columns: withOwner(PermissionColumns).Names(),
	Example: "brokerctl permissions list\nbrokerctl permissions list guest --vhost / --output json",
	Subject: "user", Optional: true, Args: AtMost(1, "one user"), Complete: completeUsers,
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "user")
	},
	Run: func(c *Call) error {
		return List(c, withOwner(PermissionColumns), c.PermissionPages(&adminv1.ListPermissionsRequest{Vhost: c.ChosenVHost(), User: c.name,
			NamePrefix: c.Text("prefix"), NameRegex: c.Text("regex")}))
	},
}

// anything is the permission that allows everything.
const anything = ".*"

var permissionsSet = Verb{
	Use: "set USER [CONFIGURE WRITE READ]", Short: "Set the permissions of a user in a virtual host",
	Long: "set takes three regular expressions. They match the names that the user may declare and delete (configure),\n" +
		"publish to and bind (write), and consume and bind from (read). An empty expression allows nothing.",
	Example: "brokerctl permissions set app '^app\\.' '^(app\\.|events$)' '^app\\.'\n" +
		"brokerctl permissions set --name app --vhost / --configure '' --write '.*' --read '.*'",
	Args: AtMost(4, "a user and three expressions"), Complete: completeUsers,
	Flags: func(fs *pflag.FlagSet) {
		nameFlag(fs, "user")
		fs.String("configure", anything, "what the user may declare and delete")
		fs.String("write", anything, "what the user may publish to and bind")
		fs.String("read", anything, "what the user may consume and bind from")
	},
	Run: func(c *Call) error {
		p := &adminv1.Permission{Vhost: c.VHost, Configure: c.Text("configure"), Write: c.Text("write"), Read: c.Text("read")}
		args := c.Args
		if p.User = c.Text("name"); p.User == "" {
			if len(args) == 0 {
				return Usagef("name the user: %s USER [CONFIGURE WRITE READ]", c.Cmd.CommandPath())
			}
			p.User, args = args[0], args[1:]
		}
		var ended []string
		switch len(args) {
		case 0:
			ended = c.endedByPermission(p)
		case 3:
			if c.Changed("configure") || c.Changed("write") || c.Changed("read") {
				return Usagef("the expressions are given as arguments and as flags; use one of these")
			}
			p.Configure, p.Write, p.Read = args[0], args[1], args[2]
		default:
			return Usagef("give three expressions (CONFIGURE WRITE READ), not %d", len(args))
		}
		if err := c.SetPermission(p); err != nil {
			return err
		}
		c.warnEnded("user", p.User, ended)
		return c.done(PermissionColumns.Object(p), "set the permissions of user %q in virtual host %q", p.User, p.Vhost)
	},
}

func (c *Call) SetPermission(p *adminv1.Permission) error {
	_, err := c.permissions().SetPermission(c.Ctx, &adminv1.SetPermissionRequest{Permission: p})
	return err
}

var permissionsClear = Verb{
	Use: "clear USER", Short: "Remove a user's permissions in a virtual host",
	Example: "brokerctl permissions clear app --vhost /",
	Subject: "user", Args: AtMost(1, "one user"), Complete: completeUsers,
	Run: func(c *Call) error {
		if err := c.ClearPermission(c.name); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "user", Value: c.name}, {Name: "vhost", Value: c.VHost}},
			"user %q has no permissions in virtual host %q now", c.name, c.VHost)
	},
}

func (c *Call) ClearPermission(user string) error {
	_, err := c.permissions().ClearPermission(c.Ctx, &adminv1.ClearPermissionRequest{User: user, Vhost: c.VHost})
	return err
}

var topicList = Verb{
	Use: "list [USER]", Aliases: []string{"ls"}, Short: "List topic permissions in all virtual hosts, or in one with --vhost",
	Columns: withOwner(TopicPermissionColumns).Names(),
	Example: "brokerctl permissions topic list",
	Subject: "user", Optional: true, Args: AtMost(1, "one user"), Complete: completeUsers,
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "user")
	},
	Run: func(c *Call) error {
		return List(c, withOwner(TopicPermissionColumns), c.TopicPermissionPages(&adminv1.ListTopicPermissionsRequest{Vhost: c.ChosenVHost(),
			User: c.name, NamePrefix: c.Text("prefix"), NameRegex: c.Text("regex")}))
	},
}

var topicSet = Verb{
	Use: "set USER --exchange EXCHANGE", Short: "Restrict the routing keys of a user on a topic exchange",
	Long: "set sets regular expressions on the routing keys that a user may publish with (write) and bind with (read). {username} and\n" +
		"{vhost} in them stand for the names.",
	Example: "brokerctl permissions topic set app --exchange events --write '^{username}\\.' --read '.*'",
	Subject: "user", Args: AtMost(1, "one user"), Complete: completeUsers,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("exchange", "", "the topic exchange")
		fs.String("write", anything, "routing keys that the user may publish with")
		fs.String("read", anything, "routing keys that the user may bind with")
	},
	Run: func(c *Call) error {
		p := &adminv1.TopicPermission{User: c.name, Vhost: c.VHost, Exchange: c.Text("exchange"), Write: c.Text("write"), Read: c.Text("read")}
		if p.Exchange == "" {
			return Usagef("name the topic exchange: --exchange EXCHANGE")
		}
		ended := c.endedByTopicPermission(p)
		if err := c.SetTopicPermission(p); err != nil {
			return err
		}
		c.warnEnded("user", p.User, ended)
		return c.done(TopicPermissionColumns.Object(p), "set the topic permissions of user %q on exchange %q in virtual host %q",
			p.User, p.Exchange, p.Vhost)
	},
}

func (c *Call) SetTopicPermission(p *adminv1.TopicPermission) error {
	_, err := c.permissions().SetTopicPermission(c.Ctx, &adminv1.SetTopicPermissionRequest{Permission: p})
	return err
}

var topicClear = Verb{
	Use: "clear USER", Short: "Remove a user's topic permissions in a virtual host",
	Example: "brokerctl permissions topic clear app --exchange events\nbrokerctl permissions topic clear app",
	Subject: "user", Args: AtMost(1, "one user"), Complete: completeUsers,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("exchange", "", "only on this exchange (default: all)")
	},
	Run: func(c *Call) error {
		if err := c.ClearTopicPermission(c.name, c.Text("exchange")); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "user", Value: c.name}, {Name: "vhost", Value: c.VHost}, {Name: "exchange", Value: c.Text("exchange")}},
			"took the topic permissions of user %q in virtual host %q away", c.name, c.VHost)
	},
}

func (c *Call) ClearTopicPermission(user, exchange string) error {
	_, err := c.permissions().ClearTopicPermission(c.Ctx, &adminv1.ClearTopicPermissionRequest{User: user, Vhost: c.VHost, Exchange: exchange})
	return err
}
