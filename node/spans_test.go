package node_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	otlp "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/node/spans"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const spanParent = "4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7"

// spanReceiver is an OTLP collector for HTTP and gRPC.
type spanReceiver struct {
	otlp.UnimplementedTraceServiceServer
	mu    sync.Mutex
	spans []string
}

func (c *spanReceiver) Export(_ context.Context, r *otlp.ExportTraceServiceRequest) (*otlp.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range r.ResourceSpans[0].ScopeSpans[0].Spans {
		has := map[string]string{}
		for _, a := range slices.Concat(s.Attributes, r.ResourceSpans[0].Resource.Attributes) {
			has[a.Key] = a.Value.GetStringValue()
		}
		c.spans = append(c.spans, fmt.Sprintf("%x-%x %s %s %s %s", s.TraceId, s.ParentSpanId, has["service.name"], has["messaging.message.id"], s.Name, has["brokerd.outcome"]))
	}
	return &otlp.ExportTraceServiceResponse{}, nil
}

func (c *spanReceiver) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var request otlp.ExportTraceServiceRequest
	if body, _ := io.ReadAll(r.Body); proto.Unmarshal(body, &request) == nil {
		_, _ = c.Export(r.Context(), &request)
	}
}

// startTraced starts a node with the queue q, which sends spans to a receiver of the test.
func startTraced(t *testing.T, protocol string, receiver net.Addr) (_ *channel, stats func() *adminv1.Recorder) {
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://"+receiver.String())
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", protocol)
	t.Setenv("OTEL_SERVICE_NAME", "bus")
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "5")
	t.Setenv("OTEL_BSP_MAX_QUEUE_SIZE", "16")
	c := &three{testcluster.Start(t, 1), t}
	ch := c.channel(t, 0)
	ch.declare("q", nil)
	return ch, func() *adminv1.Recorder {
		r, err := c.Nodes[0].Admin().GetRecorders(t.Context(), &adminv1.GetRecordersRequest{})
		testmust.Succeed(t, err)
		return r.Recorders[2]
	}
}

func TestSpans(t *testing.T) {
	for _, protocol := range []string{"http/protobuf", "grpc"} {
		t.Run(protocol, func(t *testing.T) {
			receiver := new(spanReceiver)
			server := httptest.NewUnstartedServer(receiver)
			if t.Cleanup(server.Close); protocol == "grpc" {
				g := grpc.NewServer()
				otlp.RegisterTraceServiceServer(g, receiver)
				go func() { _ = g.Serve(server.Listener) }()
				t.Cleanup(g.Stop)
			} else {
				server.Start()
			}
			ch, stats := startTraced(t, protocol, server.Listener.Addr())
			deliveries := ch.work("q")
			for _, parent := range []any{"00-" + spanParent + "-00", "xx-" + spanParent + "-01", "1", int32(1), "00-" + spanParent + "-01"} {
				headers := amqp.Table{"traceparent": parent}
				ch.must(ch.Publish("", "q", false, false, amqp.Publishing{Headers: headers, MessageId: "m\xff"}))
				ch.must(take(t, deliveries, 1)[0].Reject(true))
				m := take(t, deliveries, 1)[0]
				if ch.must(m.Ack(false)); !reflect.DeepEqual(m.Headers, headers) {
					t.Errorf("the headers %v have become %v", headers, m.Headers)
				}
			}
			testwait.Until(t, "four spans", func() bool { return stats().Written >= 4 })
			const same = spanParent + " bus m\uFFFD "
			want := []string{same + "wait q ", same + "deliver q requeued", same + "wait q ", same + "deliver q acked"}
			receiver.mu.Lock()
			defer receiver.mu.Unlock()
			if !slices.Equal(receiver.spans, want) {
				t.Errorf("got %q, want %q", receiver.spans, want)
			}
		})
	}
}

// Messages flow while the collector hangs, and when it then breaks each connection.
func TestSpansWithoutCollector(t *testing.T) {
	hanging, down := context.WithCancel(t.Context())
	defer down()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		<-hanging.Done()
		panic(http.ErrAbortHandler)
	}))
	t.Cleanup(server.Close)
	t.Setenv("OTEL_BSP_EXPORT_TIMEOUT", "1000") // for so long a batch is sent again
	ch, stats := startTraced(t, "http/protobuf", server.Listener.Addr())
	deliveries := ch.work("q")
	pass := func() {
		for range 100 {
			ch.must(ch.Publish("", "q", false, false, amqp.Publishing{Headers: amqp.Table{"traceparent": "00-" + spanParent + "-01"}}))
			ch.must(take(t, deliveries, 1)[0].Ack(false))
		}
	}
	if pass(); stats().Dropped < 100 {
		t.Errorf("spans pile up: %v", stats())
	}
	down()
	pass()
	testwait.Until(t, "all spans to count as dropped", func() bool { s := stats(); return s.Dropped == 400 && s.Written == 0 && s.Error != "" })
}

// A tenant fills both buffers while the collector is busy. The collector then answers with a warning.
func TestSpansOfAModestTenant(t *testing.T) {
	busy, ready := context.WithCancel(t.Context())
	defer ready()
	receiver := new(spanReceiver)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		receiver.ServeHTTP(w, r)
		<-busy.Done()
		w.Header().Set("Content-Type", "application/x-protobuf")
		_, _ = w.Write(orPanic(proto.Marshal(&otlp.ExportTraceServiceResponse{PartialSuccess: &otlp.ExportTracePartialSuccess{ErrorMessage: "note"}})))
	}))
	t.Cleanup(server.Close)
	c := &three{testcluster.Start(t, 1), t}
	c.channel(t, 0).declare("q", nil)
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", server.URL)
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "Authorization: Bearer s3cret")
	t.Setenv("OTEL_BSP_MAX_QUEUE_SIZE", "10001")
	t.Setenv("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "-1")
	var log strings.Builder
	tracer := spans.New(t.Context(), "n", "1", c.node(0).Broker().State, nil, slog.New(slog.NewTextHandler(&log, nil)))
	defer tracer.Close(t.Context())
	if got := log.String(); strings.Contains(got, "s3cret") || !strings.Contains(got, "malformed") || !strings.Contains(got, "BATCH_SIZE") {
		t.Errorf("the log has %q, want two warnings without the token", got)
	}

	properties := wire.Properties{Headers: wire.Table{}.Set("traceparent", wire.String("00-"+spanParent+"-01"))}
	message := queue.Piece{Records: block.AppendRecord(nil, &block.Record{Properties: properties.Append(nil)}), Count: 1}
	modest := frontend.Holder{QueueID: c.node(0).Broker().State().Queue("/", "q").ID}
	tracer.Delivered(modest, "/", "q", false, message)
	for message.First = range 11_000 {
		tracer.Delivered(frontend.Holder{}, "greedy", "amq.gen-1", false, message)
	}
	tracer.Delivered(modest, "/", "q", false, message)
	tracer.Settled(modest, queue.Range{Last: message.First}, queue.Ack, "")
	dropped := tracer.Stats().Dropped
	ready()
	testwait.Until(t, "two exports", func() bool { s := tracer.Stats(); return s.Written >= 1024 || s.Err != nil })
	receiver.mu.Lock()
	got := strings.Join(receiver.spans, ",")
	receiver.mu.Unlock()
	if s := tracer.Stats(); dropped == 0 || s.Dropped != dropped || strings.Count(got, " q ") != 4 || strings.Contains(got, "amq.gen") {
		t.Errorf("got %d of 4 spans, and %+v after %d dropped: %.300s", strings.Count(got, " q "), s, dropped, got)
	}
}
