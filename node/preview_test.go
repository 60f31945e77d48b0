package node_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func onOneNode(t *testing.T, test func(*three, *testing.T)) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) { test(&three{testcluster.Start(t, 1), t}, t) })
}

// foresee checks what the dry run of an import says is discarded.
func (c *three) foresee(file, want string) {
	c.t.Helper()
	r := &adminv1.ApplyDefinitionsRequest{Vhost: "/", Definitions: []byte("{" + file + "}"), DryRun: true}
	if e := orPanic(c.Nodes[0].Admin().ApplyDefinitions(c.t.Context(), r)).Plan.Effects; !strings.HasSuffix(e.Summary, "discarded: "+want) {
		c.t.Errorf("%s:\n got %v\nwant %s", file, e, want)
	}
}

// policiesFor returns a section of policies with rising priorities.
func policiesFor(pattern string, definitions ...string) string {
	var list []string
	for i, keys := range definitions {
		list = append(list, fmt.Sprintf(`{"name": "p%d", "priority": %[1]d, "pattern": %q, "definition": {%s}}`, i, pattern, keys))
	}
	return `"policies": [` + strings.Join(list, ",") + "]"
}

// tenThen returns the keys of a policy that dead-letters all but ten messages.
func tenThen(exchange, key string) string {
	keys := fmt.Sprintf(`"max-length": 10, "dead-letter-exchange": %q`, exchange)
	if key != "" {
		keys += fmt.Sprintf(`, "dead-letter-routing-key": %q`, key)
	}
	return keys
}

// TestPreviewFigures pins which figures are exact, and how tight the bounds are.
func TestPreviewFigures(t *testing.T) {
	onOneNode(t, func(c *three, t *testing.T) {
		ch := c.channel(t, 0)
		for name, args := range map[string]amqp.Table{
			"orders": nil, "dead": nil, "spare": nil, "brief": {"x-message-ttl": 1000}, "unique": {"x-message-deduplication": true},
			"small":    {"x-max-length": 30, "x-overflow": "reject-publish"},
			"blocking": {"x-max-length": 30, "x-overflow": "block-publish"},
			"relay":    {"x-max-length": 20, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "small"},
			"back":     {"x-max-length": 20, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"},
		} {
			ch.declare(name, args)
		}
		ch.exchange("diverting", "direct", amqp.Table{"alternate-exchange": "all"})
		ch.exchange("all", "topic", nil)
		ch.exchange("hash", "x-consistent-hash", nil)
		for _, b := range [][3]string{{"dead", "dead.#", "amq.topic"}, {"dead", "dead", "amq.direct"}, {"dead", "#", "all"},
			{"small", "small", "diverting"}, {"dead", "1", "hash"}, {"spare", "1", "hash"}} {
			ch.bind(b[0], b[1], b[2])
		}
		ch.send("", "orders", nil, make([]string, 100)...)
		c.settle()
		for _, row := range [][3]string{
			{"amq.topic", "dead.orders", "0"}, {"amq.topic", "failed.orders", "90"}, {"amq.direct", "", "up to 90"},
			{"missing", "", "90"}, {"all", "", "0"}, {"hash", "", "0"}, {"diverting", "other", "0"}, {"diverting", "small", "60"},
			{"", "orders", "90"}, {"", "relay", "40"}, {"", "blocking", "0"}, {"", "back", "up to 90"},
			{"", "brief", "up to 90"}, {"", "unique", "up to 90"}, {"", "", "up to 100"},
		} {
			c.foresee(policiesFor("orders", tenThen(row[0], row[1])), row[2])
		}
		c.foresee(policiesFor("orders|dead", tenThen("", "dead")), "80")

		// An import is one change, so only its end counts.
		const strict, lax = `"max-length": 10`, `"max-length": 500`
		c.foresee(policiesFor("orders", strict, lax), "0")
		c.foresee(policiesFor("orders", lax, tenThen("", "dead")), "0")
		c.foresee(policiesFor("orders", tenThen("", "new"))+`, "queues": [{"name": "new", "durable": true}]`, "0")

		// Dead letters can meet a queue that has not yet learned of its higher limit.
		c.commit(meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: "narrow", Pattern: "spare", Priority: -1, Definition: []byte("{" + strict + "}")}})
		c.foresee(`"policies": [{"name": "cap", "pattern": "orders", "definition": {`+tenThen("", "spare")+`}},
			{"name": "narrow", "pattern": "spare", "definition": {`+lax+`}}]`, "up to 80")

		// Dead letters do not return to their queue, even if the route that they took is gone.
		c.commit(meta.PutPolicy{Policy: meta.Policy{VHost: "/", Name: "p0", Pattern: "orders", Definition: []byte("{" + tenThen("", "dead") + "}")}})
		c.settle()
		orPanic(c.Nodes[0].Admin().DeletePolicy(t.Context(), &adminv1.DeletePolicyRequest{Vhost: "/", Name: "p0"}))
		c.foresee(policiesFor("dead", tenThen("", "orders")), "up to 80")
	})
}

