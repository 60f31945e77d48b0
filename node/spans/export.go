package spans

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/brokerd/brokerd/internal/redact"
)

// variable returns an exporter's variable for traces, or else that for all signals.
func variable(name string) string {
	return cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), os.Getenv("OTEL_EXPORTER_OTLP_"+name))
}

// newExporter returns the exporter that the environment asks for, or nil. It does not connect.
func newExporter(ctx context.Context) (sdk.SpanExporter, error) {
	endpoint := variable("ENDPOINT")
	if endpoint == "" || strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true") ||
		!strings.Contains(cmp.Or(os.Getenv("OTEL_TRACES_EXPORTER"), "otlp"), "otlp") {
		return nil, nil
	}
	// The SDK would ignore a malformed endpoint, and send to its default.
	if u, err := url.Parse(endpoint); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("OTEL_EXPORTER_OTLP_ENDPOINT: want a URL such as http://collector:4318")
	}
	switch protocol := variable("PROTOCOL"); protocol {
	case "", "http/protobuf":
		return otlptracehttp.New(ctx)
	case "grpc":
		return otlptracegrpc.New(ctx)
	default:
		return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL: got %q, want http/protobuf or grpc", protocol)
	}
}

// counter counts what becomes of spans, which the SDK does not tell.
type counter struct {
	sdk.SpanExporter
	log              *slog.Logger
	waiting          atomic.Int64
	written, dropped atomic.Uint64
	failure          atomic.Pointer[error] // of the last export
}

// ExportSpans logs the first failure of a series, and hides all from the SDK's global handler.
func (c *counter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	defer c.waiting.Add(-int64(len(spans)))
	err := c.SpanExporter.ExportSpans(ctx, spans)
	if err == nil {
		c.failure.Store(nil)
		c.written.Add(uint64(len(spans)))
		return nil
	}
	if err = errors.New(redact.Passwords(err.Error())); c.failure.Swap(&err) == nil {
		c.log.Warn("spans are dropped until the collector accepts them", "error", err)
	}
	c.dropped.Add(uint64(len(spans)))
	return nil
}

// batcher drops and counts a span where the SDK's queue would drop it silently.
type batcher struct {
	sdk.SpanProcessor
	counter *counter
	size    int64
}

func newBatcher(c *counter) batcher {
	size, _ := strconv.Atoi(os.Getenv("OTEL_BSP_MAX_QUEUE_SIZE"))
	if size <= 0 {
		size = sdk.DefaultMaxQueueSize
	}
	return batcher{sdk.NewBatchSpanProcessor(c, sdk.WithMaxQueueSize(size)), c, int64(size)}
}

func (b batcher) full() bool { return b.counter.waiting.Load() >= b.size }

func (b batcher) OnEnd(s sdk.ReadOnlySpan) {
	if b.counter.waiting.Add(1) > b.size {
		b.counter.waiting.Add(-1)
		b.counter.dropped.Add(1)
		return
	}
	b.SpanProcessor.OnEnd(s)
}
