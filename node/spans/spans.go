// Package spans shows the broker in OpenTelemetry traces.
//
// Each delivery of a message with a sampled traceparent header gives two children of that parent:
// its wait in the queue, and its time with the consumer. The consumer's node makes both. Messages are
// not changed. The OTEL_* variables configure the export.
//
// A [Tracer] is safe for concurrent use. It never waits for the collector, and drops the spans that
// do not fit its buffers: first those of the user and vhost with the most.
package spans

import (
	"bytes"
	"container/list"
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
	"github.com/brokerd/brokerd/cluster/meta"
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
	tracer  trace.Tracer // nil if the variables are wrong
	state   func() *meta.State
	clock   *clock.Clock
	batcher batcher

	mu     sync.Mutex
	held   shares[heldSpan]
	open   map[delivery]*list.Element // in held
	opened atomic.Int64               // len(open), which spares most settlements the lock
}

type delivery struct {
	frontend.Holder
	offset uint64
}

// heldSpan is the span of an unsettled delivery.
type heldSpan struct {
	delivery delivery
	tenant   tenant
	span     trace.Span
}

// New returns nil unless the environment names an OTLP endpoint. Wrong variables do not keep a node
// from starting, since they may be meant for other programs: Stats reports them.
func New(ctx context.Context, node, release string, state func() *meta.State, now *clock.Clock, log *slog.Logger) *Tracer {
	exporter, err := newExporter(ctx, log)
	t := &Tracer{state: state, clock: now, held: shares[heldSpan]{limit: maxOpen}, open: map[delivery]*list.Element{}}
	if err != nil {
		log.Warn("no spans are sent", "error", err)
		t.batcher.failure.Store(&err)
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
	t.batcher.start(exporter, log)
	t.tracer = sdk.NewTracerProvider(sdk.WithResource(self)).Tracer("brokerd")
	return t
}

// Close sends the spans that wait, if the collector is quick. t may be nil.
func (t *Tracer) Close(ctx context.Context) {
	if t != nil && t.tracer != nil {
		ctx, cancel := context.WithTimeout(ctx, closeTime)
		defer cancel()
		t.batcher.stop(ctx)
	}
}

// Stats implements frontend.Spans.
func (t *Tracer) Stats() records.Stats {
	s := records.Stats{Enabled: true, Written: t.batcher.written.Load(), Dropped: t.batcher.dropped.Load()}
	if err := t.batcher.failure.Load(); err != nil {
		s.Err = *err
	}
	return s
}

// Delivered implements frontend.Spans.
func (t *Tracer) Delivered(to frontend.Holder, vhost, queueName string, noAck bool, p queue.Piece) {
	if t.tracer == nil {
		return
	}
	who := tenant{vhost, to.User}
	for offset, m := range p.All {
		var v wire.PropertyView
		parent := sampledParent(&m, &v)
		if parent == nil {
			continue
		}
		if t.batcher.refuses(who) {
			t.batcher.dropped.Add(2)
			continue
		}
		title, temporary := t.title(to.QueueID, queueName)
		shared := trace.WithAttributes(append(attributesOf(&m, &v), text("messaging.destination.name", queueName),
			attribute.Bool("messaging.destination.temporary", temporary),
			text("brokerd.vhost", vhost), attribute.Bool("brokerd.redelivered", p.Redelivered))...)
		start := func(operation string, at time.Time) trace.Span {
			_, span := t.tracer.Start(parent, valid(operation+" "+title), shared, trace.WithTimestamp(at),
				trace.WithAttributes(text("messaging.operation.name", operation)))
			return span
		}
		now, waited := time.Now(), time.Duration(max(t.clock.Now()-m.Arrived, 0))*time.Millisecond
		t.batcher.end(who, start("wait", now.Add(-waited)), trace.WithTimestamp(now))
		span := start("deliver", now)
		span.SetAttributes(text("messaging.client.id", to.Connection), text("messaging.destination.subscription.name", to.Consumer))
		if noAck {
			t.end(who, span, queue.Ack, "")
		} else if span.IsRecording() {
			t.hold(heldSpan{delivery{to, offset}, who, span})
		}
	}
}

// title returns what stands for a queue in the names of spans, of which a collector expects few.
func (t *Tracer) title(id uint64, name string) (_ string, temporary bool) {
	if q := t.state().QueueByID(id); q == nil || q.Exclusive || q.AutoDelete || strings.HasPrefix(name, "amq.gen-") {
		return "(temporary)", true
	}
	return name, false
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
	all := []attribute.KeyValue{text("messaging.system", "rabbitmq"), attribute.Int("messaging.message.body.size", len(m.Body))}
	add := func(key string, value []byte) {
		if len(value) > 0 {
			all = append(all, text(key, string(value)))
		}
	}
	add("messaging.message.id", v.MessageID)
	add("messaging.message.conversation_id", v.CorrelationID)
	add("messaging.rabbitmq.destination.routing_key", m.RoutingKey)
	add("brokerd.exchange", m.Exchange)
	return all
}

// valid replaces what is not UTF-8, for which a whole batch of spans would be refused.
func valid(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func text(key, value string) attribute.KeyValue { return attribute.String(key, valid(value)) }

// hold keeps a span until its delivery is settled.
func (t *Tracer) hold(h heldSpan) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.release(h.delivery, queue.Cut, "the queue has taken the message back")
	at, lost, full := t.held.add(h.tenant, h)
	if t.open[h.delivery] = at; full {
		delete(t.open, lost.delivery)
		t.batcher.dropped.Add(1)
	}
	t.opened.Store(int64(len(t.open)))
}

// release ends the span of d, if it is held. mu is held.
func (t *Tracer) release(d delivery, o queue.Outcome, detail string) {
	if at := t.open[d]; at != nil {
		h := at.Value.(heldSpan)
		delete(t.open, d)
		t.held.remove(h.tenant, at)
		t.end(h.tenant, h.span, o, detail)
	}
}

// Settled implements frontend.Spans.
func (t *Tracer) Settled(by frontend.Holder, offsets queue.Range, o queue.Outcome, detail string) {
	if t.opened.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for d := (delivery{by, offsets.First}); d.offset <= offsets.Last; d.offset++ {
		t.release(d, o, detail)
	}
	t.opened.Store(int64(len(t.open)))
}

func (t *Tracer) end(who tenant, span trace.Span, o queue.Outcome, detail string) {
	outcome := history.KindOf(o).String()
	if span.SetAttributes(text("brokerd.outcome", outcome)); o != queue.Ack {
		span.SetAttributes(text("error.type", outcome))
		span.SetStatus(codes.Error, detail)
	}
	t.batcher.end(who, span)
}
