package main

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var exchangesCommand = noun("exchanges", "exchange", "Exchanges",
	exchangesList, exchangesShow, exchangesDeclare, exchangesConvert, exchangesDelete)

var exchangeColumns = output.Columns[*adminv1.Exchange]{
	{Name: "name", Get: func(x *adminv1.Exchange) any { return x.GetName() }},
	{Name: "vhost", Get: func(x *adminv1.Exchange) any { return x.GetVhost() }},
	{Name: "type", Get: func(x *adminv1.Exchange) any { return x.GetType() }},
	{Name: "durable", Get: func(x *adminv1.Exchange) any { return x.GetDurable() }},
	{Name: "auto_delete", Get: func(x *adminv1.Exchange) any { return x.GetAutoDelete() }},
	{Name: "internal", Get: func(x *adminv1.Exchange) any { return x.GetInternal() }, Extra: true},
	{Name: "bindings", Get: func(x *adminv1.Exchange) any { return x.GetBindings() }},
	{Name: "policy", Get: func(x *adminv1.Exchange) any { return x.GetPolicy() }},
	{Name: "arguments", Get: func(x *adminv1.Exchange) any { return client.PlainTable(x.GetArguments()) }, Extra: true},
	{Name: "publish_in", Get: func(x *adminv1.Exchange) any { return x.GetMessages().GetPublished() }, Extra: true},
	{Name: "publish_out", Get: func(x *adminv1.Exchange) any { return x.GetMessages().GetRouted() }, Extra: true},
	messageRate[*adminv1.Exchange]("publish_in_rate", (*adminv1.MessageRates).GetPublished),
	messageRate[*adminv1.Exchange]("publish_out_rate", (*adminv1.MessageRates).GetRouted),
}

func (c *call) exchanges() adminv1.ExchangeServiceClient {
	return adminv1.NewExchangeServiceClient(c.conn)
}

func (c *call) exchangePages(request *adminv1.ListExchangesRequest) fetcher[*adminv1.Exchange] {
	return pages(c, c.exchanges().ListExchanges, request, (*adminv1.ListExchangesResponse).GetExchanges)
}

var exchangesList = verb{
	use: "list", aliases: []string{"ls"}, short: "List exchanges",
	columns: exchangeColumns.Names(),
	example: "brokerctl exchanges list\nbrokerctl exchanges list --type topic --output csv",
	flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "name")
		fs.String("type", "", "only those of this type")
	},
	run: inVHosts(func(c *call, vhost string) error {
		return list(c, exchangeColumns, c.exchangePages(&adminv1.ListExchangesRequest{Vhost: vhost, NamePrefix: c.text("prefix"),
			NameRegex: c.text("regex"), Type: c.text("type")}))
	}),
}

var exchangesShow = verb{
	use: "show NAME", aliases: []string{"describe"}, short: "Show an exchange, its settings and where they come from",
	long: "show has an exchange, what is in force there and where that comes from, and which nodes have its delayed messages,\n" +
		"recent history and deduplication keys.",
	example: "brokerctl exchanges show events",
	subject: "exchange", args: atMost(1, "one name"), complete: completeExchanges,
	run: func(c *call) error {
		return c.showLive(func() (output.Object, error) {
			r, err := c.exchanges().GetExchange(c.ctx, &adminv1.GetExchangeRequest{Vhost: c.vhost, Name: c.name})
			shown := append(exchangeColumns.Object(r.GetExchange()), output.Member{Name: "settings", Value: effectiveColumns.Objects(r.GetSettings())})
			if node := r.GetExchange().GetNode(); node != "" {
				shown = append(shown, output.Member{Name: "node", Value: node})
			}
			if stores := r.GetExchange().GetStores(); len(stores) > 0 {
				shown = append(shown, output.Member{Name: "stores", Value: storeObjects(stores)})
			}
			return shown, err
		})
	},
}

