// Package spans shows the broker in OpenTelemetry traces.
//
// Each delivery of a message with a sampled traceparent header gives two children of that parent:
// its wait in the queue, and its time with the consumer. The consumer's node makes both. Messages are
// not changed. The OTEL_* variables configure the export.
//
// A [Tracer] is safe for concurrent use. It never waits for the collector, and drops the spans that
// do not fit its buffers.
package spans

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/clock"
)

const (
	// maxOpen bounds the spans of unsettled deliveries.
	maxOpen = 10_000
	// maxState is the longest tracestate that is passed on, as W3C Trace Context recommends.
	maxState = 512
	// closeTime is how long a stopping node waits for the collector.
	closeTime = time.Second
)

// Tracer implements frontend.Spans.
type Tracer struct {
	provider *sdk.TracerProvider // nil if the variables are wrong
	tracer   trace.Tracer
	counter  counter
	batcher  batcher

	mu     sync.Mutex
	open   map[delivery]trace.Span
	opened atomic.Int64 // len(open), which spares most settlements the lock
}

type delivery struct {
	frontend.Holder
	offset uint64
}

// New returns nil unless the environment names an OTLP endpoint. Wrong variables do not keep a node
// from starting, since they may be meant for other programs: Stats reports them.
func New(ctx context.Context, node, release string, log *slog.Logger) *Tracer {
	exporter, err := newExporter(ctx)
	t := &Tracer{counter: counter{SpanExporter: exporter, log: log}, open: map[delivery]trace.Span{}}
	if err != nil {
		log.Warn("no spans are sent", "error", err)
		t.counter.failure.Store(&err)
		return t
	}
	if exporter == nil {
		return nil
	}
	self, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(text("service.name", "brokerd"),
		text("service.instance.id", node), text("service.version", release)), resource.WithFromEnv())
	if err != nil {
		log.Warn("part of OTEL_RESOURCE_ATTRIBUTES has no effect", "error", err)
	}
	t.batcher = newBatcher(&t.counter)
	t.provider = sdk.NewTracerProvider(sdk.WithResource(self), sdk.WithSpanProcessor(t.batcher))
	t.tracer = t.provider.Tracer("brokerd")
	return t
}

// Close sends the spans that wait, if the collector is quick. t may be nil.
func (t *Tracer) Close(ctx context.Context) {
	if t != nil && t.provider != nil {
		ctx, cancel := context.WithTimeout(ctx, closeTime)
		defer cancel()
		_ = t.provider.Shutdown(ctx) // counter has logged a failure
		_ = t.counter.Shutdown(ctx)  // aborts an export that hangs
	}
}

// Stats implements frontend.Spans.
func (t *Tracer) Stats() records.Stats {
	s := records.Stats{Enabled: true, Written: t.counter.written.Load(), Dropped: t.counter.dropped.Load()}
	if err := t.counter.failure.Load(); err != nil {
		s.Err = *err
	}
	return s
}

// Delivered implements frontend.Spans.
func (t *Tracer) Delivered(to frontend.Holder, vhost, queueName string, noAck bool, p queue.Piece) {
	if t.provider == nil {
		return
	}
	for offset, m := range p.All {
		var v wire.PropertyView
		parent := sampledParent(&m, &v)
		if parent == nil {
			continue
		}
		if t.batcher.full() {
			t.counter.dropped.Add(2)
			continue
		}
		shared := trace.WithAttributes(append(attributesOf(&m, &v), text("messaging.destination.name", queueName),
			text("brokerd.vhost", vhost), attribute.Bool("brokerd.redelivered", p.Redelivered))...)
		start := func(operation string, at time.Time) trace.Span {
			_, span := t.tracer.Start(parent, valid(operation+" "+queueName), shared, trace.WithTimestamp(at),
				trace.WithAttributes(text("messaging.operation.name", operation)))
			return span
		}
		now, waited := time.Now(), time.Duration(max(clock.Now()-m.Arrived, 0))*time.Millisecond
		start("wait", now.Add(-waited)).End(trace.WithTimestamp(now))
		span := start("deliver", now)
		span.SetAttributes(text("messaging.client.id", to.Connection), text("messaging.destination.subscription.name", to.Consumer))
		if noAck {
			end(span, queue.Ack, "")
		} else if span.IsRecording() {
			t.hold(delivery{to, offset}, span)
		}
	}
}

// sampledParent returns the context in m's headers and fills v, or returns nil without allocating.
func sampledParent(m *block.Record, v *wire.PropertyView) context.Context {
	if !bytes.Contains(m.Properties, []byte("traceparent")) || wire.ScanProperties(m.Properties, v) != nil {
		return nil
	}
	var parent, state []byte
	for rest := v.Headers; len(rest) > 0; {
		name, value, next := wire.CutField(rest)
		if rest = next; string(name) == "traceparent" {
			parent = value.Data
		} else if string(name) == "tracestate" && len(value.Data) <= maxState {
			state = value.Data
		}
	}
	const flagsEnd = 54 // the last digit of the flags, whose lowest bit means sampled
	if len(parent) <= flagsEnd || strings.IndexByte("13579bdf", parent[flagsEnd]) < 0 {
		return nil
	}
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{"traceparent": string(parent), "tracestate": string(state)})
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		return nil
	}
	return ctx
}

func attributesOf(m *block.Record, v *wire.PropertyView) []attribute.KeyValue {
	list := []attribute.KeyValue{text("messaging.system", "rabbitmq"), attribute.Int("messaging.message.body.size", len(m.Body))}
	add := func(key string, value []byte) {
		if len(value) > 0 {
			list = append(list, text(key, string(value)))
		}
	}
	add("messaging.message.id", v.MessageID)
	add("messaging.message.conversation_id", v.CorrelationID)
	add("messaging.rabbitmq.destination.routing_key", m.RoutingKey)
	add("brokerd.exchange", m.Exchange)
	return list
}

// valid replaces what is not UTF-8, for which a whole batch of spans would be refused.
func valid(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func text(key, value string) attribute.KeyValue { return attribute.String(key, valid(value)) }

// hold keeps a span until its delivery is settled.
func (t *Tracer) hold(d delivery, span trace.Span) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if earlier := t.open[d]; earlier != nil {
		end(earlier, queue.Cut, "the queue has taken the message back")
	} else if len(t.open) == maxOpen {
		t.counter.dropped.Add(1)
		return
	}
	t.open[d] = span
	t.opened.Store(int64(len(t.open)))
}

// Settled implements frontend.Spans.
func (t *Tracer) Settled(by frontend.Holder, offsets queue.Range, o queue.Outcome, detail string) {
	if t.opened.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for d := (delivery{by, offsets.First}); d.offset <= offsets.Last; d.offset++ {
		if span := t.open[d]; span != nil {
			delete(t.open, d)
			end(span, o, detail)
		}
	}
	t.opened.Store(int64(len(t.open)))
}

func end(span trace.Span, o queue.Outcome, detail string) {
	outcome := history.KindOf(o).String()
	if span.SetAttributes(text("brokerd.outcome", outcome)); o != queue.Ack {
		span.SetAttributes(text("error.type", outcome))
		span.SetStatus(codes.Error, detail)
	}
	span.End()
}