func TestPreviewOfALimitWithItsRoute(t *testing.T) {
	onOneNode(t, func(c *three, t *testing.T) {
		ch := c.channel(t, 0)
		ch.declare("orders", amqp.Table{"x-queue-type": "quorum"})
		ch.send("", "orders", nil, make([]string, 500)...)
		c.settle()
		file := policiesFor("^orders$", tenThen("dlx", "")) + `, "exchanges": [{"name": "dlx", "type": "fanout"}],
			"queues": [{"name": "dead"}], "bindings": [{"source": "dlx", "destination": "dead", "destination_type": "queue"}]`
		r := &adminv1.ApplyDefinitionsRequest{Vhost: "/", Definitions: []byte("{" + file + "}")}
		e := orPanic(c.Nodes[0].Admin().ApplyDefinitions(t.Context(), r)).Plan.Effects
		if e.Discarded != 0 || e.UpTo || !strings.HasSuffix(e.Items[0].Text, "; dead-letters 490 of 500 messages") {
			t.Errorf("the preview is %v", e)
		}
		if got := c.settle(); got != "dead classic 490+0; orders quorum 10+0; " {
			t.Errorf("the queues are %s", got)
		}
	})
}

func TestPreviewOfSeveralSteps(t *testing.T) {
	onOneNode(t, func(c *three, t *testing.T) {
		c.channel(t, 0).declare("orders", nil)
		limit := func(name, pattern string) *meta.Policy {
			return &meta.Policy{VHost: "/", Name: name, Pattern: pattern, Definition: []byte(`{"max-length": 10}`)}
		}
		one, two := []*meta.Policy{limit("a", "orders")}, []*meta.Policy{limit("a", "orders"), limit("b", "orders")}
		unbinds := preview.Topology{Bindings: []*meta.Binding{{VHost: "/", Source: "amq.direct", Destination: "orders"}}}
		for name, row := range map[string]struct {
			change preview.Change
			warns  bool
		}{
			"one entry":                {preview.Change{Put: two, Deletes: unbinds}, false},
			"one policy":               {preview.Change{Stepwise: true, Put: one}, false},
			"only a deletion":          {preview.Change{Stepwise: true, Deletes: unbinds}, false},
			"policies of other queues": {preview.Change{Stepwise: true, Put: []*meta.Policy{limit("a", "new"), limit("b", "new")}}, false},
			"two policies":             {preview.Change{Stepwise: true, Put: two}, true},
			"a policy and a deletion":  {preview.Change{Stepwise: true, Put: one, Deletes: unbinds}, true},
		} {
			row.change.VHost = "/"
			e := orPanic(preview.Of(c.node(0).Broker(), nil).Effects(t.Context(), &row.change))
			if got := strings.Contains(strings.Join(e.Warnings, ""), "between the steps"); got != row.warns {
				t.Errorf("%s: the warnings are %q", name, e.Warnings)
			}
		}
	})
}

func TestPreviewOfQueuesThatAreDown(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		ch := c.channel(t, 0)
		ch.declare("orders", nil)
		ch.send("", "orders", nil, make([]string, 30)...)
		c.channel(t, 2).declare("away", amqp.Table{"x-max-length": 50})
		c.settle()
		c.foresee(policiesFor("orders", tenThen("", "away")), "0")
		c.Nodes[2].Kill()
		c.settle()
		c.foresee(policiesFor("orders", tenThen("", "away")), "up to 20")
		c.foresee(policiesFor("away", `"max-length": 10`), "0, and maybe more, because 1 of them cannot be counted")
	})
}

