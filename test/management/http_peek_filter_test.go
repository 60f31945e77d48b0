package management

import "testing"

func TestPeekByHeader(t *testing.T) {
	t.Parallel()
	publish := func(payload, properties string) step {
		return step{"POST", "/api/exchanges/%2F/amq.default/publish",
			`{"routing_key": "q", "payload": "` + payload + `", "payload_encoding": "string", "properties": ` + properties + `}`, 200, "true"}
	}
	const first = "/api/brokerd/queues/%2F/q/messages?count=1&"
	startHTTP(t).expect(
		step{"PUT", "/api/queues/%2F/q", `{"durable": true}`, 201, ""},
		publish("plain", `{}`),
		publish("code", `{"headers": {"n": "07"}}`),
		publish("number", `{"headers": {"n": 7}, "correlation_id": "c"}`),
		publish("digits", `{"headers": {"n": "7", "paid": true}}`),
		step{"GET", first + "header=n", "", 200, `"code"`},
		step{"GET", first + "header=n=07", "", 200, `"code"`},
		step{"GET", first + "header=n=7", "", 200, `"number"`},
		step{"GET", first + "correlation_id=c", "", 200, `"number"`},
		step{"GET", first + "header=n=7&header=paid=true", "", 200, `"digits"`},
		step{"GET", first + "header=n=7&header=n=8", "", 400, "each name once"},
		step{"GET", first + "header=", "", 400, "want NAME"},
	)
}
