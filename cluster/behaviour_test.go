package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/test/kit/testdoc"
)

// TestDocumentedArguments keeps the table of queue arguments in docs/behaviour.md, with an example of what is refused.
func TestDocumentedArguments(t *testing.T) {
	values := map[string]struct {
		words string
		wrong wire.Value
	}{
		"x-expires":                 {"milliseconds, 1 to ten years", wire.Int32(0)},
		"x-message-ttl":             {"milliseconds, 0 to ten years", wire.String("10")},
		"x-dead-letter-exchange":    {"its name; empty for the default exchange", wire.Int32(5)},
		"x-dead-letter-routing-key": {"a routing key; only with the exchange", wire.Int32(5)},
		"x-max-length":              {"messages, 0 or more", wire.Int32(-1)},
		"x-max-length-bytes":        {"bytes of bodies, 0 or more", wire.Double(1.5)},
		"x-max-priority":            {"0 to 255", wire.Int32(256)},
		"x-dead-letter-strategy":    {"of a quorum queue: `at-most-once`; `at-least-once` with `reject-publish`, see 7.9", wire.String("maybe")},
		"x-overflow":                {"`drop-head`, `reject-publish`, `reject-publish-dlx`", wire.String("block")},
		"x-single-active-consumer":  {"true, false", wire.Int32(1)},
		"x-queue-type":              {"`classic`, `quorum`", wire.String("fast")},
		"x-delivery-limit":          {"failed deliveries, 0 or more; -1 for no limit", wire.Int32(-2)},
		"x-delayed-retry-type":      {"`all`, `failed`, `returned`: which requeued messages wait; `disabled`", wire.String("some")},
		"x-delayed-retry-min":       {"milliseconds to wait for each failed delivery, 1 or more; without it none waits", wire.Int32(0)},
		"x-delayed-retry-max":       {"milliseconds to wait at most; as the shortest time unless it is set", wire.Int32(0)},
		"x-consumer-timeout":        {"milliseconds, 0 for no limit", wire.Int32(-1)},
		"x-queue-leader-locator":    {"`client-local`; `balanced` and its other names for the node with the fewest queues", wire.String("far")},
		argGroupSize:                {"of a quorum queue: copies to have, 1 or more; 7 are the most it gets", wire.Int32(0)},
		argTargetSize:               {"the same; the greater number counts", wire.Int32(0)},
		"x-message-deduplication":   {"true drops messages that the queue has or had", wire.Int32(1)},
		"x-cache-size":              {"messages to remember, 1 to 10 million", wire.Int32(0)},
		"x-cache-ttl":               {"milliseconds to remember them, 1 to ten years", wire.Int32(0)},
		"x-deduplication-header":    {"the header, `message_id` or `correlation_id` that tells messages apart", wire.String("")},
	}
	var b strings.Builder
	b.WriteString("\n| argument | policy key | values | refused, for example |\n| --- | --- | --- | --- |\n")
	for _, a := range policy.QueueArguments {
		if !a.AcceptedBy(typeQuorum) || a.Inert {
			continue
		}
		v, ok := values[a.Name]
		if !ok {
			t.Errorf("%s is missing here", a.Name)
			continue
		}
		refused := a.Check(wire.Table{{Name: a.Name, Value: v.wrong}})
		if refused == "" {
			t.Errorf("%s accepts a wrong value", a.Name)
		}
		key := ""
		if k := policy.KeyOfArgument(a.Name); k != a.Name {
			key = "`" + k + "`"
		}
		if a.Name == argDeadLetter { // whoever declares the queue gets another text, as the exchange is looked at before
			refused = "invalid type 'signedint'"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | `%s` |\n", a.Name, key, v.words, refused)
	}
	b.WriteString("\n")
	testdoc.Part(t, "../docs/behaviour.md", "arguments", b.String())
}
