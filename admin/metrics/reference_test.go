package metrics

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/quota"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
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
	testdoc.Part(t, "../../docs/reference/metrics.md", "message counters", table)
}

func TestManualListsNodeMetrics(t *testing.T) {
	s := world(1).Snapshot() // with all that has metrics only while it exists
	s.Trial = &adminv1.Trial{Phase: adminv1.TrialPhase_TRIAL_PHASE_RUNNING}
	s.Migration, s.Quotas = &adminv1.Migration{Surveyed: timestamppb.Now()}, []quota.Status{{}}
	s.Logins.Backends, s.Input.Bytes = map[string]auth.Stats{"internal": {}}, map[string]uint64{"frames": 0}
	s.Input.Copies = map[string]uint64{"transfers": 0}
	s.Zone.Zone, s.Peers = "a", []string{"n2"}
	registry := prometheus.NewRegistry()
	registry.MustRegister(nodeCollector{source: Source{Snapshot: func() *Snapshot { return s }}})
	list, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	table := "| metric | type | labels | meaning |\n| --- | --- | --- | --- |\n"
	for _, f := range list {
		labels := map[string]bool{}
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				labels["`"+l.GetName()+"`"] = true
			}
		}
		table += fmt.Sprintf("| `%s` | %s | %s | %s |\n", f.GetName(), strings.ToLower(f.GetType().String()),
			strings.Join(slices.Sorted(maps.Keys(labels)), ", "), f.GetHelp())
	}
	testdoc.Part(t, "../../docs/reference/metrics.md", "node metrics", table)
}

func rowsOf[T any](object, prefix string, tables ...[]series[T]) (rows string) {
	for _, s := range slices.Concat(tables...) {
		if !strings.HasPrefix(s.name, "brokerd_") {
			s.name = prefix + s.name
		}
		rows += fmt.Sprintf("| `%s` | %s | `%s` | %s |\n", s.name, object, s.family, s.help)
	}
	return strings.ReplaceAll(rows, "``", "")
}

func TestManualListsObjectMetrics(t *testing.T) {
	const p = "rabbitmq_"
	table := "| metric | of each | family | meaning |\n| --- | --- | --- | --- |\n" +
		rowsOf("queue", p, queueWaits, perQueue, queuePublishes, contentGauges) + rowsOf("replica", p, queueInfo) + rowsOf("replica", p, perMember) +
		rowsOf("consumer", p, perConsumer) + rowsOf("stream", p, perStream) + rowsOf("stored offset", p, perStoredOffset) +
		rowsOf("exchange", p, perExchange) + rowsOf("exchange", p, perDelayingExchange) + rowsOf("queue and exchange", p, perQueueAndExchange) +
		rowsOf("connection", p, perConnection) + rowsOf("channel", p, channelGauges) + rowsOf("channel", p, channelPublishes, channelDeliveries) +
		rowsOf("virtual host", p+"cluster_", perVHost) + rowsOf("exchange", p+"cluster_", perDeclaredExchange)
	for _, family := range slices.Sorted(maps.Keys(nodeFamilies)) {
		table += fmt.Sprintf("| `%s%s` | node | `%s` | See above. |\n", p, strings.Join(nodeFamilies[family], "`, `"+p), family)
	}
	text := scrape(t, newExporter(t, world(1)).PerObject(false), "/metrics/per-object")
	for _, m := range regexp.MustCompile(`# HELP (\w+) (.*)`).FindAllStringSubmatch(text, -1) {
		if strings.HasSuffix(m[1], "_left_out") {
			table += fmt.Sprintf("| `%s` | scrape |  | %s |\n", m[1], m[2])
		} else if !strings.Contains(table, "`"+m[1]+"`") {
			t.Errorf("the table lacks %s", m[1])
		}
	}
	testdoc.Part(t, "../../docs/reference/metrics.md", "object metrics", table)
}
