package ctl

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var VHostsCommand = noun("vhosts", "vhost", "Virtual hosts",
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

func (c *Call) vhosts() adminv1.VHostServiceClient { return adminv1.NewVHostServiceClient(c.conn) }

func (c *Call) VHostPages(request *adminv1.ListVHostsRequest) Fetcher[*adminv1.VHost] {
	return pages(c, c.vhosts().ListVHosts, request, (*adminv1.ListVHostsResponse).GetVhosts)
}

var vhostsList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List virtual hosts",
	Columns: withOwner(vhostColumns).Names(),
	Example: "brokerctl vhosts list\nbrokerctl vhosts list --columns name,queues,messages",
	Flags:   func(fs *pflag.FlagSet) { filterFlags(fs, "name") },
	Run: func(c *Call) error {
		return List(c, withOwner(vhostColumns), c.VHostPages(&adminv1.ListVHostsRequest{NamePrefix: c.Text("prefix"), NameRegex: c.Text("regex")}))
	},
}

var vhostsShow = Verb{
	Use: "show NAME", Aliases: []string{"describe"}, Short: "Show a virtual host",
	Example: "brokerctl vhosts show /\nbrokerctl vhosts show --name / --output json",
	Subject: "virtual host", Args: AtMost(1, "one name"), Complete: completeVHosts,
	Run: func(c *Call) error {
		return c.showLive(func() (output.Object, error) {
			r, err := c.vhosts().GetVHost(c.Ctx, &adminv1.GetVHostRequest{Name: c.name})
			c.WarnUnreachable(r.GetUnreachableNodes())
			return andOwner(vhostColumns.Object(r.GetVhost()), r.GetVhost()), err
		})
	},
}

func vhostFlags(fs *pflag.FlagSet) {
	fs.String("description", "", "description of the virtual host")
	fs.StringSlice("tags", nil, "tags of the virtual host (a,b,c)")
	fs.String("default-queue-type", "", "type of queues that are declared without one")
	fs.Bool("tracing", false, "copy messages to amq.rabbitmq.trace")
	fs.Bool("protected", false, "protect it from deletion")
	fs.Bool("merge-policies", false, "apply all policies that match, merged key by key, and not only the one with the highest priority")
}

// ChangeVHost puts the flags that are given into v.
func (c *Call) ChangeVHost(v *adminv1.VHost) {
	Override(c, &v.Description, "description", c.Text)
	if c.Changed("tags") {
		v.Tags, _ = c.Cmd.Flags().GetStringSlice("tags")
	}
	Override(c, &v.DefaultQueueType, "default-queue-type", c.Text)
	Override(c, &v.Tracing, "tracing", c.Bool)
	Override(c, &v.Protected, "protected", c.Bool)
	v.MergePolicies = optional(c, "merge-policies", c.Bool)
}

var vhostsCreate = Verb{
	Use: "create NAME", Aliases: []string{"add", "declare"}, Short: "Create a virtual host",
	Long:    "create creates a virtual host. A user who creates one gets all permissions in it.",
	Example: "brokerctl vhosts create staging --description 'for tests' --tags test,small",
	Subject: "virtual host", Args: AtMost(1, "one name"),
	Flags: vhostFlags,
	Run: func(c *Call) error {
		v := &adminv1.VHost{Name: c.name}
		c.ChangeVHost(v)
		if err := c.PutVHost(v, adminv1.PutMode_PUT_MODE_CREATE); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "created", Value: true}}, "created virtual host %q", c.name)
	},
}

func (c *Call) PutVHost(v *adminv1.VHost, mode adminv1.PutMode) error {
	_, err := c.vhosts().PutVHost(c.Ctx, &adminv1.PutVHostRequest{Vhost: v, Mode: mode})
	return err
}

var vhostsSet = Verb{
	Use: "set NAME", Aliases: []string{"update"}, Short: "Change properties of a virtual host",
	Example: "brokerctl vhosts set / --description 'the first one'\nbrokerctl vhosts set / --tracing=false --protected=false",
	Subject: "virtual host", Args: AtMost(1, "one name"), Complete: completeVHosts,
	Flags: vhostFlags,
	Run: func(c *Call) error {
		if err := c.UpdateVHost(c.name, c.ChangeVHost); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}}, "changed virtual host %q", c.name)
	},
}

// UpdateVHost changes a virtual host that is there.
func (c *Call) UpdateVHost(name string, change func(*adminv1.VHost)) error {
	r, err := c.vhosts().GetVHost(c.Ctx, &adminv1.GetVHostRequest{Name: name})
	if err != nil {
		return err
	}
	old := r.GetVhost()
	v := &adminv1.VHost{Name: old.GetName(), Description: old.GetDescription(), Tags: old.GetTags(),
		DefaultQueueType: old.GetDefaultQueueType(), Tracing: old.GetTracing(), Protected: old.GetProtected()}
	change(v)
	return c.PutVHost(v, adminv1.PutMode_PUT_MODE_UPDATE)
}

var vhostsDelete = Verb{
	Use: "delete NAME", Aliases: []string{"rm"}, Short: "Delete a virtual host with everything in it",
	Long: "delete deletes a virtual host with its queues, messages and permissions, and closes its connections.\n" +
		"Undo keeps nothing of it, and erases what it has kept there. Only a backup can bring it back.",
	Example: "brokerctl vhosts delete old --yes",
	Subject: "virtual host", Args: AtMost(1, "one name"), Complete: completeVHosts,
	Removes:  "vhost",
	Question: "Delete virtual host %[1]q with all its queues and messages, which undo cannot bring back",
	Run: func(c *Call) error {
		if err := c.DeleteVHost(c.name); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}}, "deleted virtual host %q", c.name)
	},
}

func (c *Call) DeleteVHost(name string) error {
	_, err := c.vhosts().DeleteVHost(c.Long(), &adminv1.DeleteVHostRequest{Name: name})
	return err
}
