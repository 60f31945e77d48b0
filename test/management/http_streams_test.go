package management

import "testing"

// streamDefinitions has a stream and a super stream in the form of RabbitMQ's export.
const streamDefinitions = `{
"queues": [
	{"name": "log", "vhost": "/", "type": "stream", "durable": true, "arguments": {"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 1000000}},
	{"name": "sales-eu", "vhost": "/", "durable": true, "arguments": {"x-queue-type": "stream"}},
	{"name": "sales-us", "vhost": "/", "type": "stream", "durable": true, "arguments": {}},
	{"name": "plain", "vhost": "/", "durable": true}],
"exchanges": [{"name": "sales", "vhost": "/", "type": "direct", "durable": true, "arguments": {"x-super-stream": true}}],
"policies": [{"name": "week", "vhost": "/", "pattern": "^log$", "apply-to": "streams", "definition": {"max-age": "7D"}}],
"bindings": [
	{"source": "sales", "vhost": "/", "destination": "sales-eu", "destination_type": "queue", "routing_key": "eu", "arguments": {"x-stream-partition-order": 1}},
	{"source": "sales", "vhost": "/", "destination": "sales-us", "destination_type": "queue", "routing_key": "us", "arguments": {"x-stream-partition-order": 0}}]}`

func TestStreams(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := startHTTP(t)
		const log = "/api/brokerd/streams/%2F/log"
		publish := step{"POST", "/api/exchanges/%2F/amq.default/publish",
			`{"routing_key": "log", "payload": "m", "payload_encoding": "string", "properties": {}}`, 200, "true"}
		r.expect(
			step{"POST", "/api/definitions", streamDefinitions, 204, ""},
			step{"POST", "/api/definitions", streamDefinitions, 204, ""},
			step{"GET", "/api/definitions", "", 200, `"name":"sales-us","vhost":"/","type":"stream"`},
			step{"GET", "/api/brokerd/super-streams", "", 200, `[{"stream":"sales-us","binding_key":"us"},{"stream":"sales-eu","binding_key":"eu"}]`},
			publish, publish, publish, publish,
			step{"PUT", log + "/offsets/a%2Fb", `{"to": 1}`, 200, `{"next_offset":1}`},
			step{"PUT", log + "/offsets/a%2Fb", `{"to": null}`, 400, "want first, last"},
			step{"POST", log + "/trim", `{"before": "-2"}`, 200, `{"messages":2,"first_offset":2}`},
			step{"GET", "/api/queues/%2F/log?columns=type,leader,members,online", "", 200, `{"type":"stream","leader":"one","members":["one"],"online":["one"]}`},
			step{"GET", "/api/queues?columns=messages,committed_offset,readers", "", 200, `{"messages":2,"committed_offset":3,"readers":{"one":0}}`},
			step{"GET", "/api/brokerd/streams?columns=name,max_age,lag", "", 200, `[{"name":"log","max_age":"7D","lag":2},{"name":"sales-eu"`},
			step{"GET", "/api/brokerd/queues/%2F/log", "", 200, `"offsets":[{"name":"a/b","offset":0,"lag":2,"missed":1,`},
			step{"GET", "/api/brokerd/queues/%2F/log/messages", "", 200, `{"messages":[{"offset":"2"`},
			step{"GET", "/api/brokerd/attention", "", 200, `"total_count":0`},
			step{"DELETE", "/api/queues/%2F/log/contents", "", 400, "not supported"},
			step{"POST", "/api/queues/%2F/log/get", `{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}`, 400, "not supported"},
			step{"GET", "/metrics", "", 200, "\nbrokerd_streams_max_offset_lag 2\n"},
			step{"GET", "/metrics/per-object", "", 200, `brokerd_stream_offset_missed{consumer="a/b",queue="log",vhost="/"} 1`},
			step{"GET", "/metrics/per-object", "", 200, `queue="log",queue_type="rabbit_stream_queue"`},
			step{"GET", "/metrics/detailed?family=stream_consumer_metrics", "", 200, `brokerd_stream_offset_lag{consumer="a/b",queue="log",vhost="/"} 2`},
		)

		r.user("outsider", "management", "")
		for _, path := range []string{"/api/brokerd/streams", "/api/brokerd/super-streams"} {
			if a := r.ask("outsider", "GET", path, ""); a.body != "[]" {
				t.Errorf("a user of no vhost sees %s", a.body)
			}
		}
		r.user("reader", "management", "")
		r.expect(step{"PUT", "/api/permissions/%2F/reader", `{"configure": "", "write": ".*", "read": "^log$"}`, 201, ""})
		for _, s := range []step{
			{"POST", log + "/trim", `{"before": "next"}`, 401, ""},
			{"PUT", "/api/brokerd/streams/%2F/sales-eu/offsets/c", `{"to": "next"}`, 401, ""},
			{"DELETE", log + "/offsets/a%2Fb", "", 204, ""},
			{"DELETE", log + "/offsets/a%2Fb", "", 404, ""},
		} {
			if a := r.ask("reader", s.method, s.path, s.body); a.status != s.status {
				t.Errorf("%s %s as a reader: %d %s, want %d", s.method, s.path, a.status, a.body, s.status)
			}
		}
	})
}
