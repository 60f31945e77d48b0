package metrics

import (
	"bufio"
	"compress/gzip"
	"io"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
)

// MaxObjects is the most queues, exchanges, connections and channels, each, that one scrape of
// /metrics/per-object gets unless it is standalone. /metrics/detailed has all of them.
const MaxObjects = 2000

// endpoint is a path below /metrics.
type endpoint struct {
	parameters []string
	write      func(*view)
}

var endpoints = map[string]endpoint{
	"per-object":       {[]string{"vhost", "queue"}, (*view).perObject},
	"detailed":         {[]string{"family", "vhost", "queue"}, (*view).detailed},
	"memory-breakdown": {nil, (*view).memory},
}

// PerObject serves /metrics/per-object, /metrics/detailed and /metrics/memory-breakdown. The
// parameter vhost names a virtual host, queue a queue or a prefix followed by *, and family a group
// of metrics. Each may be repeated. With standalone, /metrics/per-object is scraped in place of
// /metrics, as in RabbitMQ; otherwise beside it.
func (e *Exporter) PerObject(standalone bool) http.Handler {
	return shareScrapes(func(w http.ResponseWriter, r *http.Request) {
		name, query := path.Base(r.URL.Path), r.URL.Query()
		at, ok := endpoints[name]
		if !ok {
			http.NotFound(w, r)
			return
		}
		node := e.source.Snapshot()
		if node != nil && node.LikeRabbitMQ {
			maps.DeleteFunc(query, func(key string, _ []string) bool { return !slices.Contains(at.parameters, key) })
		}
		for key, values := range query {
			if !slices.Contains(at.parameters, key) {
				http.Error(w, "unknown parameter "+key+", want one of ["+strings.Join(at.parameters, " ")+"]", http.StatusBadRequest)
				return
			}
			query[key] = slices.DeleteFunc(values, func(v string) bool { return v == "" })
		}
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		v := &view{endpoint: name, standalone: standalone, node: node, written: map[string]bool{},
			families: query["family"], vhosts: query["vhost"], queues: query["queue"]}
		if v.node == nil {
			return // the node is starting
		}
		if err := v.readPattern(); err != nil {
			http.Error(w, "parameter queue: "+err.Error(), http.StatusBadRequest)
			return
		}
		var to io.Writer = w
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			w.Header().Set("Content-Encoding", "gzip")
			packed := gzip.NewWriter(w)
			defer packed.Close()
			to = packed
		}
		v.out = bufio.NewWriter(to)
		at.write(v)
		_ = v.out.Flush() // the client may be gone
	})
}

// perObject writes all families of objects. Beside /metrics it must not repeat the node's metrics:
// sums would count them twice, and joins on rabbitmq_identity_info would fail.
func (v *view) perObject() {
	v.prefix, v.all = "rabbitmq_", true
	if !v.standalone {
		v.limit = MaxObjects
	}
	queues, others := v.writeQueues(), v.writeStreams()+v.writeInflows()+v.writeClients()+v.writeConsumers()
	v.single("brokerd_per_object_queues_left_out", "Queues that match but are not shown; narrow the scrape, or use /metrics/detailed.", float64(queues))
	v.single("brokerd_per_object_others_left_out", "Stored offsets, exchanges, pairs of queue and exchange, connections, channels and consumers that match but are not shown.", float64(others))
	if v.standalone && len(v.vhosts)+len(v.queues) == 0 {
		v.writeNode(func(name string) bool { return !v.written[v.prefix+name] })
	}
}

// nodeFamilies are the families of /metrics/detailed that consist of metrics of the node.
var nodeFamilies = map[string][]string{
	"connection_churn_metrics": {"connections_opened_total", "connections_closed_total", "channels_opened_total",
		"channels_closed_total", "queues_declared_total", "queues_created_total", "queues_deleted_total"},
	"node_coarse_metrics":    {"process_open_fds", "process_resident_memory_bytes", "disk_space_available_bytes"},
	"node_metrics":           {"process_max_fds", "resident_memory_limit_bytes", "disk_space_available_limit_bytes", "erlang_uptime_seconds"},
	"node_persister_metrics": {"io_read_ops_total", "io_write_ops_total", "io_write_bytes_total", "io_sync_ops_total"},
	"auth_attempt_metrics":   {"auth_attempts_total", "auth_attempts_succeeded_total", "auth_attempts_failed_total"},
}

// detailed writes the families that were asked for. Like RabbitMQ it ignores unknown ones.
func (v *view) detailed() {
	v.prefix = "rabbitmq_detailed_"
	v.writeQueues()
	v.writeStreams()
	v.writeInflows()
	v.writeClients()
	v.writeConsumers()
	v.writeNode(func(name string) bool {
		return slices.ContainsFunc(v.families, func(f string) bool { return slices.Contains(nodeFamilies[f], name) })
	})
	v.prefix = "rabbitmq_cluster_"
	v.writeTopology()
}

func (v *view) memory() {
	for _, p := range v.node.memoryUse().Parts() {
		v.single("rabbitmq_memory_"+p.Metric+"_bytes", "The part "+p.Field+" of the node's memory.", float64(p.Bytes))
	}
	v.writeNode(func(string) bool { return false })
}

// writeNode writes the identity of the node, and those of its rabbitmq_ metrics that are wanted.
func (v *view) writeNode(wanted func(name string) bool) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(nodeCollector{Source{Snapshot: func() *Snapshot { return v.node }}, v.endpoint})
	list, _ := registry.Gather() // /metrics has the same collector, and reports its errors
	for _, f := range list {
		name, ok := strings.CutPrefix(f.GetName(), "rabbitmq_")
		switch {
		case name == "build_info", name == "identity_info", name == peerState && v.all:
		case ok && wanted(name):
			f.Name = new(v.prefix + name)
		default:
			continue
		}
		_, _ = expfmt.MetricFamilyToText(v.out, f) // the client may be gone
	}
}
