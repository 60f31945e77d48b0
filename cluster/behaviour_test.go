package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/test/kit/testdoc"
)

// TestDocumentedArguments keeps the table of queue arguments in docs/behaviour.md, with an example
// of what is refused. An argument without words of its own here is described by its domain.
func TestDocumentedArguments(t *testing.T) {
	values := map[string]struct {
		words string
		wrong wire.Value
	}{
		"x-expires":                 {"milliseconds, 1 to ten years", wire.Int32(0)},
		"x-message-ttl":             {"milliseconds, 0 to ten years", wire.String("10")},
		"x-dead-letter-exchange":    {"an exchange name; empty for the default exchange", wire.Int32(5)},
		"x-dead-letter-routing-key": {"a routing key; requires `x-dead-letter-exchange`", wire.Int32(5)},
		"x-max-length":              {"messages, 0 or more", wire.Int32(-1)},
		"x-max-length-bytes":        {"total body size in bytes, 0 or more", wire.Double(1.5)},
		"x-max-priority":            {"0 to 255", wire.Int32(256)},
		"x-dead-letter-strategy":    {"quorum queues: `at-most-once`, or `at-least-once` with `reject-publish` or `block-publish` (7.9)", wire.String("maybe")},
		"x-overflow":                {"`drop-head`, `reject-publish`, `reject-publish-dlx`, `block-publish`", wire.String("block")},
		"x-single-active-consumer":  {"true, false", wire.Int32(1)},
		"x-queue-type":              {"`classic`, `quorum`, `stream`", wire.String("fast")},
		"x-max-age":                 {"streams: retention, such as `12h` or `7D`", wire.String("long")},
		"x-initial-cluster-size":    {"streams: number of replicas, 1 or more; capped at 7", wire.Int32(0)},
		"x-delivery-limit":          {"failed deliveries, 0 or more; negative for no limit", wire.String("5")},
		"x-delayed-retry-type":      {"`all`, `failed`, `returned`, `disabled` (11.19)", wire.String("some")},
		"x-delayed-retry-min":       {"delay per failed delivery in milliseconds, 1 or more; no delay if unset", wire.Int32(0)},
		"x-delayed-retry-max":       {"longest delay in milliseconds; defaults to `x-delayed-retry-min`", wire.Int32(0)},
		"x-group-by":                {"the key of [message groups](message-groups.md)", wire.String("body")},
		"x-group-max-in-flight":     {"unacknowledged messages of a group; 1 if unset", wire.Int32(0)},
		"x-dispatch":                {"`round-robin`, [`least-busy`](least-busy.md)", wire.Int32(1)},
		"x-max-delivery-rate":       {"a [rate](delivery-rate.md) for all consumers together", wire.String("100")},
		"x-consumer-timeout":        {"milliseconds, 0 for no limit", wire.Int32(-1)},
		"x-ack-lease":               {"a [lease](leases.md) for each delivery", wire.Int32(0)},
		"x-queue-leader-locator":    {"`client-local`, or `balanced` (and its aliases) for the node with the fewest queues", wire.String("far")},
		argGroupSize:                {"quorum queues: number of replicas, 1 or more; capped at 7", wire.Int32(0)},
		argTargetSize:               {"as above; the larger of the two applies", wire.Int32(0)},
		"x-message-deduplication":   {"true drops duplicate messages", wire.Int32(1)},
		"x-cache-size":              {"deduplication keys to remember, 1 to 10 million", wire.Int32(0)},
		"x-cache-ttl":               {"milliseconds to remember a key, 1 to ten years", wire.Int32(0)},
		"x-deduplication-header":    {"source of the key: a header name, `message_id` or `correlation_id`", wire.String("")},
	}
	var b strings.Builder
	b.WriteString("\n| argument | policy key | values | example error |\n| --- | --- | --- | --- |\n")
	for _, a := range policy.QueueArguments {
		if !a.AcceptedBy(typeQuorum) && !a.AcceptedBy("stream") || a.Inert {
			continue
		}
		v, ok := values[a.Name]
		if !ok {
			v.words, v.wrong = a.Values(), wire.Double(1.5)
		}
		refused := a.Check(wire.Table{{Name: a.Name, Value: v.wrong}})
		if refused == "" {
			t.Errorf("%s accepts a wrong value", a.Name)
		}
		key := ""
		if k := policy.KeyOfArgument(a.Name); k != a.Name {
			key = "`" + k + "`"
		}
		// A client gets a different error, because a declare checks the exchange first.
		if a.Name == argDeadLetter {
			refused = "invalid type 'signedint'"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | `%s` |\n", a.Name, key, v.words, refused)
	}
	b.WriteString("\n")
	testdoc.Part(t, "../docs/behaviour.md", "arguments", b.String())
}
