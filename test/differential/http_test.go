//go:build e2e

package differential

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

func fetch(method, address string, body []byte) (*http.Response, []byte) {
	request := must(http.NewRequest(method, address, bytes.NewReader(body)))
	request.Header.Set("Content-Type", "application/json")
	request.Close = true // RabbitMQ closes idle connections, which would race with a request
	response := must((&http.Client{Timeout: patience}).Do(request))
	defer response.Body.Close()
	return response, must(io.ReadAll(response.Body))
}

// call sends a request to the management API. A "~" in the path stands for the program's vhost.
func (s *side) call(user, method, path string, body object) (status int, answer any) {
	var content []byte
	if body != nil {
		content = must(json.Marshal(body))
	}
	response, content := fetch(method, fmt.Sprintf("http://%s:%[1]s@%s/api/%s", user, s.http, strings.Replace(path, "~", url.PathEscape(s.vhost), 1)), content)
	if d := json.NewDecoder(bytes.NewReader(content)); len(content) > 0 {
		d.UseNumber()
		check(d.Decode(&answer))
	}
	return response.StatusCode, answer
}

func (s *side) put(path string, body object) {
	if status, answer := s.call("guest", "PUT", path, body); status >= http.StatusMultipleChoices {
		check(fmt.Errorf("PUT %s: %d %v", path, status, answer))
	}
}

func (s *side) deleteLater(path string) {
	s.later(func(s *side) { s.call("guest", "DELETE", path, nil) })
}

// request adds a call whose whole answer is compared. The order of a list is not.
func (p *program) request(user, method, path string, body object) {
	name := fmt.Sprintf("http %s %s as %s ", method, path, user)
	p.add(name+show(body), func(s *side) {
		status, answer := s.call(user, method, path, body)
		if method == "PUT" && status == http.StatusCreated {
			s.deleteLater(path)
		}
		if list, ok := answer.([]any); ok {
			slices.SortFunc(list, func(a, b any) int { return strings.Compare(show(a), show(b)) })
		}
		s.facts.note(name+"status", status)
		s.facts.note(name+"response", answer)
	})
}

func (g *generator) publishHTTP(targets []target) {
	for _, to := range targets {
		properties := g.some(object{"delivery_mode": 2, "content_type": "text/plain", "message_id": "id1", "timestamp": 1000000000,
			"headers": g.headers(object{"int": 7, "double": 2.25, "flag": true, "table": object{"k": "v"}, "array": []any{"a", 1}})}, 2)
		g.request("guest", "POST", "exchanges/~/"+cmp.Or(to.exchange, "amq.default")+"/publish",
			object{"routing_key": to.key, "properties": properties, "payload": string(g.body("http")), "payload_encoding": "string"})
	}
}

func readHTTP(s *side, r reading) (list []received) {
	mode := map[string]string{"accept": "ack_requeue_false", "reject": "reject_requeue_false", "release": "ack_requeue_true", "fail": "reject_requeue_true"}
	status, answer := s.call("guest", "POST", "queues/~/"+r.queue+"/get", object{"count": r.count, "ackmode": mode[r.outcome(0)], "encoding": "base64"})
	s.facts.note("http get status", status)
	messages, _ := answer.([]any)
	for _, m := range messages {
		o := m.(object)
		body := string(must(base64.StdEncoding.DecodeString(o["payload"].(string))))
		if properties, ok := o["properties"].(object); ok { // the field is a fact of its own, beside its content
			for name, v := range properties {
				o["properties."+name] = v
			}
			o["properties"] = object{}
		}
		o["payload"], list = body, append(list, received{body, o})
	}
	return list
}
