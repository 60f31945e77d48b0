package protocols

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testsite"
	"github.com/brokerd/brokerd/test/kit/teststomp"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// pruning is a node to which a test applies files with a prune.
type pruning struct {
	*testcluster.Node
	cluster *testcluster.Cluster
	t       *testing.T
}

func prunes(t *testing.T, test func(*testing.T, pruning), edit ...func(*config.Config)) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, edit...)
		test(t, pruning{c.Nodes[0], c, t})
	})
}

const noTopology = `"exchanges": [], "queues": [], "bindings": []`

func fileOf(vhost, sections string) []byte {
	if vhost != "" {
		sections += `, "rabbitmq_definition_format": "single_virtual_host"`
	}
	return []byte("{" + sections + "}")
}

// apply applies the sections of a file to a vhost, or to the cluster for "".
func (p pruning) apply(vhost, sections string) *adminv1.DefinitionPlan {
	p.t.Helper()
	r, err := p.Admin().ApplyDefinitions(p.t.Context(),
		&adminv1.ApplyDefinitionsRequest{Vhost: vhost, Definitions: fileOf(vhost, sections), Prune: true})
	testmust.Succeed(p.t, err)
	return r.Plan
}

func (p pruning) diff(vhost, sections string) *adminv1.DefinitionPlan {
	p.t.Helper()
	r, err := p.Admin().DiffDefinitions(p.t.Context(),
		&adminv1.DiffDefinitionsRequest{Vhost: vhost, Definitions: fileOf(vhost, sections), Prune: true})
	testmust.Succeed(p.t, err)
	return r.Plan
}

