//go:build e2e

package differential

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// surfaces are fixed programs that each cover one interface. They run one at a time.
var surfaces = []struct {
	name  string
	write func(*generator)
}{{"metrics", everyMetric}, {"events", everyEvent}, {"links", linkEvents}, {"management", everyRequest10}, {"refusals", refusalsHTTP}, {"fields", everyField},
	{"rows", showRows}, {"conversions", everyConversion}, {"counts", everyCount}}

// everyRequest10 sends each management request of AMQP 1.0 with each kind of login.
func everyRequest10(g *generator) {
	for _, user := range users {
		name := g.newName("m")
		q, x := "/queues/"+name, "/exchanges/"+name
		g.own("queues/~/" + name)
		g.own("exchanges/~/" + name)
		for _, who := range []string{user, "guest"} {
			g.manage(who, "PUT", q, object{"durable": true})
			g.manage(who, "PUT", x, object{"type": "topic"})
		}
		g.manage(user, "GET", q, nil)
		g.manage(user, "PUT", q+"-own", object{"exclusive": true, "auto_delete": true, "durable": false})
		for _, to := range [][2]string{{"destination_queue", "dstq"}, {"destination_exchange", "dste"}} {
			g.manage(user, "POST", "/bindings", object{"source": name, to[0]: name, "binding_key": "a b", "arguments": object{}})
			g.manage(user, "GET", fmt.Sprintf("/bindings?src=%s&%s=%[1]s&key=a+b", name, to[1]), nil)
			g.manage(user, "DELETE", fmt.Sprintf("/bindings/src=%s;%s=%[1]s;key=a%%20b;args=", name, to[1]), nil)
		}
		g.manage(user, "PUT", q, object{"durable": true, "auto_delete": true})
		g.manage(user, "PUT", x, object{"type": "direct"})
		g.manage(user, "PUT", x+"-odd", object{"type": "odd"})
		for range 2 {
			for _, path := range []string{q + "/messages", q, x} {
				g.manage(user, "DELETE", path, nil)
			}
		}
		g.manage(user, "GET", q, nil)
		g.add("renew the secret of "+user, func(s *side) { s.manage10(user, "PUT", "/auth/tokens", []byte(s.logins.secret(user))) })
		g.add("send a wrong secret of "+user, func(s *side) { s.manage10(user, "PUT", "/auth/tokens", []byte("wrong")) })
	}
}

func refusalsHTTP(g *generator) {
	q, x := g.newQueue("classic", object{}), g.newName("internal")
	g.request("guest", "PUT", "exchanges/~/"+x, object{"type": "direct", "internal": true})
	for _, user := range []string{"guest", "reader"} {
		for _, exchange := range []string{"amq.direct", x, "absent"} {
			g.request(user, "POST", "exchanges/~/"+exchange+"/publish", object{"routing_key": "k", "properties": object{}, "payload": "", "payload_encoding": "string"})
		}
	}
	g.request("reader", "PUT", "queues/~/"+q.name+"-new", object{"durable": true})
	g.request("reader", "DELETE", "queues/~/"+q.name, nil)
	g.request("reader", "POST", "bindings/~/e/amq.direct/q/"+q.name, object{})
	for _, path := range []string{"users", "nodes", "queues/up", "whoami"} {
		g.request("reader", "GET", path, nil)
	}
	g.request("nobody", "GET", "whoami", nil)
	g.request("reader", "GET", "aliveness-test/~", nil)
	g.request("guest", "PUT", "users/"+g.newName("unfit"), object{"password_hash": "AAAA", "tags": ""})
	vhost := "vhosts/" + g.newName("typed")
	g.request("guest", "PUT", vhost, object{"defaultqueuetype": "quorum"})
	g.request("guest", "GET", vhost+"?columns=default_queue_type", nil)
	g.request("guest", "GET", "vhosts/~?columns=default_queue_type", nil)
}

// shape replaces the values in JSON by their types, and a list by its first item.
func shape(v any) any {
	switch v := v.(type) {
	case object:
		delete(v, "idle_since")                    // comes and goes
		if list, ok := v["contexts"].([]any); ok { // RabbitMQ's own port for metrics may come first
			v["contexts"] = slices.DeleteFunc(list, func(c any) bool { return c.(object)["description"] != "RabbitMQ Management" })
		}
		for name, inner := range v {
			v[name] = shape(inner)
		}
		return v
	case []any:
		if len(v) == 0 {
			return v
		}
		return []any{shape(v[0])}
	}
	return verbatim(fmt.Sprintf("%T", v))
}

