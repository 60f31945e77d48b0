package management

import "testing"

func TestPoliciesAreStoredInRabbitMQsUnits(t *testing.T) {
	t.Parallel()
	const typed = `"pattern": "^q", "definition": {"max-age": "7d", "message-ttl": "1m"}`
	const stored = `{"max-age":"7D","message-ttl":60000}`
	startHTTP(t).expect(
		step{"PUT", "/api/policies/%2F/put", "{" + typed + "}", 201, ""},
		step{"GET", "/api/policies/%2F/put", "", 200, stored},
		step{"POST", "/api/definitions", `{"policies": [{"vhost": "/", "name": "imported", ` + typed + `}]}`, 204, ""},
		step{"GET", "/api/policies/%2F/imported", "", 200, stored},
	)
}
