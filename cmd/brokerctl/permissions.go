package main

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var permissionsCommand = noun("permissions", "permission", "What users may do in virtual hosts",
	permissionsList, permissionsSet, permissionsClear, topicCommand)

var topicCommand = noun("topic", "", "Which routing keys users may use on topic exchanges",
	topicList, topicSet, topicClear)

var permissionColumns = output.Columns[*adminv1.Permission]{
	{Name: "user", Get: func(p *adminv1.Permission) any { return p.GetUser() }},
	{Name: "vhost", Get: func(p *adminv1.Permission) any { return p.GetVhost() }},
	{Name: "configure", Get: func(p *adminv1.Permission) any { return p.GetConfigure() }},
	{Name: "write", Get: func(p *adminv1.Permission) any { return p.GetWrite() }},
	{Name: "read", Get: func(p *adminv1.Permission) any { return p.GetRead() }},
}

var topicPermissionColumns = output.Columns[*adminv1.TopicPermission]{
	{Name: "user", Get: func(p *adminv1.TopicPermission) any { return p.GetUser() }},
	{Name: "vhost", Get: func(p *adminv1.TopicPermission) any { return p.GetVhost() }},
	{Name: "exchange", Get: func(p *adminv1.TopicPermission) any { return p.GetExchange() }},
	{Name: "write", Get: func(p *adminv1.TopicPermission) any { return p.GetWrite() }},
	{Name: "read", Get: func(p *adminv1.TopicPermission) any { return p.GetRead() }},
}

func (c *call) permissions() adminv1.PermissionServiceClient {
	return adminv1.NewPermissionServiceClient(c.conn)
}

func (c *call) permissionPages(request *adminv1.ListPermissionsRequest) fetcher[*adminv1.Permission] {
	return pages(c, c.permissions().ListPermissions, request, (*adminv1.ListPermissionsResponse).GetPermissions)
}

func (c *call) topicPermissionPages(request *adminv1.ListTopicPermissionsRequest) fetcher[*adminv1.TopicPermission] {
	return pages(c, c.permissions().ListTopicPermissions, request, (*adminv1.ListTopicPermissionsResponse).GetPermissions)
}

var permissionsList = verb{
	use: "list [USER]", aliases: []string{"ls"}, short: "List permissions in all virtual hosts, or in one with --vhost",
	columns: permissionColumns.Names(),
	example: "brokerctl permissions list\nbrokerctl permissions list guest --vhost / --output json",
	subject: "user", optional: true, args: atMost(1, "one user"), complete: completeUsers,
	flags: func(fs *pflag.FlagSet) {
		filterFlags(fs, "user")
	},
	run: func(c *call) error {
		return list(c, permissionColumns, c.permissionPages(&adminv1.ListPermissionsRequest{Vhost: c.chosenVHost(), User: c.name,
			NamePrefix: c.text("prefix"), NameRegex: c.text("regex")}))
	},
}

// anything is the permission that allows everything.
const anything = ".*"

var permissionsSet = verb{
	use: "set USER [CONFIGURE WRITE READ]", short: "Set the permissions of a user in a virtual host",
	long: "set sets regular expressions on names: of what the user may declare and delete (configure), publish to and bind (write), and\n" +
		"consume and bind from (read). An empty one allows nothing.",
	example: "brokerctl permissions set app '^app\\.' '^(app\\.|events$)' '^app\\.'\n" +
		"brokerctl permissions set --name app --vhost / --configure '' --write '.*' --read '.*'",
	args: atMost(4, "a user and three expressions"), complete: completeUsers,
	flags: func(fs *pflag.FlagSet) {
		nameFlag(fs, "user")
		fs.String("configure", anything, "what the user may declare and delete")
		fs.String("write", anything, "what the user may publish to and bind")
		fs.String("read", anything, "what the user may consume and bind from")
	},
	run: func(c *call) error {
		p := &adminv1.Permission{Vhost: c.vhost, Configure: c.text("configure"), Write: c.text("write"), Read: c.text("read")}
		args := c.args
		if p.User = c.text("name"); p.User == "" {
			if len(args) == 0 {
				return usagef("name the user: %s USER [CONFIGURE WRITE READ]", c.cmd.CommandPath())
			}
			p.User, args = args[0], args[1:]
		}
		switch len(args) {
		case 0:
		case 3:
			if c.changed("configure") || c.changed("write") || c.changed("read") {
				return usagef("the expressions are given as arguments and as flags; use one of these")
			}
			p.Configure, p.Write, p.Read = args[0], args[1], args[2]
		default:
			return usagef("give three expressions (CONFIGURE WRITE READ), not %d", len(args))
		}
		if err := c.setPermission(p); err != nil {
			return err
		}
		return c.done(permissionColumns.Object(p), "set the permissions of user %q in virtual host %q", p.User, p.Vhost)
	},
}

