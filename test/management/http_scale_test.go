package management

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// Sizes of the benchmark. Both ends of a connection are in this process.
const (
	manyQueues      = 100_000
	manyConnections = 9_000
)

// fill declares queues with one binding each.
func (r *httpRig) fill(queues int) {
	r.t.Helper()
	const part = 10_000
	for from := 0; from < queues; from += part {
		var list, bound []string
		for i := from; i < min(from+part, queues); i++ {
			list = append(list, fmt.Sprintf(`{"vhost":"/","name":"orders.%06d","durable":true,"auto_delete":false,"arguments":{}}`, i))
			bound = append(bound, fmt.Sprintf(`{"vhost":"/","source":"amq.direct","destination":"orders.%06d","destination_type":"queue",`+
				`"routing_key":"%d","arguments":{}}`, i, i))
		}
		body := `{"queues":[` + strings.Join(list, ",") + `],"bindings":[` + strings.Join(bound, ",") + `]}`
		r.expect(step{"POST", "/api/definitions", body, 204, ""})
	}
}

// connect opens connections with one channel each.
func (r *httpRig) connect(n int) {
	r.t.Helper()
	var all sync.WaitGroup
	const workers = 50
	for w := range workers {
		all.Go(func() {
			for i := w; i < n; i += workers {
				c, err := amqp.Dial("amqp://guest:guest@" + r.node.Addrs()[0])
				if err != nil {
					r.t.Error(err)
					return
				}
				r.t.Cleanup(func() { _ = c.Close() })
				if _, err := c.Channel(); err != nil {
					r.t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// BenchmarkScale asks a node with many queues and connections for what a page shows.
func BenchmarkScale(b *testing.B) {
	r := startHTTP(b, func(c *config.Config) { c.HTTP.MaxBody = 64 << 20 })
	r.fill(manyQueues)
	r.connect(manyConnections)
	for _, path := range []string{
		"overview", "queues?page=1", "queues?page=500", "queues?page=1&sort=messages&sort_reverse=true", "queues?page=1&sort=message_stats.publish_details.rate",
		"queues?page=1&name=9999", "connections?page=1", "connections?page=1&sort=recv_oct_details.rate", "channels?page=1", "exchanges?page=1",
		"bindings?page=1", "consumers?page=1", "vhosts?page=1", "nodes",
	} {
		b.Run(strings.ReplaceAll(path, "/", "_"), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if a := r.ask("", "GET", "/api/"+path, ""); a.status != 200 {
					b.Fatalf("%d %s", a.status, a.body)
				}
			}
		})
	}
}

// TestPagesCostLittle asks for first pages before and after there are many more queues and
// connections: the work must not grow with their number. Allocations stand for it, as time tells
// little on a busy machine.
func TestPagesCostLittle(t *testing.T) {
	testwait.Lengthy(t)
	const few, more = 200, 6000
	r := startHTTP(t)
	r.fill(few)
	r.connect(few / 10)
	paths := []string{"overview", "queues?page=1&page_size=5", "queues?page=2&page_size=5&sort=messages&sort_reverse=true",
		"queues?page=1&page_size=5&name=er", "connections?page=1&page_size=5", "channels?page=1&page_size=5", "vhosts", "nodes", "exchanges?page=1&page_size=5"}
	cost := func(path string) float64 {
		return testing.AllocsPerRun(20, func() {
			if a := r.ask("", "GET", "/api/"+path, ""); a.status != 200 {
				t.Errorf("%s: %d %s", path, a.status, a.body)
			}
		})
	}
	before := make(map[string]float64)
	for _, path := range paths {
		before[path] = cost(path)
	}
	r.fill(more)
	for _, path := range paths {
		if now := cost(path); now > before[path]+(more-few)/5 {
			t.Errorf("%s: %v allocations with %d queues, %v with %d", path, before[path], few, now, more)
		}
	}
}
