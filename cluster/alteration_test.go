package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// alteration returns the command that gives the named queue these arguments.
func (n *testNode) alteration(name string, args wire.Table) (meta.Command, error) {
	return QueueAlteration(n.State(), n.State().Queue("/", name), args)
}

func (n *testNode) alter(t *testing.T, name string, args wire.Table) {
	t.Helper()
	c, err := n.alteration(name, args)
	must(t, err)
	n.propose(c)
}

func TestAlterationRefusals(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	declared := table("x-dead-letter-exchange", "dead", "x-dead-letter-routing-key", "k", "x-max-priority", 5, "team", "a")
	_, err := n.connect().DeclareQueue(QueueSpec{Name: "q", Durable: true, Arguments: declared})
	must(t, err)
	with := func(name string, v wire.Value) wire.Table { return append(wire.Table{}, declared...).Set(name, v) }
	for _, c := range []struct {
		args   wire.Table
		reason string
	}{
		{with("x-max-priority", wire.Int64(6)), "stored by their priorities"},
		{declared[:2], "cannot change in place"},
		{with("team", wire.String("b")), "that a policy can also set"},
		{with("x-queue-type", wire.String("quorum")), "only a conversion"},
		{with("x-single-active-consumer", wire.Bool(true)), "have subscribed"},
		{with("x-message-ttl", wire.Int64(-1)), "invalid arg 'x-message-ttl'"},
		{with("x-max-age", wire.String("1D")), "of queue type rabbit_classic_queue"},
		{with("x-dead-letter-exchange", wire.Int64(1)), "invalid arg 'x-dead-letter-exchange'"},
		{declared[1:], "routing_key_but_no_dlx_defined"},
	} {
		if _, err := n.alteration("q", c.args); err == nil || !strings.Contains(err.Error(), c.reason) {
			t.Errorf("%v: got %v, want %q", c.args, err, c.reason)
		}
	}
	n.alter(t, "q", with("x-queue-type", wire.String("classic")).Set("x-max-priority", wire.Int64(5)))
	if q := n.State().Queue("/", "q"); len(q.Former) > 0 || string(q.Arguments) != string(declared.Encode()) {
		t.Errorf("the same arguments in other words have changed the queue: %+v", q)
	}
}

func TestFormerArgumentsAreAccepted(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	declare := func(args wire.Table) error {
		_, err := n.connect().DeclareQueue(QueueSpec{Name: "q", Durable: true, Arguments: args})
		return err
	}
	limits := func(i int) wire.Table { return table("x-message-ttl", 1000*i, "x-max-length", i) }
	must(t, declare(nil))
	n.alter(t, "q", limits(1))
	n.alter(t, "q", limits(2))
	n.restart()
	for _, args := range []wire.Table{nil, limits(1), limits(2)} {
		must(t, declare(args))
	}
	want(t, declare(table("x-message-ttl", 1000, "x-max-length", 2)),
		"PRECONDITION_FAILED - inequivalent arg 'x-message-ttl' for queue 'q' in vhost '/': received '1000' but current is '2000'")
	if set := n.SettingsOf(n.State().Queue("/", "q")); set.MaxLength != 2 {
		t.Errorf("a declare has changed the limit to %d", set.MaxLength)
	}

	n.alter(t, "q", limits(1))
	if former := n.State().Queue("/", "q").Former; len(former) != 2 {
		t.Errorf("after the way back there are %d former sets, want 2", len(former))
	}
	for i := range meta.MaxFormer {
		n.alter(t, "q", limits(3+i))
	}
	must(t, declare(limits(1)))
	if declare(limits(2)) == nil {
		t.Error("the list of former arguments has no bound")
	}
}

