package migrate

import (
	"maps"
	"slices"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
)

func TestViewFitsOnlyItsOwnMessage(t *testing.T) {
	t.Parallel()
	job := func(edit func(*wire.Properties)) *link.Message {
		p := wire.Properties{Headers: wire.Table{}.Set("x-tenant", wire.String("a")).Set("x-to", wire.ArrayValue(wire.String("b")))}
		edit(&p)
		return &link.Message{Body: []byte("same"), Properties: p.Append(nil), Redelivered: true}
	}
	header := func(name string, v wire.Value) func(*wire.Properties) {
		return func(p *wire.Properties) { p.Headers = p.Headers.Set(name, v) }
	}
	views := []view{viewOf(job(func(*wire.Properties) {}), false)}
	for name, c := range map[string]struct {
		edit func(*wire.Properties)
		fits bool
	}{
		"a count of returns":  {header(headerFailures, wire.Int64(1)), true},
		"a string as binary":  {header("x-tenant", wire.Binary([]byte("a"))), true},
		"an explicit mode":    {func(p *wire.Properties) { p.DeliveryMode = 1 }, true},
		"another order":       {func(p *wire.Properties) { slices.Reverse(p.Headers) }, true},
		"another x- header":   {header("x-tenant", wire.String("c")), false},
		"another array":       {header("x-to", wire.ArrayValue(wire.String("c"))), false},
		"a further header":    {header("n", wire.Int32(0)), false},
		"a header less":       {func(p *wire.Properties) { p.Headers = p.Headers[:1] }, false},
		"an id in only one":   {func(p *wire.Properties) { p.MessageID = "1" }, false},
		"another reply queue": {func(p *wire.Properties) { p.ReplyTo = "r" }, false},
		"another priority":    {func(p *wire.Properties) { p.Priority = 1 }, false},
	} {
		if fits := findView(views, job(c.edit), false) == 0; fits != c.fits {
			t.Errorf("with %s, the view fits: %t", name, fits)
		}
	}
}

func TestBothReadingsOfAnMQTTRequestAreAlike(t *testing.T) {
	t.Parallel()
	over091 := wire.Properties{CorrelationID: "c", Headers: wire.Table{}.Set("x-reply-to-topic", wire.String("a.b c"))}
	over10 := wire.Properties{ReplyTo: "/exchanges/amq.topic/a.b%20c", Headers: wire.Table{}.Set("x-correlation-id", wire.Binary([]byte("c")))}
	if !alike(over091.Append(nil), over10.Append(nil)) {
		t.Error("they differ")
	}
}

func TestLinksReachOnlyTheirQueues(t *testing.T) {
	t.Parallel()
	v := &survey{
		exchanges: map[name]*wire.ExchangeDeclare{{"/", "events"}: {Type: "topic"}, {"/", "inner"}: {Type: "headers"}},
		bindings: []binding{{vhost: "/", source: "events", destination: "orders", key: "order.*"},
			{vhost: "/", source: "events", destination: "refunds", key: "refund.*"},
			{vhost: "/", source: "events", destination: "inner", key: "#", toExchange: true},
			{vhost: "/", source: "inner", destination: "events", toExchange: true},
			{vhost: "/", source: "inner", destination: "audit"}},
	}
	queues, anywhere := v.reachedBy(map[string]*sender{
		"a": {vhost: "/", targets: []string{"/queues/my%2Fq", "/exchanges/events/order.new", "/exchanges/unbound", "/management"}},
		"b": {vhost: "other", targets: []string{""}},
	})
	if want := (map[name]bool{{"/", "my/q"}: true, {"/", "orders"}: true, {"/", "audit"}: true}); !maps.Equal(queues, want) {
		t.Errorf("the links reach %v, want %v", queues, want)
	}
	if !maps.Equal(anywhere, map[string]bool{"other": true}) {
		t.Errorf("links lead anywhere in %v", anywhere)
	}
}

func TestWindowFollowsTheSizes(t *testing.T) {
	t.Parallel()
	const prefetch, large = 256, 3 << 20
	batch := func(n, size int) []link.Message { return slices.Repeat([]link.Message{{Body: make([]byte, size)}}, n) }
	var s sizeEstimate
	expect := func(when string, q *queueInfo, want int64) {
		t.Helper()
		if got := s.safeWidth(q, prefetch); got != want {
			t.Errorf("%s, the window is %d, want %d", when, got, want)
		}
	}
	expect("before the first message", &queueInfo{}, 1)
	s.weigh(batch(1, 100))
	expect("in a long backlog", &queueInfo{weighed: 1e7, bytes: 2e9}, prefetch)
	expect("with large messages further back", &queueInfo{weighed: 1e5, bytes: 1e7 + 200*large}, cautiousWindow)
	s.weigh(batch(1, large))
	expect("after a large message", &queueInfo{}, 2)
	s.weigh(batch(1000, 100))
	expect("long after it", &queueInfo{}, prefetch)
}

func TestRestoreShowsPropertiesAsRabbitMQDoes(t *testing.T) {
	t.Parallel()
	death := wire.Table{}.Set("ttl", wire.Int64(50)).Set("count", wire.Int64(2)).Set("first-time", wire.Timestamp(7)).Set("last-time", wire.Timestamp(9))
	m := link.Message{Properties: (&wire.Properties{Headers: wire.Table{}.Set("x-basic-delivery-mode", wire.Int32(2)).
		Set("x-basic-app-id", wire.String("app")).Set(annotationDeaths, wire.ArrayValue(wire.TableValue(death)))}).Append(nil)}
	restore(&m)
	death = wire.Table{}.Set("count", wire.Int64(2)).Set("time", wire.Timestamp(7)).Set("original-expiration", wire.String("50"))
	want := wire.Properties{DeliveryMode: 2, AppID: "app", Headers: wire.Table{}.Set("x-death", wire.ArrayValue(wire.TableValue(death)))}
	if !alike(m.Properties, want.Append(nil)) {
		t.Errorf("got %+v, want %+v", propertiesOf(m.Properties), want)
	}
}
