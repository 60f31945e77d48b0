package policy

import (
	"fmt"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

func TestSettingsAtRabbitMQ(t *testing.T) {
	t.Parallel()
	reject := wire.Field{Name: "x-overflow", Value: wire.String("reject-publish")}
	expires := wire.Field{Name: "x-expires", Value: wire.Int64(5)}
	for _, c := range []struct {
		version, kind    string
		argument         wire.Field
		definition, want string
	}{
		{"4.2.5", typeClassic, reject, `{"overflow":"drop-head"}`, "map[overflow:reject-publish]"},
		{"4.2.5", typeQuorum, reject, `{"overflow":"drop-head"}`, "map[delivery-limit:20]"},
		{"4.2.5", typeQuorum, reject, `{"overflow":"reject-publish-dlx","delivery-limit":-2}`, "map[]"},
		{"4.2.5", typeQuorum, expires, `{"expires":9}`, "map[delivery-limit:20 expires:5]"},
		{"3.10.8", typeQuorum, expires, `{"expires":9}`, "map[expires:9]"},
		{"3.10.8", typeClassic, wire.Field{Name: "x-consumer-timeout", Value: wire.Int64(5)}, `{"ha-mode":"all"}`, "map[]"},
		{"4.2.5", typeClassic, wire.Field{Name: "x-ack-lease", Value: wire.Int64(5)}, `[]`, "map[]"},
		{"4.2.5", Exchange, wire.Field{}, `{"federation-upstream":"u","max-length":1}`, "map[federation-upstream:u]"},
	} {
		_, got := RabbitMQ{Version: c.version}.Resolve(wire.Table{c.argument}, Given(c.kind, &meta.Policy{Definition: []byte(c.definition)}))
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s, %s with %s: got %v, want %s", c.version, c.kind, c.definition, got, c.want)
		}
	}
}

// A new argument counts as a brokerd extension by default.
func TestRabbitMQIgnoresLateArguments(t *testing.T) {
	t.Parallel()
	for _, k := range known {
		if k.traits&late != 0 && !(RabbitMQ{}).ignores(&k, value{}, classic) {
			t.Errorf("a migration takes %s to be in force at RabbitMQ", k.argument)
		}
	}
}

func TestChoiceOfRabbitMQ(t *testing.T) {
	t.Parallel()
	set := Compile(slices.Values([]*meta.Policy{
		{Name: "memory", Operator: true, Priority: 2, Definition: []byte(`{"max-in-memory-length":1}`)},
		{Name: "a", Operator: true, Priority: 1, Definition: []byte(`{"max-length":1}`)},
		{Name: "b", Operator: true, Priority: 1, Definition: []byte(`{"max-length":2}`)},
		{Name: "stale", Operator: true, Definition: []byte(`{"max-length":3}`)},
	}), false)
	for _, c := range []struct{ version, kind, earlier, want string }{
		{"3.10.8", typeClassic, "", "memory"}, {"4.0.0", typeClassic, "stale", "a"}, {"4.0.0", typeClassic, "b", "b"}, {"4.0.0", typeStream, "", ""},
	} {
		if got := (RabbitMQ{Version: c.version}).Choose(set, true, "q", c.kind, c.earlier); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestWhatRabbitMQ43Refuses(t *testing.T) {
	t.Parallel()
	permitting := RabbitMQ{Version: "4.3.5", Permits: map[string]bool{MasterLocator: true}}
	denying := RabbitMQ{Version: "4.2.5", Permits: map[string]bool{MasterLocator: false}}
	locator := wire.Field{Name: "x-queue-master-locator", Value: wire.String("client-local")}
	timeout := wire.Field{Name: "x-consumer-timeout", Value: wire.Int64(5)}
	for _, c := range []struct {
		at       RabbitMQ
		kind     string
		argument wire.Field
		takes    bool
	}{
		{RabbitMQ{Version: "4.2.5"}, typeClassic, locator, true},
		{RabbitMQ{Version: "4.3.0"}, typeClassic, locator, false},
		{permitting, typeClassic, locator, true},
		{denying, typeClassic, locator, false},
		{denying, typeClassic, timeout, true},
		{permitting, typeClassic, timeout, false},
		{permitting, typeQuorum, timeout, true},
		{permitting, typeClassic, wire.Field{Name: "x-delayed-retry-min", Value: wire.Int64(5)}, false},
		{permitting, typeClassic, wire.Field{Name: "x-queue-version", Value: wire.Int64(1)}, false},
		{permitting, typeClassic, wire.Field{Name: "x-queue-version", Value: wire.Int64(2)}, true},
	} {
		if taken, _ := c.at.Arguments(c.kind, wire.Table{c.argument}); (len(taken) == 1) != c.takes {
			t.Errorf("%+v: it gets %v", c, taken)
		}
	}
	for version, takes := range map[string]bool{"4.3.0": false, "4.3.1": true, "4.4.0-beta.1": true} {
		p, _ := RabbitMQ{Version: version}.Policy(&meta.Policy{Definition: []byte(`{"delayed-retry-min":5}`)})
		if (p != nil) != takes {
			t.Errorf("%s gets %v", version, p)
		}
	}
}
