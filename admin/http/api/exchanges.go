package api

import (
	"cmp"
	"iter"
	"strings"

	"github.com/brokerd/brokerd/admin"
	"github.com/brokerd/brokerd/admin/paging"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster/events"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// defaultExchange is how paths name the exchange without a name.
const defaultExchange = "amq.default"

// exchangeName returns the exchange of the path.
func (c *call) exchangeName(param string) string {
	if name := c.params[param]; name != defaultExchange {
		return name
	}
	return ""
}

// vhosts yields the vhost of the path, or all that the user sees.
func (c *call) vhosts() iter.Seq[string] {
	return func(yield func(string) bool) {
		if vhost, ok := c.params["vhost"]; ok {
			yield(vhost)
			return
		}
		for v := range c.state().VHosts() {
			if c.sees(v.Name) && !yield(v.Name) {
				return
			}
		}
	}
}

func (c *call) oneVHost() bool {
	n := 0
	for range c.vhosts() {
		if n++; n > 1 {
			return false
		}
	}
	return true
}

// scopes is like vhosts, but yields only "" if one admin API call can cover them all.
func (c *call) scopes() iter.Seq[string] {
	if _, one := c.params["vhost"]; one || !c.isAdministrator() {
		return c.vhosts()
	}
	return func(yield func(string) bool) { yield("") }
}

// exchangeStats are the message_stats of an exchange.
var exchangeStats = []msgstat.Counter{
	{Stat: "publish_in", Sum: []msgstat.Kind{msgstat.Published}},
	{Stat: "publish_out", Sum: []msgstat.Kind{msgstat.Routed}},
}

// exchangeTraffic returns the exchanges with traffic, by vhost and name.
func (c *call) exchangeTraffic() (map[[2]string]*adminv1.Exchange, error) {
	all := make(map[[2]string]*adminv1.Exchange)
	wanted := c.query.Get("columns") + c.query.Get("sort")
	counts := strings.Contains(wanted, "message_stats") || strings.Contains(wanted, "messages_delayed")
	if c.query.Get("disable_stats") == "true" || (c.query.Has("columns") && !counts) {
		return all, nil
	}
	exchanges, err := paging.All(c.ctx(), adminv1.NewExchangeServiceClient(c.viewer()).ListExchanges,
		&adminv1.ListExchangesRequest{Vhost: c.params["vhost"], WithMessages: true}, (*adminv1.ListExchangesResponse).GetExchanges)
	for _, x := range exchanges {
		all[[2]string{x.GetVhost(), x.GetName()}] = x
	}
	return all, err
}

func listExchanges(c *call) (any, error) {
	published, err := c.exchangeTraffic()
	if err != nil {
		return nil, err
	}
	return answerList(c, list[*meta.Exchange]{
		all: collected(inVHosts(c, func(vhost string) iter.Seq[*meta.Exchange] {
			return prepend(noName(vhost), c.state().ExchangesIn(vhost))
		})),
		name: func(x *meta.Exchange) string { return x.Name },
		show: func(x *meta.Exchange, only *columns) *object {
			return c.showExchange(x, published[[2]string{x.VHost, x.Name}], nil, only)
		},
	})
}

// noName returns the default exchange, which is not stored in the metadata.
func noName(vhost string) *meta.Exchange {
	return &meta.Exchange{VHost: vhost, Type: exchange.Direct, Durable: true}
}

// showExchange formats x with the counts in n, which may be nil.
func (c *call) showExchange(x *meta.Exchange, n *adminv1.Exchange, h histories, only *columns) *object {
	o := newObject(only, 10)
	if o.only.has("arguments") {
		o.add("arguments", shown(admin.Fields(x.Arguments)))
	}
	o.add("auto_delete", x.AutoDelete)
	o.add("durable", x.Durable)
	o.add("internal", x.Internal)
	if n.GetMessages() != nil && c.query.Get("disable_stats") != "true" && only.has("message_stats") {
		stats := newObject(only.of("message_stats"), 4)
		c.addAll(stats, traffic{n: n.GetMessages(), rates: n.GetRates(), history: h}, exchangeStats)
		o.add("message_stats", stats)
	}
	if n != nil && n.MessagesDelayed != nil {
		o.add("messages_delayed", n.GetMessagesDelayed())
	}
	o.add("name", x.Name)
	if x.Name != "" && o.only.has("policy") {
		if e := c.policies(x.VHost).ForExchange(x.Name, x.Type); e.Policy != "" {
			o.add("policy", e.Policy)
		}
	}
	o.add("type", x.Type)
	o.add("user_who_performed_action", cmp.Or(x.Creator, events.InternalUser))
	o.add("vhost", x.VHost)
	o.addOwner(x.ManagedBy)
	return o
}

func getExchange(c *call) (any, error) {
	name := c.exchangeName("name")
	x := c.state().Exchange(c.params["vhost"], name)
	if name == "" {
		x = noName(c.params["vhost"])
	}
	if x == nil {
		return nil, errNotFound
	}
	only, err := c.columns()
	if err != nil {
		return nil, err
	}
	r, err := adminv1.NewExchangeServiceClient(c.api.observer).GetExchange(c.ctx(), &adminv1.GetExchangeRequest{Vhost: x.VHost, Name: name, WithHistory: true})
	if err != nil {
		return nil, err
	}
	o := c.showExchange(x, r.GetExchange(), r.GetHistories(), only)
	o.add("incoming", []any{})
	o.add("outgoing", []any{})
	return o, nil
}

func putExchange(c *call) (any, error) {
	f := c.fields()
	x := &adminv1.Exchange{Vhost: c.params["vhost"], Name: c.exchangeName("name")}
	x.Type = cmp.Or(f.text("type"), exchange.Direct)
	x.Arguments = f.table("arguments")
	x.Durable, x.AutoDelete, x.Internal = f.flag("durable"), f.flag("auto_delete"), f.flag("internal")
	if f.err != nil {
		return nil, f.err
	}
	r, err := adminv1.NewExchangeServiceClient(c.admin).DeclareExchange(c.ctx(), &adminv1.DeclareExchangeRequest{Exchange: x})
	return created(r.GetCreated()), err
}

func deleteExchange(c *call) (any, error) {
	name := c.exchangeName("name")
	if name == "" {
		return nil, errDefaultExchange
	}
	r, err := adminv1.NewExchangeServiceClient(c.admin).DeleteExchange(c.ctx(), &adminv1.DeleteExchangeRequest{
		Vhost: c.params["vhost"], Name: name, IfUnused: c.query.Get("if-unused") == "true", Forever: c.forever()})
	c.offerUndo(r.GetKeptSince())
	return nil, err
}