// everyField compares the names and types of the fields with statistics, which RabbitMQ adds late.
func everyField(g *generator) {
	paths := []string{"overview", "nodes", "vhosts/~", "consumers/~", "connections/@", "channels/@%20(1)", "exchanges/~/amq.default", "federation-links"}
	for _, kind := range []string{"classic", "quorum", "stream"} {
		q := g.newQueue(kind, object{})
		paths = append(paths, "queues/~/"+q.name)
		g.mark(target{key: q.name})
		g.add("keep consuming "+q.name, func(s *side) {
			check(s.ch.Qos(5, 0, false))
			deliveries := must(s.ch.Consume(q.name, kind, false, false, false, false, nil))
			s.routed(target{key: q.name}, amqp.Publishing{})
			check(next(deliveries).Ack(false))
		})
	}
	awaited := map[string][]string{"queues": {"message_stats.ack=", "messages_ready=", "channel_details.name="}, "consumers": {"channel_details.name="},
		"channels": {"message_stats.ack=", "prefetch_count=", "connection_details.name="}, "connections": {"recv_cnt="}, "nodes": {"mem_used="}}
	for _, path := range slices.Backward(paths) {
		g.add("http GET "+path, func(s *side) {
			var answer any
			until("statistics", func() bool {
				_, answer = s.call("guest", "GET", strings.Replace(path, "@", url.PathEscape(s.conn.LocalAddr().String()+" -> "+s.amqp), 1), nil)
				return !slices.ContainsFunc(awaited[strings.Split(path, "/")[0]], func(field string) bool { return !strings.Contains(show(answer), field) })
			})
			s.facts.note("http GET "+path+" fields", shape(answer))
		})
	}
}

var (
	sample    = regexp.MustCompile(`(?m)^(rabbitmq_\w+)(\{.*\})? (\S+)$`)
	labelPair = regexp.MustCompile(`(\w+)="([^"]*)"`)
)

// scrape notes the names of all metrics and of their labels, and returns the global counters.
func (s *side) scrape() map[string]float64 {
	_, text := fetch("GET", "http://"+s.metrics+"/metrics", nil)
	counters := map[string]float64{}
	for _, m := range sample.FindAllStringSubmatch(string(text), -1) {
		s.facts["metric "+m[1]+" status"] = "present"
		for _, pair := range labelPair.FindAllStringSubmatch(m[2], -1) {
			s.facts["metric "+m[1]+" label "+pair[1]] = "present"
		}
		if strings.HasPrefix(m[1], "rabbitmq_global_") && strings.HasSuffix(m[1], "_total") || strings.HasPrefix(m[1], "rabbitmq_message_size_bytes_count") {
			counters[m[1]+fmt.Sprint(slices.Sorted(slices.Values(labelPair.FindAllString(m[2], -1))))] = must(strconv.ParseFloat(m[3], 64))
		}
	}
	return counters
}

// everyMetric compares the names of all metrics, and what the global counters make of traffic in
// each protocol.
func everyMetric(g *generator) {
	g.quorum = true
	classic, _ := g.withDeadLetters("classic", object{})
	quorum, _ := g.withDeadLetters("quorum", object{})
	stream := g.newQueue("stream", object{})
	g.add("scrape", func(s *side) { s.counters = s.scrape() })
	for _, q := range []queue{classic, quorum} {
		targets := []target{{key: q.name}, {key: q.name}, {"amq.direct", "nowhere"}}
		g.publish091(targets)
		g.publish10(targets)
		g.bindQueue(q.name, "amq.topic", q.name)
		g.publishMQTT(q.name, 3)
		for _, r := range []reader{readers[0], consumers[0], consumers[1]} {
			g.take(q, r, 3, "accept", "reject", "release")
			g.settle()
		}
	}
	g.publishStream(stream.name)
	g.askStream(stream.name)
	g.await("scrape again", func(s *side) {
		counters := s.scrape()
		clear(s.facts)
		for name, n := range counters {
			if n > s.counters[name] {
				s.facts.note("counter "+name, int(n-s.counters[name]))
			}
		}
	})
}
