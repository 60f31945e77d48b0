package ctl

import (
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/definitions"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var ExchangesCommand = noun("exchanges", "exchange", "Exchanges",
	exchangesList, exchangesShow, exchangesDeclare, exchangesAlter, exchangesConvert, exchangesDelete)

var ExchangeColumns = output.Columns[*adminv1.Exchange]{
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

func (c *Call) exchanges() adminv1.ExchangeServiceClient {
	return adminv1.NewExchangeServiceClient(c.conn)
}

func (c *Call) ExchangePages(request *adminv1.ListExchangesRequest) Fetcher[*adminv1.Exchange] {
	return pages(c, c.exchanges().ListExchanges, request, (*adminv1.ListExchangesResponse).GetExchanges)
}

var exchangesList = Verb{
	Use: "list", Aliases: []string{"ls"}, Short: "List exchanges",
	Columns: withOwner(ExchangeColumns).Names(),
	Example: "brokerctl exchanges list\nbrokerctl exchanges list --type topic --output csv",
	Flags: func(fs *pflag.FlagSet) {
		everyVHost(fs)
		filterFlags(fs, "name")
		fs.String("type", "", "only those of this type")
	},
	Run: inVHosts(func(c *Call, vhost string) error {
		return List(c, withOwner(ExchangeColumns), c.ExchangePages(&adminv1.ListExchangesRequest{Vhost: vhost, NamePrefix: c.Text("prefix"),
			NameRegex: c.Text("regex"), Type: c.Text("type")}))
	}),
}

var exchangesShow = Verb{
	Use: "show NAME", Aliases: []string{"describe"}, Short: "Show an exchange, its settings and where they come from",
	Long: "show prints an exchange, its effective settings with their sources, and the nodes that store its delayed\n" +
		"messages, recent history and deduplication keys.",
	Example: "brokerctl exchanges show events",
	Subject: "exchange", Args: AtMost(1, "one name"), Complete: completeExchanges,
	Run: func(c *Call) error {
		return c.showLive(func() (output.Object, error) {
			r, err := c.exchanges().GetExchange(c.Ctx, &adminv1.GetExchangeRequest{Vhost: c.VHost, Name: c.name})
			shown := append(ExchangeColumns.Object(r.GetExchange()), output.Member{Name: "settings", Value: effectiveColumns.Objects(r.GetSettings())})
			if node := r.GetExchange().GetNode(); node != "" {
				shown = append(shown, output.Member{Name: "node", Value: node})
			}
			if stores := r.GetExchange().GetStores(); len(stores) > 0 {
				shown = append(shown, output.Member{Name: "stores", Value: storeObjects(stores)})
			}
			if err != nil {
				return nil, err
			}
			return c.withFormer(andOwner(shown, r.GetExchange()), true)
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

var exchangesConvert = Verb{
	Use: "convert NAME", Short: "Turn replication of an exchange's stored state on or off",
	Long: "convert changes how a durable exchange stores its delayed messages, recent history and deduplication keys:\n" +
		"replicated like a quorum queue, or on one node like a classic queue. Clients can keep using it.",
	Example: "brokerctl exchanges convert recent --type quorum",
	Subject: "exchange", Args: AtMost(1, "one name"), Complete: completeExchanges,
	Flags: func(fs *pflag.FlagSet) {
		fs.String("type", "quorum", "queue type for its state: quorum or classic")
	},
	Run: func(c *Call) error {
		r := &adminv1.ConvertExchangeRequest{Vhost: c.VHost, Name: c.name, Type: c.Text("type")}
		stop := c.working("converting " + c.name)
		_, err := c.exchanges().ConvertExchange(c.Long(), r)
		stop()
		if err != nil {
			return err
		}
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.VHost}, {Name: "type", Value: r.Type}},
			"exchange %q in virtual host %q keeps its state like a %s queue now", c.name, c.VHost, r.Type)
	},
}

var exchangesDeclare = Verb{
	Use: "declare NAME", Aliases: []string{"create"}, Short: "Create an exchange, or check that the existing one has the same properties",
	Long: "declare creates an exchange, or checks that the existing one has the same properties. A new exchange is\n" +
		"durable unless you pass --durable=false. The durability of an existing one is checked only if you pass\n" +
		"--durable.",
	Example: "brokerctl exchanges declare events --type topic\n" +
		"brokerctl exchanges declare --name audit --type fanout --argument alternate-exchange=events",
	Subject: "exchange", Args: AtMost(1, "one name"),
	Flags: func(fs *pflag.FlagSet) {
		fs.String("type", "direct", "direct, fanout, topic, headers, or another that the node knows")
		fs.Bool("durable", true, "survive a restart")
		fs.Bool("auto-delete", false, "delete it when its last binding is removed")
		fs.Bool("internal", false, "clients may not publish to it")
		argumentFlag(fs)
	},
	Run: func(c *Call) error {
		arguments, err := c.arguments(definitions.Exchanges)
		if err != nil {
			return err
		}
		created, err := c.declare(func(durable bool) (bool, error) {
			r, err := c.exchanges().DeclareExchange(c.Ctx, &adminv1.DeclareExchangeRequest{Exchange: &adminv1.Exchange{Vhost: c.VHost,
				Name: c.name, Type: c.Text("type"), Durable: durable, AutoDelete: c.Bool("auto-delete"),
				Internal: c.Bool("internal"), Arguments: arguments}})
			return r.GetCreated(), err
		}, func() (bool, error) {
			r, err := c.exchanges().GetExchange(c.Ctx, &adminv1.GetExchangeRequest{Vhost: c.VHost, Name: c.name})
			return r.GetExchange().GetDurable(), err
		})
		if err != nil {
			return err
		}
		return c.declared("exchange", c.name, created)
	},
}

var exchangesDelete = Verb{
	Use: "delete NAME", Aliases: []string{"rm"}, Short: "Delete an exchange with its bindings",
	Example: "brokerctl exchanges delete audit --if-unused --yes",
	Subject: "exchange", Args: AtMost(1, "one name"), Complete: completeExchanges,
	Flags: func(fs *pflag.FlagSet) {
		fs.Bool("if-unused", false, "only if nothing is bound to it")
		foreverFlag(fs)
	},
	Removes:  "exchange",
	Question: "Delete exchange %[1]q in virtual host %[2]q with its bindings",
	Run: func(c *Call) error {
		r, err := c.exchanges().DeleteExchange(c.Ctx, &adminv1.DeleteExchangeRequest{Vhost: c.VHost, Name: c.name, IfUnused: c.Bool("if-unused"),
			Forever: c.Bool("forever")})
		if err != nil {
			return err
		}
		defer c.offerUndo("exchange", "deleted", r.GetKeptSince())
		return c.done(output.Object{{Name: "name", Value: c.name}, {Name: "vhost", Value: c.VHost}},
			"deleted exchange %q in virtual host %q", c.name, c.VHost)
	},
}