func (c *call) setPermission(p *adminv1.Permission) error {
	_, err := c.permissions().SetPermission(c.ctx, &adminv1.SetPermissionRequest{Permission: p})
	return err
}

var permissionsClear = verb{
	use: "clear USER", short: "Take the permissions of a user in a virtual host away",
	example: "brokerctl permissions clear app --vhost /",
	subject: "user", args: atMost(1, "one user"), complete: completeUsers,
	run: func(c *call) error {
		if err := c.clearPermission(c.name); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "user", Value: c.name}, {Name: "vhost", Value: c.vhost}},
			"user %q has no permissions in virtual host %q now", c.name, c.vhost)
	},
}

func (c *call) clearPermission(user string) error {
	_, err := c.permissions().ClearPermission(c.ctx, &adminv1.ClearPermissionRequest{User: user, Vhost: c.vhost})
	return err
}

var topicList = verb{
	use: "list [USER]", aliases: []string{"ls"}, short: "List topic permissions in all virtual hosts, or in one with --vhost",
	columns: topicPermissionColumns.Names(),
	example: "brokerctl permissions topic list",
	subject: "user", optional: true, args: atMost(1, "one user"), complete: completeUsers,
	flags: func(fs *pflag.FlagSet) {
		filterFlags(fs, "user")
	},
	run: func(c *call) error {
		return list(c, topicPermissionColumns, c.topicPermissionPages(&adminv1.ListTopicPermissionsRequest{Vhost: c.chosenVHost(),
			User: c.name, NamePrefix: c.text("prefix"), NameRegex: c.text("regex")}))
	},
}

var topicSet = verb{
	use: "set USER --exchange EXCHANGE", short: "Restrict the routing keys of a user on a topic exchange",
	long: "set sets regular expressions on the routing keys that a user may publish with (write) and bind with (read). {username} and\n" +
		"{vhost} in them stand for the names.",
	example: "brokerctl permissions topic set app --exchange events --write '^{username}\\.' --read '.*'",
	subject: "user", args: atMost(1, "one user"), complete: completeUsers,
	flags: func(fs *pflag.FlagSet) {
		fs.String("exchange", "", "the topic exchange")
		fs.String("write", anything, "routing keys that the user may publish with")
		fs.String("read", anything, "routing keys that the user may bind with")
	},
	run: func(c *call) error {
		p := &adminv1.TopicPermission{User: c.name, Vhost: c.vhost, Exchange: c.text("exchange"), Write: c.text("write"), Read: c.text("read")}
		if p.Exchange == "" {
			return usagef("name the topic exchange: --exchange EXCHANGE")
		}
		if err := c.setTopicPermission(p); err != nil {
			return err
		}
		return c.done(topicPermissionColumns.Object(p), "set the topic permissions of user %q on exchange %q in virtual host %q",
			p.User, p.Exchange, p.Vhost)
	},
}

func (c *call) setTopicPermission(p *adminv1.TopicPermission) error {
	_, err := c.permissions().SetTopicPermission(c.ctx, &adminv1.SetTopicPermissionRequest{Permission: p})
	return err
}

var topicClear = verb{
	use: "clear USER", short: "Take topic permissions of a user in a virtual host away",
	example: "brokerctl permissions topic clear app --exchange events\nbrokerctl permissions topic clear app",
	subject: "user", args: atMost(1, "one user"), complete: completeUsers,
	flags: func(fs *pflag.FlagSet) {
		fs.String("exchange", "", "only on this exchange (on all)")
	},
	run: func(c *call) error {
		if err := c.clearTopicPermission(c.name, c.text("exchange")); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "user", Value: c.name}, {Name: "vhost", Value: c.vhost}, {Name: "exchange", Value: c.text("exchange")}},
			"took the topic permissions of user %q in virtual host %q away", c.name, c.vhost)
	},
}

func (c *call) clearTopicPermission(user, exchange string) error {
	_, err := c.permissions().ClearTopicPermission(c.ctx, &adminv1.ClearTopicPermissionRequest{User: user, Vhost: c.vhost, Exchange: exchange})
	return err
}
