package metrics

import (
	"fmt"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/test/kit/testdoc"
)

func TestManualListsMessageCounters(t *testing.T) {
	t.Parallel()
	code := func(name string) string {
		if name == "" {
			return ""
		}
		return "`" + name + "`"
	}
	table := "| node | object | HTTP API | meaning |\n| --- | --- | --- | --- |\n"
	for _, c := range slices.Concat(msgstat.Publishes, msgstat.Deliveries) {
		table += fmt.Sprintf("| %s | %s | %s | %s |\n", code(c.Global), code(c.Object), code(c.Stat), c.Help)
	}
	testdoc.Part(t, "../../docs/metrics.md", "message counters", table)
}
