package management

import (
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
)

func TestBoundsOfBodies(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	wide := `{"a": [` + strings.Repeat("1,", wire.MaxRequestValues) + `1]}`
	long := `{"a": "` + strings.Repeat("x", wire.MaxTableLen) + `"}`
	file := `{"queues": [{"vhost": "/", "name": "q", "durable": true, "arguments": ` + wide + `}]}`
	for _, s := range []step{
		{"PUT", "/api/queues/%2F/q", `{"arguments": ` + wide + `}`, 400, "at most 131072 values"},
		{"PUT", "/api/exchanges/%2F/x", `{"type": "direct", "arguments": ` + long + `}`, 400, "at most 1048576"},
		{"PUT", "/api/policies/%2F/p", `{"pattern": "", "definition": ` + long + `}`, 400, "at most 1048576"},
		{"PUT", "/api/policies/%2F/p", `{"pattern": "` + strings.Repeat("a", 65537) + `", "definition": {"max-length": 1}}`, 400, "at most 65536"},
		{"PUT", "/api/global-parameters/p", `{"value": ` + long + `}`, 400, "at most 1048576"},
		{"PUT", "/api/vhosts/v", `{"tags": "` + strings.Repeat("t,", 2000) + `"}`, 400, "too many"},
		{"POST", "/api/definitions", file, 400, "at most 131072 values"},
		{"POST", "/api/definitions/%2F", file, 400, "at most 131072 values"},
		{"GET", "/api/queues/%2F/q", "", 404, ""},
	} {
		if a := r.ask("", s.method, s.path, s.body); a.status != s.status || !strings.Contains(a.body, s.want) {
			t.Errorf("%s %s: %d %.200s, want %d %s", s.method, s.path, a.status, a.body, s.status, s.want)
		}
	}
}
