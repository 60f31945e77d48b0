package ctl

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var BindingsCommand = noun("bindings", "binding", "Bindings from exchanges to queues and exchanges",
	bindingsList, bindingsDeclare, bindingsDelete)

var BindingColumns = output.Columns[*adminv1.Binding]{
	{Name: "source", Get: func(b *adminv1.Binding) any { return b.GetSource() }},
	{Name: "vhost", Get: func(b *adminv1.Binding) any { return b.GetVhost() }},
	{Name: "destination", Get: func(b *adminv1.Binding) any { return b.GetDestination() }},
	{Name: "destination_type", Get: func(b *adminv1.Binding) any { return destinationType(b) }},
	{Name: "routing_key", Get: func(b *adminv1.Binding) any { return b.GetRoutingKey() }},
	{Name: "arguments", Get: func(b *adminv1.Binding) any { return client.PlainTable(b.GetArguments()) }},
}

func destinationType(b *adminv1.Binding) string {
	if b.GetDestinationType() == adminv1.DestinationType_DESTINATION_TYPE_EXCHANGE {
		return "exchange"
	}
	return "queue"
}

func (c *Call) bindings() adminv1.BindingServiceClient {
	return adminv1.NewBindingServiceClient(c.conn)
}

func (c *Call) BindingPages(request *adminv1.ListBindingsRequest) Fetcher[*adminv1.Binding] {
	return pages(c, c.bindings().ListBindings, request, (*adminv1.ListBindingsResponse).GetBindings)
}

var bindingsList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List bindings",
	Columns: withOwner(BindingColumns).Names(),
	Example: "brokerctl bindings list\nbrokerctl bindings list --source events --output json",
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "destination")
		fs.String("source", "", "only those from this exchange")
		fs.String("destination", "", "only those to this queue or exchange")
		fs.String("destination-type", "", "only those to a queue or to an exchange")
	},
	Run: inVHosts(func(c *Call, vhost string) (err error) {
		r := &adminv1.ListBindingsRequest{Vhost: vhost, Destination: c.Text("destination"), NamePrefix: c.Text("prefix"),
			NameRegex: c.Text("regex")}
		r.Source = optional(c, "source", c.Text)
		if r.DestinationType, err = readDestinationType(c.Text("destination-type")); err != nil {
			return err
		}
		return List(c, withOwner(BindingColumns), c.BindingPages(r))
	}),
}

func readDestinationType(s string) (adminv1.DestinationType, error) {
	switch s {
	case "":
		return adminv1.DestinationType_DESTINATION_TYPE_UNSPECIFIED, nil
	case "queue":
		return adminv1.DestinationType_DESTINATION_TYPE_QUEUE, nil
	case "exchange":
		return adminv1.DestinationType_DESTINATION_TYPE_EXCHANGE, nil
	}
	return 0, Usagef("--destination-type %q is neither queue nor exchange", s)
}

func bindingFlags(fs *pflag.FlagSet) {
	fs.String("source", "", "source exchange")
	fs.String("destination", "", "destination queue or exchange")
	fs.String("destination-type", "queue", "type of the destination: queue or exchange")
	fs.String("routing-key", "", "binding key")
	argumentFlag(fs)
}

func (c *Call) binding() (*adminv1.Binding, error) {
	b := &adminv1.Binding{Vhost: c.VHost, Source: c.Text("source"), Destination: c.Text("destination"), RoutingKey: c.Text("routing-key")}
	for _, flag := range []string{"source", "destination"} {
		if c.Text(flag) == "" {
			return nil, Usagef("name the source and the destination: --source EXCHANGE --destination NAME (--%s is missing)", flag)
		}
	}
	var err error
	if b.DestinationType, err = readDestinationType(c.Text("destination-type")); err != nil {
		return nil, err
	}
	b.Arguments, err = c.headers("argument")
	return b, err
}

var bindingsDeclare = Verb{
	Use: "declare --source EXCHANGE --destination NAME", Aliases: []string{"create"}, Short: "Create a binding if it does not exist",
	Example: "brokerctl bindings declare --source events --destination orders --routing-key 'order.*'\n" +
		"brokerctl bindings declare --source amq.headers --destination events --destination-type exchange --argument x-match=any --argument kind=order",
	Flags: bindingFlags,
	Run: func(c *Call) error {
		b, err := c.binding()
		if err != nil {
			return err
		}
		r, err := c.bindings().DeclareBinding(c.Ctx, &adminv1.DeclareBindingRequest{Binding: b})
		if err != nil {
			return err
		}
		o := append(BindingColumns.Object(b), output.Member{Name: "created", Value: r.GetCreated()})
		if r.GetCreated() {
			return c.done(o, "bound %s %q to exchange %q in virtual host %q", destinationType(b), b.Destination, b.Source, c.VHost)
		}
		return c.done(o, "%s %q is bound to exchange %q like that already", destinationType(b), b.Destination, b.Source)
	},
}

var bindingsDelete = Verb{
	Use: "delete --source EXCHANGE --destination NAME", Aliases: []string{"rm"}, Short: "Delete a binding",
	Long:    "delete deletes the binding with exactly this routing key and these arguments. The exit code is 67 if there is none.",
	Example: "brokerctl bindings delete --source events --destination orders --routing-key 'order.#' --yes",
	Flags:   bindingFlags,
	Run: func(c *Call) error {
		b, err := c.binding()
		if err != nil {
			return err
		}
		if err := c.confirm("Delete the binding from %q to %s %q in virtual host %q", b.Source, destinationType(b), b.Destination, c.VHost); err != nil {
			return err
		}
		r, err := c.bindings().DeleteBinding(c.Ctx, &adminv1.DeleteBindingRequest{Binding: b})
		if err != nil {
			return err
		}
		if !r.GetDeleted() {
			return client.Problemf(client.ExitNotThere, "there is no such binding: %s shows keys and arguments",
				shell.Offer(c.ClusterID(), "bindings list").In(c.VHost).With("source", b.Source))
		}
		return c.done(BindingColumns.Object(b), "deleted the binding from %q to %s %q in virtual host %q", b.Source, destinationType(b),
			b.Destination, c.VHost)
	},
}
