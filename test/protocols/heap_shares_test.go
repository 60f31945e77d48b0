package protocols

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/upgrade"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (r *heapRig) refused(what string, err error, why string) {
	r.Helper()
	if err == nil || !strings.Contains(err.Error(), why) {
		r.Errorf("%s: got %.300v, want a refusal with %q", what, err, why)
	}
}

func onlyError(_ any, err error) error { return err }

func TestCostlyTextIsRefusedAfterTheUpgrade(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		r := newHeapRig(t, testcluster.UpgradedFrom(t, meta.Release05))
		ctx, admin := t.Context(), r.broker.Admin()
		r.declare("s", meta.TypeStream, nil)
		r.declare("q", meta.TypeClassic, nil)
		r.must(r.access.DeclareExchange(cluster.ExchangeSpec{Name: "jms", Type: exchange.JMSTopic}))
		r.done(admin.PutUser(ctx, "ann", cluster.Secret{}, nil))
		slow := strings.Repeat(".{0,255}", 40)
		policy := func(name string) meta.Policy {
			return meta.Policy{VHost: "/", Name: name, Pattern: slow, Definition: []byte(`{"max-length": 1}`)}
		}
		bind := func(source, key string, args wire.Table) error {
			return r.access.BindQueue(cluster.BindingSpec{Source: source, Destination: "q", RoutingKey: key, Arguments: args})
		}
		requests := []struct {
			what, why string
			stored    bool
			send      func(name string) error
		}{
			{"policy", "steps", true, func(name string) error { return onlyError(admin.PutPolicy(ctx, policy(name))) }},
			{"upstreams", "steps", true, func(name string) error {
				definition := fmt.Appendf(nil, `{"federation-upstream-pattern": %q}`, slow+name)
				return onlyError(admin.PutPolicy(ctx, meta.Policy{VHost: "/", Name: "f", Pattern: "^f", Definition: definition}))
			}},
			{"import", "steps", true, func(name string) error {
				file := fmt.Appendf(nil, `{"policies": [{"name": "i", "pattern": %q, "definition": {"max-length": 1}}]}`, slow+name)
				return onlyError(r.node.Admin().ImportDefinitions(ctx, &adminv1.ImportDefinitionsRequest{Vhost: "/", Definitions: file}))
			}},
			{"permission", "steps", true, func(name string) error {
				return onlyError(admin.SetPermission(ctx, meta.Permission{User: "ann", VHost: "/", Write: slow + name}))
			}},
			{"topic permission", "steps", true, func(name string) error {
				return onlyError(admin.SetTopicPermission(ctx, meta.TopicPermission{User: "ann", VHost: "/", Exchange: name, Read: slow}))
			}},
			{"headers", "1001 values", true, func(name string) error { return bind("amq.headers", name, wideTable(0, 1001)) }},
			{"selector", "65 LIKE", true, func(name string) error {
				term := strings.Repeat(`{'or',{'like',1,<<"%a">>,no_escape},`, 65) + "true" + strings.Repeat("}", 65)
				return bind("jms", name, wire.Table{}.Set("rjms_erlang_selector", wire.String(term)))
			}},
			{"SQL filter", "800 fields", false, func(string) error {
				source := &wire10.Terminus{Address: "/queues/s", Filter: sqlFilters(strings.Repeat("a+", 99) + "a=1")}
				return onlyError(r.dial10().Attach(wire10.Attach{Receiver: true, Source: source}))
			}},
			{"listing", "steps", false, func(string) error {
				return onlyError(r.node.Admin().ListQueues(ctx, &adminv1.ListQueuesRequest{NameRegex: slow}))
			}},
			{"peek", "steps", false, func(string) error {
				only := &adminv1.MessageFilter{RoutingKeyRegex: slow}
				return onlyError(r.node.Admin().PeekMessages(ctx, &adminv1.PeekMessagesRequest{Vhost: "/", Name: "q", Filter: only}))
			}},
		}
		for _, request := range requests {
			r.must(request.send("old"))
		}
		if found := r.broker.SurveyUpgrade().Effects(upgrade.CompiledBounds); len(found) != 7 {
			t.Errorf("the plan has %v, want the 7 stored objects", found)
		}
		r.must(r.node.FinishUpgrade(true))
		for _, request := range requests {
			r.refused(request.what, request.send("new"), request.why)
			if request.stored {
				r.must(request.send("old"))
			}
		}
		r.done(admin.PutPolicy(cluster.Restore(ctx), policy("restored")))
	})
}

// overdrawnRig returns a node whose vhost "/" has more than the whole pool, once the upgrade is finished.
func overdrawnRig(t *testing.T) *heapRig {
	r := newHeapRig(t, testcluster.UpgradedFrom(t, meta.Release05), func(c *config.Config) { c.Memory.Limit = 64 << 20 })
	for i := range 9 {
		r.putParameter("ballast", fmt.Sprint(i), `"`+strings.Repeat("a", 1_000_000)+`"`)
	}
	return r
}