// deletes checks the deletions of a plan, each as its kind and name.
func (p pruning) deletes(plan *adminv1.DefinitionPlan, want ...string) {
	p.t.Helper()
	var got []string
	for _, s := range plan.Steps {
		if s.Action == adminv1.DefinitionAction_DEFINITION_ACTION_DELETE {
			got = append(got, s.Kind+" "+s.Name)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		p.t.Errorf("deletes %q, want %q", got, want)
	}
}

// says checks that the effects of a plan, or their warnings, have each text.
func (p pruning) says(plan *adminv1.DefinitionPlan, want ...string) {
	p.t.Helper()
	lines := slices.Concat(plan.Warnings, plan.Effects.Warnings)
	for _, e := range plan.Effects.Items {
		lines = append(lines, e.Name+": "+e.Text)
	}
	for _, text := range want {
		if got := strings.Join(lines, "\n"); !strings.Contains(got, text) {
			p.t.Errorf("the plan lacks %q:\n%s", text, got)
		}
	}
}

func (p pruning) awaitBindings(n int) {
	p.t.Helper()
	testwait.Until(p.t, fmt.Sprint(n, " bindings"), func() bool { return p.Broker().State().NumBindings() == n })
}

func (p pruning) site(vhost string) *testsite.Site {
	return testsite.New(p.t, p.AMQP(), p.HTTP(), vhost)
}

func shovelOf(definition string) string {
	return `"parameters": [{"component": "shovel", "name": "s", "value": {` + definition + `}}]`
}

const eventsExchange = `"exchanges": [{"name": "events", "type": "topic"}], "queues": [], "bindings": []`

func TestPruneSparesTheBacklogOfAShovel(t *testing.T) {
	prunes(t, func(t *testing.T, p pruning) {
		const from = `"src-uri": "amqp:///shop", "src-exchange": "events", "src-exchange-key": "#", "dest-queue": "in", `
		warehouse := testcluster.Start(t, 1).Nodes[0]
		testmust.Succeed(t, warehouse.Stop())
		shop, shovel := p.site("shop"), shovelOf(from+`"dest-uri": "`+warehouse.URL()+`"`)
		p.apply("shop", eventsExchange+","+shovel)
		p.awaitBindings(1)
		shop.Send("events", "order.created", testsite.Numbers(100)...)

		p.deletes(p.apply("shop", eventsExchange+","+shovel))
		bound := p.apply("shop", noTopology+","+shovel) // the exchange would take the binding along
		p.deletes(bound)
		p.says(bound, `"events": is not pruned, because a link, a session or a connected client uses it through queue 'shovel: s (`)
		p.deletes(p.diff("shop", noTopology))
		without := p.diff("shop", noTopology+`, "parameters": []`)
		p.deletes(without, "exchange events", "parameter shovel s")
		p.says(without, "): loses 100 messages for good")

		testmust.Succeed(t, warehouse.Start())
		there := shovelSiteAt(t, warehouse.Node())
		there.declare("in", nil)
		there.expect(there.consume("in"), 100)
	})
}

func TestPruneSparesWhatAShovelDeclares(t *testing.T) {
	prunes(t, func(t *testing.T, p pruning) {
		shovel := shovelOf(`"src-uri": "amqp://", "src-exchange": "amq.topic", "src-exchange-key": "k", "src-exchange-queue": "buffer",
			"dest-uri": "amqp://", "dest-queue": "out", "dest-declarations": [
			{"method": "exchange.declare", "exchange": "x", "durable": true}, {"method": "queue.declare", "queue": "q", "durable": true},
			{"method": "queue.bind", "queue": "q", "exchange": "x", "arguments": {"n": 1}},
			{"method": "exchange.bind", "source": "amq.fanout", "destination": "x"}]`)
		p.apply("home", `"exchanges": [], "queues": [{"name": "out"}, {"name": "stale"}],
			"bindings": [{"source": "amq.direct", "destination": "out", "destination_type": "queue"}], `+shovel)
		p.awaitBindings(4)

		p.deletes(p.apply("home", noTopology+","+shovel), `binding amq.direct -> queue out, key ""`, "queue stale")
		p.deletes(p.diff("home", noTopology+","+shovel))
		p.deletes(p.diff("home", noTopology+`, "parameters": []`), "exchange x", "parameter shovel s", "queue buffer", "queue out", "queue q")
	}, func(c *config.Config) { c.DefaultVHost = "home" })
}

func TestPruneSparesWhatOtherClustersHaveMade(t *testing.T) {
	prunes(t, func(t *testing.T, p pruning) {
		other := testcluster.Start(t, 1)
		far := pruning{other.Nodes[0], other, t}
		up, down := p.site("up"), far.site("down")
		testmust.Succeed(t, down.ExchangeDeclare("fed", "topic", true, false, false, false, nil))
		down.Upstream("up", up.URI)
		down.Federate("federation-upstream", "up")
		down.AwaitLinks(1, "running")
		p.deletes(p.diff("up", noTopology)) // no binding leads from the exchange yet
		down.Queue("in", "classic", "k")
		p.awaitBindings(2)
		p.deletes(p.apply("up", noTopology))
		far.says(far.diff("down", `"parameters": []`), "the link of exchange 'fed' in vhost 'down' may end")

		testmust.Succeed(t, up.ExchangeDeclare("events", "topic", true, false, false, false, nil))
		far.apply("/", shovelOf(`"src-uri": "`+up.URI+`", "src-exchange": "events", "dest-uri": "amqp://", "dest-queue": "in"`))
		p.awaitBindings(3)
		p.deletes(p.apply("up", noTopology))
		far.says(far.diff("/", `"parameters": []`), "shovel 's' in vhost '/' deletes its backlog at the source")
	})
}

func TestPruneSparesTheUpstreamOfAFederatedQueue(t *testing.T) {
	prunes(t, func(t *testing.T, p pruning) {
		p.site("up")
		p.site("down")
		p.apply("down", `"queues": [{"name": "work"}],
			"parameters": [{"component": "federation-upstream", "name": "up", "value": {"uri": "amqp:///up"}}],
			"policies": [{"name": "p", "pattern": "work", "definition": {"federation-upstream": "up"}}]`)
		testwait.Until(t, "the upstream queue", func() bool { return p.Broker().State().Queue("up", "work") != nil })
		p.deletes(p.diff("up", noTopology))
		p.deletes(p.diff("", `"vhosts": [{"name": "/"}, {"name": "up"}, {"name": "down"}], "queues": []`), "queue work", "queue work")
	})
}

func TestPruneSparesSessionsAndClients(t *testing.T) {
	prunes(t, func(t *testing.T, p pruning) {
		p.apply("/", `"exchanges": [{"name": "by-stomp", "type": "topic"}, {"name": "by-amqp10", "type": "topic"},
				{"name": "exclusive", "type": "topic"}, {"name": "server-named", "type": "topic"}, {"name": "unused", "type": "topic"}],
			"queues": [{"name": "old"}], "bindings": [{"source": "exclusive", "destination": "old", "destination_type": "queue"}]`)
		devices := mqttSiteAt(t, p.Node)
		devices.dial("away", resuming).subscribe(1, "news").disconnect()
		devices.dial("member").subscribe(1, "$share/group/jobs")

		nc, err := p.cluster.Dial(t.Context(), p.STOMP())
		testmust.Succeed(t, err)
		defer nc.Close()
		stomp := stompClient{server{p.Node.Node(), t}, teststomp.New(nc)}
		testmust.Succeed(t, stomp.Login("guest"))
		stomp.send("SUBSCRIBE|id:1|destination:/topic/a", "SUBSCRIBE|id:2|destination:/topic/b|durable:true|auto-delete:false",
			"SUBSCRIBE|id:3|destination:/exchange/by-stomp/c")

		modern := must(amqp10.NewConn(t.Context(), must(p.cluster.Dial(t.Context(), p.AMQP())),
			&amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")}))
		defer modern.Close()
		must(must(modern.NewSession(t.Context(), nil)).NewReceiver(t.Context(), "/exchange/by-amqp10/k", nil))

		ch := p.site("/")
		for exchange, q := range map[string]string{
			"exclusive":    must(ch.QueueDeclare("mine", false, false, true, false, nil)).Name,
			"server-named": must(ch.QueueDeclare("", true, false, false, false, nil)).Name,
		} {
			testmust.Succeed(t, ch.QueueBind(q, "", exchange, false, nil))
		}
		p.awaitBindings(9)

		p.deletes(p.diff("/", `"exchanges": [], "bindings": []`), `binding exclusive -> queue old, key ""`, "exchange unused")
		p.deletes(p.apply("/", noTopology), "exchange unused", "queue old")
		p.awaitBindings(8)
		p.deletes(p.diff("/", noTopology))
	})
}

func TestPruneSparesTheBrokersNotes(t *testing.T) {
	prunes(t, func(t *testing.T, p pruning) {
		const ours = definitions.MigrationPrefix + "x"
		parked := link.UniqueName("shovel s")
		for _, c := range []meta.Command{
			meta.PutVHost{VHost: meta.VHost{Name: link.ParkingVHost}},
			meta.DeclareQueue{Queue: meta.Queue{VHost: link.ParkingVHost, Name: parked, Type: meta.TypeClassic, Durable: true, Leader: p.Broker().NodeID()}},
			meta.PutParameter{Parameter: meta.Parameter{Name: meta.LoadedDefinitions, Value: []byte("{}")}},
			meta.PutUser{User: meta.User{Name: ours}},
			meta.SetPermission{Permission: meta.Permission{VHost: "/", User: ours}},
			meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: ours, Pattern: "^none$", Definition: []byte(`{"max-length": 1}`)}},
		} {
			must(p.Broker().Cluster().Propose(t.Context(), c))
		}
		root := p.site("/")
		root.API("GET", "aliveness-test/%2F", "", nil)
		must(root.QueueDeclare(ours, true, false, false, false, nil)) // a stand-in
		testmust.Succeed(t, root.QueueBind(ours, "k", "amq.direct", false, nil))
		must(p.Admin().CreateSuperStream(t.Context(), &adminv1.CreateSuperStreamRequest{Vhost: "/", Name: "invoices", Partitions: 1}))

		p.deletes(p.diff("", `"vhosts": [{"name": "/"}], "users": [{"name": "guest", "password": "guest", "tags": "administrator"}],
			"permissions": [{"vhost": "/", "user": "guest", "configure": ".*", "write": ".*", "read": ".*"}],
			"global_parameters": [], "parameters": [], "policies": [], `+noTopology),
			"exchange invoices", "queue invoices-0") // an application has declared these
	})
}

func TestPruneSaysWhatIsFinal(t *testing.T) {
	prunes(t, func(t *testing.T, p pruning) {
		const delaying = `"type": "x-delayed-message", "arguments": {"x-delayed-type": "fanout"}`
		root, team := p.site("/"), p.site("team")
		p.apply("", `"global_parameters": [{"name": "undo-defaults", "value": {"undo": "1D"}}]`)
		p.apply("team", `"queues": [{"name": "work"}]`)
		p.apply("/", `"queues": [{"name": "kept"}, {"name": "brief", "auto_delete": true}, {"name": "off"}],
			"exchanges": [{"name": "later", `+delaying+`}, {"name": "fleeting", "auto_delete": true, `+delaying+`}],
			"bindings": [{"source": "fleeting", "destination": "kept", "destination_type": "queue"}],
			"policies": [{"name": "off", "pattern": "^off$", "definition": {"undo": "off"}},
				{"name": "on", "pattern": "^brief$", "definition": {"undo": "1D"}}]`)
		team.Send("", "work", testsite.Numbers(50)...)
		for _, q := range []string{"kept", "brief", "off"} {
			root.Send("", q, "1", "2")
		}

		vhost := p.diff("", `"vhosts": [{"name": "/"}]`)
		alone := must(adminv1.NewPreviewServiceClient(p.Admin()).PreviewRemoval(t.Context(),
			&adminv1.PreviewRemovalRequest{Kind: "vhost", Name: "team"})).Effects
		p.says(vhost, "work: loses 50 messages for good", "work: "+alone.Items[0].Text, "the deletion of vhost 'team' is final")
		p.says(p.diff("/", `"queues": []`), "kept: is deleted; loses 2 messages, which undo keeps for 24h",
			"brief: is deleted; loses 2 messages for good", "off: is deleted; loses 2 messages for good",
			"fleeting: is deleted; loses an unknown number of messages for good")
		p.says(p.diff("/", `"exchanges": []`), "later: is deleted; loses an unknown number of messages, which undo keeps for 24h")
	})
}
