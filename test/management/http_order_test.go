package management

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// names returns the names of a list, or of the items of a page.
func (r *httpRig) names(path string) (list []string) {
	r.t.Helper()
	v := r.get(path)
	if page, ok := v.(map[string]any); ok {
		v = page["items"]
	}
	for _, item := range v.([]any) {
		o := item.(map[string]any)
		list = append(list, fmt.Sprint(o["vhost"], " ", o["name"]))
	}
	return list
}

// TestOrder compares pages with the whole list: they are put in order in different ways, the list
// by what it shows. Fake time keeps the figures from changing between two requests.
func TestOrder(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		r := startHTTP(t)
		r.expect(step{"PUT", "/api/vhosts/w", "", 201, ""}, step{"PUT", "/api/permissions/w/guest", `{"configure": ".*", "write": ".*", "read": ".*"}`, 204, ""},
			step{"PUT", "/api/policies/%2F/few", `{"pattern": "[13]$", "definition": {"max-length": 100}}`, 201, ""},
			step{"PUT", "/api/policies/%2F/all", `{"pattern": ".*5$", "definition": {"max-length": 100}, "priority": 1}`, 201, ""})
		for i := range 12 {
			vhost := []string{"%2F", "w"}[i/8]
			r.expect(step{"PUT", fmt.Sprintf("/api/queues/%s/q%d", vhost, i), fmt.Sprintf(`{"durable": %t, "auto_delete": %t}`, i%3 == 0, i%4 == 1), 201, ""})
			for range i * 5 % 7 {
				body := fmt.Sprintf(`{"properties": {"delivery_mode": %d}, "routing_key": "q%d", "payload": "%s", "payload_encoding": "string"}`, 1+i%2, i, strings.Repeat("x", i))
				r.expect(step{"POST", "/api/exchanges/" + vhost + "/amq.default/publish", body, 200, `{"routed":true}`})
			}
		}
		for i := range 3 {
			settle() // so that the connections differ in age
			c, err := memnet.DialAMQP("amqp://guest:guest@"+r.node.Addrs()[0], amqp.Config{})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			for range 3 - i {
				ch, err := c.Channel()
				if err != nil {
					t.Fatal(err)
				}
				if err := ch.Qos(2*i+1, 0, false); err != nil {
					t.Fatal(err)
				}
				if i == 0 {
					continue
				}
				if _, err := ch.Consume(fmt.Sprintf("q%d", i+2), "", false, false, false, false, nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		settle()
		testwait.Until(t, "all messages are counted", func() bool {
			return strings.Contains(r.ask("", "GET", "/api/overview?columns=queue_totals.messages", "").body, `"messages":36,`) &&
				strings.Contains(r.ask("", "GET", "/api/queues/%2F/q3?columns=messages_unacknowledged", "").body, `:1}`)
		})
		for list, columns := range map[string]string{
			"queues": "name vhost type node state durable auto_delete exclusive policy operator_policy messages messages_ready messages_unacknowledged consumers " +
				"consumer_utilisation memory message_bytes message_bytes_ready message_bytes_unacknowledged message_bytes_persistent message_bytes_ram " +
				"messages_persistent messages_ram message_stats.publish message_stats.deliver nonsense",
			"connections": "name vhost user node state ssl protocol channels channel_max frame_max timeout auth_mechanism peer_host user_provided_name connected_at nonsense",
			"channels":    "name vhost user node state confirm transactional consumer_count prefetch_count global_prefetch_count messages_unacknowledged number message_stats.deliver",
			"exchanges":   "name vhost type durable auto_delete internal policy message_stats.publish_in",
		} {
			for by := range strings.FieldsSeq(columns) {
				for _, reverse := range []string{"false", "true"} {
					sort := "sort=" + by + "&sort_reverse=" + reverse
					want := r.names("/api/" + list + "?" + sort)
					if got := r.names("/api/" + list + "?page=1&page_size=500&" + sort); !slices.Equal(got, want) {
						t.Errorf("%s by %s:\ngot  %q\nwant %q", list, sort, got, want)
					}
					if got := r.names("/api/" + list + "?page=2&page_size=2&" + sort); !slices.Equal(got, want[2:min(4, len(want))]) {
						t.Errorf("%s by %s: the second page has %q, want those after the first two of %q", list, sort, got, want)
					}
				}
			}
		}
	})
}