func TestConcurrentAlterationIsRefused(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	a := n.connect()
	_, err := a.DeclareQueue(QueueSpec{Name: "q", Durable: true})
	must(t, err)
	must(t, a.DeclareExchange(ExchangeSpec{Name: "x", Type: "direct"}))
	s := n.State()
	for _, command := range []func(target string) (meta.Command, error){
		func(to string) (meta.Command, error) {
			return QueueAlteration(s, s.Queue("/", "q"), table(argDeadLetter, to))
		},
		func(to string) (meta.Command, error) {
			return ExchangeAlteration(s, s.Exchange("/", "x"), table(alternateExchange, to))
		},
	} {
		first, err := command("first")
		must(t, err)
		second, err := command("second")
		must(t, err)
		n.propose(first)
		if _, err := a.propose(second); !errors.Is(err, meta.ErrArgumentsChanged) {
			t.Errorf("%T: got %v, want ErrArgumentsChanged", second, err)
		}
	}
	must(t, a.DeclareExchange(ExchangeSpec{Name: "x", Type: "direct"}))
	must(t, a.DeclareExchange(ExchangeSpec{Name: "x", Type: "direct", Arguments: table(alternateExchange, "first")}))
	if a.DeclareExchange(ExchangeSpec{Name: "x", Type: "direct", Arguments: table(alternateExchange, "second")}) == nil {
		t.Error("the refused arguments are accepted")
	}
}

// alterableTexts has a valid value for each alterable argument that is no number.
var alterableTexts = map[string]string{
	"x-dead-letter-exchange": "dead", "x-dead-letter-routing-key": "k", "x-dead-letter-strategy": "at-least-once",
	"x-overflow": "block-publish", "x-queue-mode": "lazy", "x-delayed-retry-type": "all", "x-group-by": "routing-key",
	"x-dispatch": "least-busy", "x-max-delivery-rate": "5/s", "x-max-age": "1D", "x-queue-leader-locator": "balanced",
}

// allAlterable returns every argument that a policy can also set for a type of queue.
func allAlterable(kind string) (args wire.Table) {
	for _, rule := range policy.QueueArguments {
		if !policy.Alterable(rule.Name) || !rule.AppliesTo(kind) {
			continue
		}
		for _, v := range []wire.Value{wire.String(alterableTexts[rule.Name]), wire.Int64(600_000), wire.Int64(16), wire.Int64(2)} {
			if args = args.Set(rule.Name, v); rule.Check(args) == "" {
				break
			}
		}
	}
	return args
}

// An altered queue runs, and is routed to, like one that was declared so.
func TestAlteredIsLikeDeclared(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	for _, kind := range []string{typeClassic, typeQuorum, typeStream} {
		declare := func(name string, args wire.Table) string {
			_, err := n.connect().DeclareQueue(QueueSpec{Name: kind + name, Durable: true, Arguments: args.Set(argQueueType, wire.String(kind))})
			must(t, err)
			return kind + name
		}
		compare := func(altered, declared string) {
			t.Helper()
			running := func(name string) *policy.Settings {
				return n.engines.get(n.State().Queue("/", name).ID).settings.Load()
			}
			if got, want := running(altered), running(declared); !got.Equal(*want) {
				t.Errorf("%s runs with\n%+v, but %s with\n%+v", altered, got, declared, want)
			}
			got, want := n.Routes("/").Queue(altered), n.Routes("/").Queue(declared)
			if got.BlocksAtLimit() != want.BlocksAtLimit() || got.DeadLetters() != want.DeadLetters() {
				t.Errorf("%s has other marks than %s", altered, declared)
			}
		}
		altered, plain, full := declare("-altered", nil), declare("-plain", nil), declare("-full", allAlterable(kind))
		n.alter(t, altered, allAlterable(kind))
		compare(altered, full)
		n.alter(t, altered, nil)
		compare(altered, plain)
	}
}

// A change that ends undo and lowers a limit by an argument is still covered by undo.
func TestUndoGuardsSeeAlterations(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	_, err := n.connect().DeclareQueue(QueueSpec{Name: "q", Durable: true})
	must(t, err)
	undo := meta.Policy{VHost: "/", Name: "undo", Pattern: "^q$", Definition: []byte(`{"undo":"1h"}`)}
	must(t, n.putPolicy(undo))
	for argument, guards := range map[string]int{"x-max-length": 1, "x-ack-lease": 0} {
		begin, _ := n.undo.guards.plan(SettingsChange{VHost: "/", Policies: []policy.Step{{Before: &undo}},
			Arguments: map[string][]byte{"q": table(argument, 1).Encode()}})
		if len(begin) != guards {
			t.Errorf("%s: got %d guards, want %d", argument, len(begin), guards)
		}
	}
}
