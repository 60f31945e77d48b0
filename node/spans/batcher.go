package spans

import (
	"context"
	"errors"
	"log/slog"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/brokerd/brokerd/internal/redact"
	"github.com/brokerd/brokerd/internal/tasks"
)

// batcher exports ended spans. The SDK's processor has one queue for all tenants, and does not tell
// what it drops.
type batcher struct {
	exporter sdk.SpanExporter
	log      *slog.Logger
	batchLen int
	timeout  time.Duration // of an export

	filled, closing, closed chan struct{}
	abort                   context.CancelFunc

	written, dropped atomic.Uint64
	failure          atomic.Pointer[error] // of the last export

	mu      sync.Mutex
	waiting shares[sdk.ReadOnlySpan]
}

// start reads the variables OTEL_BSP_*, and exports until stop.
func (b *batcher) start(exporter sdk.SpanExporter, log *slog.Logger) {
	b.exporter, b.log = exporter, log
	b.waiting.limit = positive(log, "OTEL_BSP_MAX_QUEUE_SIZE", sdk.DefaultMaxQueueSize)
	b.batchLen = min(positive(log, "OTEL_BSP_MAX_EXPORT_BATCH_SIZE", sdk.DefaultMaxExportBatchSize), b.waiting.limit)
	b.timeout = time.Duration(positive(log, "OTEL_BSP_EXPORT_TIMEOUT", sdk.DefaultExportTimeout)) * time.Millisecond
	tick := time.Tick(time.Duration(positive(log, "OTEL_BSP_SCHEDULE_DELAY", sdk.DefaultScheduleDelay)) * time.Millisecond)
	b.filled, b.closing, b.closed = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{})
	ctx, abort := context.WithCancel(context.Background())
	b.abort = abort
	go func() {
		defer close(b.closed)
		for last := false; !last; {
			least := 1
			select {
			case <-tick:
			case <-b.filled:
				least = b.batchLen
			case <-b.closing:
				last = true
			}
			for ctx.Err() == nil && b.export(ctx, least) == b.batchLen {
			}
		}
	}()
}

// stop exports the spans that wait, until ctx ends.
func (b *batcher) stop(ctx context.Context) {
	tasks.Signal(b.closing)
	tasks.Await(b.closed, ctx.Done())
	b.abort()
	<-b.closed
	_ = b.exporter.Shutdown(ctx) // nothing is left to send
}

// refuses reports whether another span of t would only displace one of its own.
func (b *batcher) refuses(t tenant) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiting.len == b.waiting.limit && b.waiting.largest(t) == t
}

// end ends a span, and queues it if it is sampled.
func (b *batcher) end(t tenant, span trace.Span, options ...trace.SpanEndOption) {
	span.End(options...)
	ended, recorded := span.(sdk.ReadOnlySpan)
	if !recorded || !span.SpanContext().IsSampled() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, _, full := b.waiting.add(t, ended); full {
		b.dropped.Add(1)
	}
	if b.waiting.len >= b.batchLen {
		tasks.Signal(b.filled)
	}
}

// export sends a batch if at least that many spans wait, and returns its length. It logs the first
// failure of a series.
func (b *batcher) export(ctx context.Context, least int) int {
	var batch []sdk.ReadOnlySpan
	b.mu.Lock()
	if b.waiting.len >= least {
		batch = b.waiting.take(b.batchLen)
	}
	b.mu.Unlock()
	if batch == nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	err := b.exporter.ExportSpans(ctx, batch)
	lost := rejected(err, uint64(len(batch)))
	if lost == 0 {
		b.failure.Store(nil)
	} else if err = errors.New(redact.Passwords(err.Error())); b.failure.Swap(&err) == nil {
		b.log.Warn("spans are dropped until the collector accepts them", "error", err)
	}
	b.dropped.Add(lost)
	b.written.Add(uint64(len(batch)) - lost)
	return len(batch)
}

// partialSuccess matches the text of an error whose type the exporters keep to themselves.
var partialSuccess = regexp.MustCompile(`(?s)OTLP partial success: .* \((\d+) spans rejected\)$`)

// rejected returns how many spans an export has lost. A mere warning is an error that loses none.
func rejected(err error, sent uint64) uint64 {
	if err == nil {
		return 0
	}
	if m := partialSuccess.FindStringSubmatch(err.Error()); m != nil {
		n, _ := strconv.ParseUint(m[1], 10, 64) // the maximum if out of range
		return min(n, sent)
	}
	return sent
}
