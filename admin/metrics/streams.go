package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/brokerd/brokerd/amqp/stream"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	"github.com/brokerd/brokerd/frontend"
)

// streamFamily is the family of /metrics/detailed that holds all series of streams.
const streamFamily = "stream_consumer_metrics"

const readerLagHelp = "Messages not yet delivered to the connected consumer that is furthest behind."

var perStream = []series[stream.Response]{
	{streamFamily, "stream_consumer_max_offset_lag", readerLagHelp,
		func(s *stream.Response) float64 { return float64(s.ReaderLag()) }},
	{streamFamily, "brokerd_stream_first_offset", "Offset of the oldest message.",
		func(s *stream.Response) float64 { return float64(s.Stats.First) }},
	{streamFamily, "brokerd_stream_next_offset", "Offset that the next message will get.",
		func(s *stream.Response) float64 { return float64(s.Stats.Next) }},
	{streamFamily, "brokerd_stream_bytes", "Size of the stored messages on each member.",
		func(s *stream.Response) float64 { return float64(s.Stats.Bytes) }},
}

type storedOffset struct{ lag, missed uint64 }

var perStoredOffset = []series[storedOffset]{
	{streamFamily, "brokerd_stream_offset_lag", "Messages after a stored offset, whether or not its consumer is connected.",
		func(o *storedOffset) float64 { return float64(o.lag) }},
	{streamFamily, "brokerd_stream_offset_missed", "Messages after a stored offset that have been deleted.",
		func(o *storedOffset) float64 { return float64(o.missed) }},
}

// writeStreams writes the series of led streams and their stored offsets, and returns how many
// offsets it left out.
func (v *view) writeStreams() (leftOut int) {
	writeTable(v, perStream, func(add func(stream.Response, ...string)) {
		for q, s := range v.node.Objects.LedStreams {
			if v.wantsQueue(q.VHost, q.Name) {
				add(s, "queue", q.Name, "vhost", q.VHost)
			}
		}
	})
	return writeTable(v, perStoredOffset, func(add func(storedOffset, ...string)) {
		for q, s := range v.node.Objects.LedStreams {
			if !v.wantsQueue(q.VHost, q.Name) {
				continue
			}
			for _, o := range s.Offsets {
				add(storedOffset{o.Lag, s.Stats.Missed(o.Value)}, "consumer", o.Name, "queue", q.Name, "vhost", q.VHost)
			}
		}
	})
}

// streamFamilies summarize the streams that the node leads.
func streamFamilies(s *Snapshot) []family {
	var led, bytes, stored, connected uint64
	for _, d := range s.Objects.LedStreams {
		led, bytes = led+1, bytes+uint64(d.Stats.Bytes)
		stored, connected = max(stored, d.StoredLag()), max(connected, d.ReaderLag())
	}
	list := []family{
		{"brokerd_streams", "", nil, gauge, "Streams that this node leads.", float64(led)},
		{"brokerd_streams_bytes", "", nil, gauge, "Size of the streams that this node leads.", float64(bytes)},
		{"brokerd_streams_max_offset_lag", "", nil, gauge, "Messages after the stored offset that is furthest behind.", float64(stored)},
		{"", "rabbitmq_stream_consumer_max_offset_lag", nil, gauge, readerLagHelp, float64(connected)},
	}
	codes, labels := s.Protocols[frontend.StreamLabel].Codes, prometheus.Labels{"protocol": frontend.StreamLabel}
	for code, name := range streamErrors {
		list = append(list, family{"", "rabbitmq_global_stream_error_" + name + "_total", labels, counter,
			"Responses of the stream protocol with this error.", float64(codes[code])})
	}
	return list
}

// streamErrors has RabbitMQ's names for the counters of response codes.
var streamErrors = map[ws.Code]string{
	ws.NoStream:              "stream_does_not_exist",
	ws.SubscriptionExists:    "subscription_id_already_exists",
	ws.NoSubscription:        "subscription_id_does_not_exist",
	ws.StreamExists:          "stream_already_exists",
	ws.StreamUnavailable:     "stream_not_available",
	ws.MechanismUnsupported:  "sasl_mechanism_not_supported",
	ws.AuthenticationFailure: "authentication_failure",
	ws.SASLError:             "sasl_error",
	ws.SASLChallenge:         "sasl_challenge",
	ws.LoopbackOnly:          "sasl_authentication_failure_loopback",
	ws.VHostRefused:          "vhost_access_failure",
	ws.UnknownFrame:          "unknown_frame",
	ws.FrameTooLarge:         "frame_too_large",
	ws.InternalError:         "internal_error",
	ws.AccessRefused:         "access_refused",
	ws.PreconditionFailed:    "precondition_failed",
	ws.NoPublisher:           "publisher_does_not_exist",
}