func storeObjects(stores []*adminv1.ExchangeStore) (list []output.Object) {
	for _, s := range stores {
		list = append(list, output.Object{{Name: "holds", Value: s.GetHolds()}, {Name: "queue", Value: s.GetQueue()},
			{Name: "type", Value: s.GetType()}, {Name: "leader", Value: s.GetLeader()},
			{Name: "members", Value: s.GetMembers()}, {Name: "online", Value: s.GetOnline()}})
	}
	return list
}

var exchangesConvert = verb{
	use: "convert NAME", short: "Give the state of an exchange copies on several nodes, or take them away",
	long: "convert has a durable exchange keep its delayed messages, recent history and deduplication keys like a quorum queue, or like a\n" +
		"classic one. Clients go on using it.",
	example: "brokerctl exchanges convert recent --type quorum",
	subject: "exchange", args: atMost(1, "one name"), complete: completeExchanges,
	flags: func(fs *pflag.FlagSet) {
		fs.String("type", "quorum", "queue type for its state: quorum or classic")
	},
	run: func(c *call) error {
		r := &adminv1.ConvertExchangeRequest{Vhost: c.vhost, Name: c.name, Type: c.text("type")}
		stop := c.working("converting " + c.name)
		_, err := c.exchanges().ConvertExchange(c.long(), r)
		stop()
		if err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.vhost}, {Name: "type", Value: r.Type}},
			"exchange %q in virtual host %q keeps its state like a %s queue now", c.name, c.vhost, r.Type)
	},
}

var exchangesDeclare = verb{
	use: "declare NAME", aliases: []string{"create"}, short: "Make an exchange, or check that the one there is has the same properties",
	long: "declare makes an exchange, which survives a restart unless --durable=false is given, or checks that the one there has the same\n" +
		"properties. Without --durable one that is there may be either.",
	example: "brokerctl exchanges declare events --type topic\n" +
		"brokerctl exchanges declare --name audit --type fanout --argument alternate-exchange=events",
	subject: "exchange", args: atMost(1, "one name"),
	flags: func(fs *pflag.FlagSet) {
		fs.String("type", "direct", "direct, fanout, topic, headers, or another that the node knows")
		fs.Bool("durable", true, "it survives a restart")
		fs.Bool("auto-delete", false, "it goes with its last binding")
		fs.Bool("internal", false, "clients may not publish to it")
		argumentFlag(fs)
	},
	run: func(c *call) error {
		arguments, err := c.table("argument")
		if err != nil {
			return err
		}
		created, err := c.declare(func(durable bool) (bool, error) {
			r, err := c.exchanges().DeclareExchange(c.ctx, &adminv1.DeclareExchangeRequest{Exchange: &adminv1.Exchange{Vhost: c.vhost,
				Name: c.name, Type: c.text("type"), Durable: durable, AutoDelete: c.bool("auto-delete"),
				Internal: c.bool("internal"), Arguments: arguments}})
			return r.GetCreated(), err
		}, func() (bool, error) {
			r, err := c.exchanges().GetExchange(c.ctx, &adminv1.GetExchangeRequest{Vhost: c.vhost, Name: c.name})
			return r.GetExchange().GetDurable(), err
		})
		if err != nil {
			return err
		}
		return c.declared("exchange", c.name, created)
	},
}

var exchangesDelete = verb{
	use: "delete NAME", aliases: []string{"rm"}, short: "Delete an exchange with its bindings",
	example: "brokerctl exchanges delete audit --if-unused --yes",
	subject: "exchange", args: atMost(1, "one name"), complete: completeExchanges,
	flags: func(fs *pflag.FlagSet) {
		fs.Bool("if-unused", false, "only if nothing is bound to it")
	},
	run: func(c *call) error {
		if err := c.confirm("Delete exchange %q in virtual host %q with its bindings", c.name, c.vhost); err != nil {
			return err
		}
		_, err := c.exchanges().DeleteExchange(c.ctx, &adminv1.DeleteExchangeRequest{Vhost: c.vhost, Name: c.name, IfUnused: c.bool("if-unused")})
		if err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.vhost}},
			"deleted exchange %q in virtual host %q", c.name, c.vhost)
	},
}
