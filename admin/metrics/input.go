package metrics

import "github.com/prometheus/client_golang/prometheus"

var (
	inputBytes   = prometheus.NewDesc("brokerd_input_memory_bytes", "Memory that input from clients holds, by use.", []string{"use"}, nil)
	inputWaiting = prometheus.NewDesc("brokerd_input_waiting", "Connections and requests that wait for memory.", nil, nil)
	inputEvicted = prometheus.NewDesc("brokerd_input_evicted_total", "Clients that were closed because they had stopped sending while others waited for their memory.", nil, nil)
)

func collectInput(s *Snapshot, to chan<- prometheus.Metric) {
	for use, n := range s.Input.Bytes {
		to <- prometheus.MustNewConstMetric(inputBytes, gauge, float64(n), use)
	}
	to <- prometheus.MustNewConstMetric(inputWaiting, gauge, float64(s.Input.Waiting))
	to <- prometheus.MustNewConstMetric(inputEvicted, prometheus.CounterValue, float64(s.Input.Evicted))
}