// TestPreviewOfNewSettings changes the settings of 200 messages by an upgrade, and by a move from
// another broker into a vhost that does not exist yet.
func TestPreviewOfNewSettings(t *testing.T) {
	onOneNode(t, func(c *three, t *testing.T) {
		ch, broker := c.channel(t, 0), c.node(0).Broker()
		ch.declare("quorum", amqp.Table{"x-queue-type": "quorum"})
		ch.declare("stream", amqp.Table{"x-queue-type": "stream"})
		ch.declare("dead", nil)
		ch.bind("dead", "", "amq.fanout")
		const rejecting, letters = `"overflow": "reject-publish"`, `"dead-letter-exchange": "amq.fanout"`
		const none = `"queue-leader-locator": "balanced"`
		for _, row := range []struct {
			kind, was, will string
			upgrade, move   uint64
			later           bool // after the move
		}{
			{"quorum", none, `"max-length": 10`, 190, 190, true},
			{"quorum", none, `"max-length": 500`, 0, 0, true},
			{"quorum", `"max-length": 10`, `"max-length": 10`, 0, 0, false},
			{"quorum", none, `"max-length": 10, ` + rejecting, 0, 0, false},
			{"quorum", none, `"max-length": 10, ` + letters, 0, 0, false},
			{"quorum", `"max-length": 10, ` + rejecting, `"max-length": 10`, 190, 190, true},
			{"quorum", none, `"max-length-bytes": 999`, 200, 200, true},
			{"quorum", none, `"max-length-bytes": 1000`, 0, 0, true},
			{"quorum", `"message-ttl": 9`, `"message-ttl": 8`, 200, 200, true},
			{"quorum", `"message-ttl": 9`, none, 0, 0, false},
			{"quorum", `"message-ttl": 9, ` + letters, `"message-ttl": 9, ` + letters, 0, 0, false},
			{"quorum", `"message-ttl": 9, ` + letters, `"message-ttl": 9`, 200, 200, true},
			{"quorum", `"message-ttl": 9`, `"message-ttl": 9, "max-delivery-rate": "1/m"`, 200, 200, false},
			{"quorum", none, `"max-delivery-rate": "1/m"`, 0, 0, false},
			{"quorum", none, `"expires": 9`, 207, 200, true},
			{"quorum", `"delivery-limit": -1`, none, 0, 0, true},
			{"quorum", `"dead-letter-strategy": "at-least-once", ` + rejecting + `, ` + letters, letters, 7, 0, true},
			{"stream", `"max-age": "2D"`, `"max-age": "1D"`, 200, 200, true},
			{"stream", `"max-age": "1D"`, `"max-age": "2D"`, 0, 0, false},
		} {
			with := func(keys string) []*meta.Policy {
				return []*meta.Policy{{VHost: "/", Name: "p", Pattern: row.kind, Definition: []byte("{" + keys + "}")}}
			}
			c.commit(meta.PutPolicy{Policy: *with(row.was)[0]})
			now := preview.Of(broker, func(context.Context, string) map[uint64]*adminv1.Queue {
				return map[uint64]*adminv1.Queue{broker.State().Queue("/", row.kind).ID: {State: adminv1.QueueState_QUEUE_STATE_RUNNING,
					MessagesReady: 200, MessageBytesReady: 1000, MessagesDlx: 7}}
			})
			now.DeadLettered = func(context.Context, *meta.Queue) bool { return false }
			upgrade := orPanic(now.Losses(t.Context(), &preview.Change{VHost: "/", Rules: &policy.Rules{}, Put: with(row.will)}))[row.kind]

			there, _ := policy.QueueSettings(nil, policy.Compile(slices.Values(with(row.was)), false).ForQueue(row.kind, row.kind))
			change := &preview.Change{VHost: "new", Put: with(row.will), Moved: map[string]preview.Moved{row.kind: {Under: there, Messages: 200, Bytes: 1000}},
				Creates: preview.Topology{
					Queues:   []*meta.Queue{{VHost: "new", Name: row.kind, Type: row.kind, Durable: true}, {VHost: "new", Name: "dead", Durable: true}},
					Bindings: []*meta.Binding{{VHost: "new", Source: "amq.fanout", Destination: "dead", DestinationKind: meta.ToQueue}},
				}}
			move := orPanic(now.Losses(t.Context(), change))[row.kind]
			if upgrade.Discarded != row.upgrade || move.Discarded != row.move || move.UpTo != (row.move > 0) || move.Later != row.later {
				t.Errorf("%+v:\nupgrade %+v\nmove %+v", row, upgrade, move)
			}
			if after := now.After(change); after.Queue("dead").Type != meta.TypeClassic || after.Exchange("amq.fanout") == nil {
				t.Error("the new vhost lacks its default type or its exchanges")
			}
		}
	})
}
