package main

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var vhostsCommand = noun("vhosts", "vhost", "Virtual hosts",
	vhostsList, vhostsShow, vhostsCreate, vhostsSet, vhostsDelete)

var vhostColumns = output.Columns[*adminv1.VHost]{
	{Name: "name", Get: func(v *adminv1.VHost) any { return v.GetName() }},
	{Name: "description", Get: func(v *adminv1.VHost) any { return v.GetDescription() }},
	{Name: "tags", Get: func(v *adminv1.VHost) any { return v.GetTags() }, Extra: true},
	{Name: "default_queue_type", Get: func(v *adminv1.VHost) any { return v.GetDefaultQueueType() }, Extra: true},
	{Name: "tracing", Get: func(v *adminv1.VHost) any { return v.GetTracing() }},
	{Name: "protected", Get: func(v *adminv1.VHost) any { return v.GetProtected() }},
	{Name: "merge_policies", Get: func(v *adminv1.VHost) any { return v.GetMergePolicies() }, Extra: true},
	{Name: "queues", Get: func(v *adminv1.VHost) any { return v.GetQueues() }},
	{Name: "messages", Get: func(v *adminv1.VHost) any {
		return v.GetMessagesReady() + v.GetMessagesUnacknowledged() + v.GetMessagesDelayed() + v.GetMessagesDlx()
	}},
	{Name: "messages_ready", Get: func(v *adminv1.VHost) any { return v.GetMessagesReady() }, Extra: true},
	{Name: "messages_unacknowledged", Get: func(v *adminv1.VHost) any { return v.GetMessagesUnacknowledged() }, Extra: true},
	{Name: "messages_delayed", Get: func(v *adminv1.VHost) any { return v.GetMessagesDelayed() }, Extra: true},
	{Name: "messages_dlx", Get: func(v *adminv1.VHost) any { return v.GetMessagesDlx() }, Extra: true},
	{Name: "connections", Get: func(v *adminv1.VHost) any { return v.GetConnections() }},
}

func (c *call) vhosts() adminv1.VHostServiceClient { return adminv1.NewVHostServiceClient(c.conn) }

func (c *call) vhostPages(request *adminv1.ListVHostsRequest) fetcher[*adminv1.VHost] {
	return pages(c, c.vhosts().ListVHosts, request, (*adminv1.ListVHostsResponse).GetVhosts)
}

var vhostsList = verb{
	use: "list", aliases: []string{"ls"}, short: "List virtual hosts",
	columns: vhostColumns.Names(),
	example: "brokerctl vhosts list\nbrokerctl vhosts list --columns name,queues,messages",
	flags:   func(fs *pflag.FlagSet) { filterFlags(fs, "name") },
	run: func(c *call) error {
		return list(c, vhostColumns, c.vhostPages(&adminv1.ListVHostsRequest{NamePrefix: c.text("prefix"), NameRegex: c.text("regex")}))
	},
}

var vhostsShow = verb{
	use: "show NAME", aliases: []string{"describe"}, short: "Show a virtual host",
	example: "brokerctl vhosts show /\nbrokerctl vhosts show --name / --output json",
	subject: "virtual host", args: atMost(1, "one name"), complete: completeVHosts,
	run: func(c *call) error {
		return c.showLive(func() (output.Object, error) {
			r, err := c.vhosts().GetVHost(c.ctx, &adminv1.GetVHostRequest{Name: c.name})
			c.warnUnreachable(r.GetUnreachableNodes())
			return vhostColumns.Object(r.GetVhost()), err
		})
	},
}

func vhostFlags(fs *pflag.FlagSet) {
	fs.String("description", "", "what it is for")
	fs.StringSlice("tags", nil, "words to sort virtual hosts by (a,b,c)")
	fs.String("default-queue-type", "", "type of queues that are declared without one")
	fs.Bool("tracing", false, "copy messages to amq.rabbitmq.trace")
	fs.Bool("protected", false, "protect it from deletion")
	fs.Bool("merge-policies", false, "apply all policies that match, merged key by key, and not only the one with the highest priority")
}

// changeVHost puts the flags that are given into v.
func (c *call) changeVHost(v *adminv1.VHost) {
	override(c, &v.Description, "description", c.text)
	if c.changed("tags") {
		v.Tags, _ = c.cmd.Flags().GetStringSlice("tags")
	}
	override(c, &v.DefaultQueueType, "default-queue-type", c.text)
	override(c, &v.Tracing, "tracing", c.bool)
	override(c, &v.Protected, "protected", c.bool)
	v.MergePolicies = optional(c, "merge-policies", c.bool)
}

var vhostsCreate = verb{
	use: "create NAME", aliases: []string{"add", "declare"}, short: "Create a virtual host",
	long:    "create creates a virtual host. A user who creates one gets all permissions in it.",
	example: "brokerctl vhosts create staging --description 'for tests' --tags test,small",
	subject: "virtual host", args: atMost(1, "one name"),
	flags: vhostFlags,
	run: func(c *call) error {
		v := &adminv1.VHost{Name: c.name}
		c.changeVHost(v)
		if err := c.putVHost(v, adminv1.PutMode_PUT_MODE_CREATE); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "created", Value: true}}, "created virtual host %q", c.name)
	},
}

func (c *call) putVHost(v *adminv1.VHost, mode adminv1.PutMode) error {
	_, err := c.vhosts().PutVHost(c.ctx, &adminv1.PutVHostRequest{Vhost: v, Mode: mode})
	return err
}

var vhostsSet = verb{
	use: "set NAME", aliases: []string{"update"}, short: "Change properties of a virtual host",
	example: "brokerctl vhosts set / --description 'the first one'\nbrokerctl vhosts set / --tracing=false --protected=false",
	subject: "virtual host", args: atMost(1, "one name"), complete: completeVHosts,
	flags: vhostFlags,
	run: func(c *call) error {
		if err := c.updateVHost(c.name, c.changeVHost); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}}, "changed virtual host %q", c.name)
	},
}

// updateVHost changes a virtual host that is there.
func (c *call) updateVHost(name string, change func(*adminv1.VHost)) error {
	r, err := c.vhosts().GetVHost(c.ctx, &adminv1.GetVHostRequest{Name: name})
	if err != nil {
		return err
	}
	old := r.GetVhost()
	v := &adminv1.VHost{Name: old.GetName(), Description: old.GetDescription(), Tags: old.GetTags(),
		DefaultQueueType: old.GetDefaultQueueType(), Tracing: old.GetTracing(), Protected: old.GetProtected()}
	change(v)
	return c.putVHost(v, adminv1.PutMode_PUT_MODE_UPDATE)
}

var vhostsDelete = verb{
	use: "delete NAME", aliases: []string{"rm"}, short: "Delete a virtual host with everything in it",
	long:    "delete deletes a virtual host with its queues, messages and permissions, and closes its connections.",
	example: "brokerctl vhosts delete old --yes",
	subject: "virtual host", args: atMost(1, "one name"), complete: completeVHosts,
	run: func(c *call) error {
		if err := c.confirm("Delete virtual host %q with all its queues and messages", c.name); err != nil {
			return err
		}
		if err := c.deleteVHost(c.name); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}}, "deleted virtual host %q", c.name)
	},
}

func (c *call) deleteVHost(name string) error {
	_, err := c.vhosts().DeleteVHost(c.long(), &adminv1.DeleteVHostRequest{Name: name})
	return err
}
