package ctl

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/admin/definitions"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var queuesAlter = Verb{
	Use: "alter NAME", Short: "Change the arguments of a queue or stream in place",
	Long: "alter changes those arguments that a policy can also set. Messages, bindings and consumers stay. Clients may\n" +
		"declare the queue with its new or its former arguments, until you pass --forget-former. alter asks first if it\n" +
		"would discard messages, or refuse a connected client.",
	Example: "brokerctl queues alter orders --argument x-message-ttl=1h --argument x-max-length=1 --dry-run\n" +
		"brokerctl queues alter orders --forget-former\n" +
		"brokerctl queues alter orders --argument x-max-length=1000",
	Subject: "queue", Args: AtMost(1, "one name"), Complete: completeQueues,
	Flags: alterFlags,
	Run:   func(c *Call) error { return c.alter("queue") },
}

var exchangesAlter = Verb{
	Use: "alter NAME", Short: "Change the alternate exchange of an exchange in place",
	Long: "alter changes those arguments that a policy can also set. Bindings stay. Clients may declare the exchange with\n" +
		"its new or its former arguments, until you pass --forget-former.",
	Example: "brokerctl exchanges alter events --argument alternate-exchange=amq.fanout",
	Subject: "exchange", Args: AtMost(1, "one name"), Complete: completeExchanges,
	Flags: alterFlags,
	Run:   func(c *Call) error { return c.alter("exchange") },
}

func alterFlags(fs *pflag.FlagSet) {
	argumentFlag(fs)
	fs.StringArray("remove", nil, "name of an argument to remove, repeatable")
	fs.Bool("forget-former", false, "stop accepting declarations with former arguments")
	dryRunFlag(fs)
}

func (c *Call) alterations() adminv1.AlterationServiceClient {
	return adminv1.NewAlterationServiceClient(c.conn)
}

// alter runs the verb for a kind of object, queue or exchange.
func (c *Call) alter(kind string) error {
	of := definitions.Queues
	if kind == "exchange" {
		of = definitions.Exchanges
	}
	set, err := c.arguments(of)
	if err != nil {
		return err
	}
	r := &adminv1.AlterArgumentsRequest{Vhost: c.VHost, Name: c.name, Exchange: kind == "exchange", Set: set, Remove: c.list("remove"),
		ForgetFormer: c.Bool("forget-former"), DryRun: true}
	if len(r.Set)+len(r.Remove) == 0 && !r.ForgetFormer {
		return Usagef("say what changes: --argument k=v, --remove k or --forget-former")
	}
	plan, err := c.alterations().AlterArguments(c.Ctx, r)
	if err != nil {
		return err
	}
	c.WarnAll(plan.GetWarnings())
	refuses := false
	if r.ForgetFormer {
		if refuses, err = c.warnOfDeclarers(r.Exchange); err != nil {
			return err
		}
	}
	if c.Bool("dry-run") {
		return c.showDryRun(plan.GetEffects(), nil)
	}
	c.tellEffects(plan.GetEffects(), false)
	if err := c.confirmAlteration(kind, plan.GetEffects(), refuses); err != nil {
		return err
	}
	r.DryRun, r.Fingerprint = false, plan.GetFingerprint()
	done, err := c.alterations().AlterArguments(c.Ctx, r)
	if err != nil {
		return err
	}
	o := c.about(output.Object{{Name: "arguments", Value: client.PlainTable(done.GetArguments())},
		{Name: "changed", Value: done.GetChanged()}, {Name: "former", Value: done.GetFormer()}}...)
	what := fmt.Sprintf("%s %q in virtual host %q", kind, c.name, c.VHost)
	switch {
	case !done.GetChanged():
		return c.done(o, "%s is like that already", what)
	case done.GetFormer() == 0:
		return c.done(o, "altered %s; clients must declare its present arguments", what)
	}
	return c.done(o, "altered %s; clients may still declare its former arguments", what)
}

// confirmAlteration asks if messages or clients are at stake.
func (c *Call) confirmAlteration(kind string, effects *adminv1.Effects, refuses bool) error {
	var costs []string
	if effects.GetDiscarded()+effects.GetUncounted() > 0 {
		costs = append(costs, "discard messages")
	}
	if refuses {
		costs = append(costs, "refuse clients when they reconnect")
	}
	if costs == nil {
		return nil
	}
	return c.confirm("Alter %s %q in virtual host %q, and %s", kind, c.name, c.VHost, strings.Join(costs, " and "))
}

// warnOfDeclarers names the clients that have declared former arguments. It reports whether one may
// still be connected.
func (c *Call) warnOfDeclarers(exchange bool) (connected bool, _ error) {
	r, err := c.formerArguments(exchange)
	for i, d := range r.GetDeclarers() {
		connected = connected || d.GetConnected()
		if i >= toldEffects {
			continue
		}
		who := strings.TrimSpace(fmt.Sprintf("%s of user '%s' at %s", d.GetClientName(), d.GetUser(), d.GetHost()))
		if d.GetConnected() {
			c.Warn("client %s has declared former arguments, and is still connected", who)
		} else {
			c.Warn("client %s has last declared former arguments at %v", who, moment(d.GetSeries().GetLast()))
		}
	}
	return connected || len(r.GetUnreachableNodes()) > 0, err
}

func (c *Call) formerArguments(exchange bool) (*adminv1.ListFormerArgumentsResponse, error) {
	r, err := c.alterations().ListFormerArguments(c.Ctx, &adminv1.ListFormerArgumentsRequest{Vhost: c.VHost, Name: c.name, Exchange: exchange})
	if status.Code(err) == codes.Unimplemented {
		return nil, nil // an older node, in whose cluster nothing can have been altered
	}
	if nodes := r.GetUnreachableNodes(); len(nodes) > 0 {
		c.Warn("the clients of these nodes may declare former arguments, too, but the nodes do not answer: %s", strings.Join(nodes, ", "))
	}
	return r, err
}

var declarerColumns = output.Columns[*adminv1.FormerDeclarer]{
	{Name: "last", Get: func(d *adminv1.FormerDeclarer) any { return moment(d.GetSeries().GetLast()) }},
	{Name: "count", Get: func(d *adminv1.FormerDeclarer) any { return d.GetSeries().GetCount() }},
	{Name: "connected", Get: func(d *adminv1.FormerDeclarer) any { return d.GetConnected() }},
	{Name: "user", Get: func(d *adminv1.FormerDeclarer) any { return d.GetUser() }},
	{Name: "host", Get: func(d *adminv1.FormerDeclarer) any { return d.GetHost() }},
	{Name: "client_name", Get: func(d *adminv1.FormerDeclarer) any { return d.GetClientName() }},
	{Name: "protocol", Get: func(d *adminv1.FormerDeclarer) any { return d.GetProtocol() }},
	{Name: "arguments", Get: func(d *adminv1.FormerDeclarer) any { return client.PlainTable(d.GetArguments()) }},
}

var formerColumns = output.Columns[*adminv1.Table]{
	{Name: "arguments", Get: func(t *adminv1.Table) any { return client.PlainTable(t.GetFields()) }},
}

// withFormer adds to o the former arguments of an altered object, and who still declares them.
func (c *Call) withFormer(o output.Object, exchange bool) (output.Object, error) {
	r, err := c.formerArguments(exchange)
	if len(r.GetFormer()) == 0 {
		return o, err
	}
	return append(o, output.Member{Name: "former_arguments", Value: formerColumns.Objects(r.GetFormer())},
		output.Member{Name: "former_declarers", Value: declarerColumns.Objects(r.GetDeclarers())}), nil
}
