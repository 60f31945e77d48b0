package management

import "testing"

func TestDeliveryLimit(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	for name, c := range map[string]struct{ arguments, want string }{
		"default": {`"x-queue-type":"quorum"`, `{"delivery_limit":20}`},
		"none":    {`"x-queue-type":"quorum","x-delivery-limit":-1`, `{"delivery_limit":"unlimited"}`},
		"zero":    {`"x-queue-type":"quorum","x-delivery-limit":0`, `{"delivery_limit":0}`},
		"classic": {``, `{}`},
		"limited": {`"x-delivery-limit":3`, `{"delivery_limit":3}`},
	} {
		r.expect(step{"PUT", "/api/queues/%2F/" + name, `{"durable":true,"arguments":{` + c.arguments + `}}`, 201, ""},
			step{"GET", "/api/queues/%2F/" + name + "?columns=delivery_limit", "", 200, c.want})
	}
	r.publish("amq.default", "none", "1", "x")
	const get = `{"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`
	r.expect(step{"PUT", "/api/policies/%2F/p", `{"pattern":"^default$","definition":{"delivery-limit":500}}`, 201, ""},
		step{"GET", "/api/queues?disable_stats=true&columns=name,delivery_limit", "", 200, `{"name":"default","delivery_limit":500}`},
		step{"POST", "/api/queues/%2F/none/get", get, 200, `"redelivered":false`},
		step{"POST", "/api/queues/%2F/none/get", get, 200, `"x-delivery-count":1`})
}