func TestFullAccountsRefuseOnlyTheirVHost(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		const why = "has used up its share"
		r := overdrawnRig(t)
		ctx, admin := t.Context(), r.broker.Admin()
		r.putPolicy("old", "a", map[string]any{"max-length": 1})
		c, links, device := r.dial091(nil), r.dial10(), r.dialMQTT(wiremqtt.Connect{ClientID: []byte("c")})
		r.must(publishAliased(device, "t"))
		for ch := range uint16(33) {
			c.Channel(ch + 1)
			c.Sync(ch + 1)
		}
		if found := r.broker.SurveyUpgrade().Effects(upgrade.FullAccounts); len(found) != 1 || found[0].VHost != "/" {
			t.Errorf("the plan has %v, want the vhost", found)
		}
		r.must(r.node.FinishUpgrade(true))

		p := meta.Policy{VHost: "/", Name: "new", Pattern: "a", Definition: []byte(`{"max-length": 1}`)}
		r.refused("policy", onlyError(admin.PutPolicy(ctx, p)), why)
		r.refused("parameter", onlyError(admin.PutParameter(ctx, meta.Parameter{VHost: "/", Component: "c", Name: "n", Value: []byte("1")})), why)
		r.putPolicy("old", "longer", map[string]any{"max-length": 2})
		p.Operator = true
		r.done(admin.PutPolicy(ctx, p))

		for ch := range uint16(32) { // these use up the reserve of the clients
			c.Raw(unfinishedMessage(ch + 1))
		}
		time.Sleep(time.Second)
		c.Sync(33)
		r.refused("link", onlyError(links.Attach(wire10.Attach{Target: &wire10.Terminus{}})), why)
		r.refused("subscription", device.Subscribe(0, "a"), why)
		r.must(publishAliased(device, strings.Repeat("t", 200)))
		r.refused("topic alias", publishAliased(device, strings.Repeat("t", 1000)), "topic alias refused")
		r.done(admin.PutVHost(ctx, meta.VHost{Name: "modest"}))
		modest, err := r.broker.Act(ctx, nil, "modest")
		r.must(err)
		r.done(modest.DeclareQueue(cluster.QueueSpec{Name: "q", Durable: true}))
		c.Raw(unfinishedMessage(33))
		if text := testfront.Expect[*wire.ConnectionClose](c, 0).ReplyText; !strings.Contains(text, why) {
			t.Errorf("one more unfinished message closes the connection with %q", text)
		}

		r.hangUp()
		time.Sleep(time.Second)
		before := r.charged()
		r.must(r.node.Stop())
		r.must(r.node.Start())
		r.broker = r.node.Broker()
		if after := r.charged(); after != before {
			t.Errorf("%d bytes are charged after a restart, and %d before", after, before)
		}
	})
}

func TestFullAccountsRefuseNewStreamNames(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		r := overdrawnRig(t)
		r.declare("s", meta.TypeStream, nil)
		s, err := r.access.FindStream("s")
		r.must(err)
		nc, call := r.dialStream()
		call(wirestream.DeclarePublisher, uint8(0), "early", "s")
		r.done(s.Call(stream.Request{Op: stream.OpStoreOffset, Name: "old"}))
		r.must(r.node.FinishUpgrade(true))

		for _, op := range []stream.Op{stream.OpStoreOffset, stream.OpResolve} {
			r.done(s.Call(stream.Request{Op: op, Name: "old"}))
			r.refused("offset", onlyError(s.Call(stream.Request{Op: op, Name: "new"})), "has used up its share")
		}
		restored := []stream.Named{{Name: "restored"}}
		r.done(s.Call(stream.Request{Op: stream.OpRestore, Offsets: restored, Publishers: restored}))
		call(wirestream.DeclarePublisher, uint8(1), "restored", "s")
		r.done(nc.Write(wirestream.AppendFrame(nil, wirestream.DeclarePublisher, uint32(0), uint8(2), "new", "s")))
		f := r.awaitStream(nc, wirestream.DeclarePublisher|wirestream.Response)
		f.Uint32()
		if wirestream.Code(f.Uint16()) == wirestream.OK {
			t.Error("a publisher with a new name is admitted")
		}
	})
}

// The test counts goroutines, so it is not parallel.
func TestUndoWaitsForTheShare(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const queues = 200
		r := overdrawnRig(t)
		r.sinks(queues)
		r.putPolicy("undo", "", map[string]any{"undo": "1D"})
		c := r.dial091(nil)
		c.Channel(1)
		r.must(r.node.FinishUpgrade(true))
		stored := func(when string, want uint64) {
			t.Helper()
			time.Sleep(5 * time.Second)
			if kept, _, missed := r.broker.Undo().Bins().Totals(); kept != want || missed != 0 {
				t.Fatalf("%s, %d messages are stored and %d missed, want %d and 0", when, kept, missed, want)
			}
		}
		stored("at first", 0)
		goroutines := runtime.NumGoroutine()
		c.Raw(testfront.Publish(1, "amq.fanout", "", "x"))
		stored("above the share", 0)
		if more := runtime.NumGoroutine() - goroutines; more > queues/2 {
			t.Errorf("%d queues wait with %d goroutines", queues, more)
		}
		r.done(r.node.Admin().ListKept(t.Context(), &adminv1.ListKeptRequest{Vhost: "/", Name: "sink0"}))
		stored("after a request", 1)
		r.done(r.access.DeleteQueue("sink1", false, false))
		stored("after a deletion", 2)
		r.must(r.access.ConvertQueue(t.Context(), "sink2", meta.TypeQuorum))
		stored("after a conversion", 3)
		c.Raw(slices.Repeat(testfront.Publish(1, "", "sink3", "x"), 20))
		stored("after many losses", 24)
		for i := range 9 {
			r.must(r.broker.Admin().DeleteParameter(t.Context(), "/", "ballast", fmt.Sprint(i)))
		}
		stored("within the share", queues+20)
	})
}
