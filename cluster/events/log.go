package events

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"maps"
	"strings"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/routing"
)

// LogExchange is the topic exchange to which a [Log] publishes. The routing key is the level.
const LogExchange = "amq.rabbitmq.log"

const (
	maxLogLines        = 1024     // waiting to be routed
	maxLogLine         = 32 << 10 // bytes; a longer line is truncated
	maxLogInFlight     = 4 << 20  // bytes sent to one queue that it has not accepted yet
	dropReportInterval = 10 * time.Second
)

// LogOptions configure a Log.
type LogOptions struct {
	Level slog.Level // least severe level to publish, independent of Console's level
	JSON  bool       // format lines as JSON instead of text
	Node  string     // value of the header "node"
	// Console is the node's log without the exchange. Code that logs while it handles a message
	// must use it: a published line is itself a message, and could cause the next line forever.
	Console *slog.Logger
}

// Log publishes a node's log lines to [LogExchange], at most once. Logging never blocks: lines that
// do not fit into the buffers are dropped and counted.
type Log struct {
	LogOptions
	publisher atomic.Pointer[Publisher] // nil until Start
	lines     chan logLine
	dropped   atomic.Int64 // since the last report
	// inFlight is kept per queue ID, so that a stalled queue does not cost other queues their
	// lines. Only the goroutine of run uses the map.
	inFlight map[uint64]*atomic.Int64
}

type logLine struct {
	at    time.Time
	level slog.Level
	text  []byte
}

// logFlow takes one line off the bytes in flight to a queue.
type logFlow struct {
	inFlight *atomic.Int64
	returned atomic.Int64 // negative while the line's publisher is asked to pause
}

// Done implements queue.Flow. A line never counts for more than its size. A busy link pauses its
// publishers with a huge charge, which would otherwise drop all lines until the link is free.
func (f *logFlow) Done(bytes int) {
	after := f.returned.Add(int64(bytes))
	before := after - int64(bytes)
	f.inFlight.Add(max(before, 0) - max(after, 0))
}

// Behind implements queue.Flow. A log cannot slow down for consumers.
func (*logFlow) Behind(bool) {}

// NewLog returns a Log that publishes nothing until Start.
func NewLog(o LogOptions) *Log {
	return &Log{LogOptions: o, lines: make(chan logLine, maxLogLines), inFlight: make(map[uint64]*atomic.Int64)}
}

// Logger returns a logger that writes to both Console and the exchange.
func (l *Log) Logger() *slog.Logger {
	return slog.New(slog.NewMultiHandler(l.Console.Handler(), logHandler{l, func(w io.Writer) slog.Handler {
		if l.JSON {
			return slog.NewJSONHandler(w, nil)
		}
		return slog.NewTextHandler(w, nil)
	}}))
}

// Start publishes lines through p, in the background, until stop is closed.
func (l *Log) Start(p *Publisher, stop <-chan struct{}) {
	l.publisher.Store(p)
	p.opts.Spawn(func() { l.run(stop) })
}

func (l *Log) run(stop <-chan struct{}) {
	report := time.Tick(dropReportInterval)
	for {
		select {
		case line := <-l.lines:
			l.send(line)
		case <-report:
			maps.DeleteFunc(l.inFlight, func(_ uint64, n *atomic.Int64) bool { return n.Load() == 0 })
			if n := l.dropped.Swap(0); n > 0 {
				l.Console.Warn("log lines were not published because too many were waiting", "lines", n)
			}
		case <-stop:
			return
		}
	}
}

// exchange returns the log exchange, or nil if nothing is bound to it. It takes no lock.
func (l *Log) exchange() (*routing.VHost, *routing.Exchange) {
	if p := l.publisher.Load(); p != nil {
		return p.boundExchange(LogExchange)
	}
	return nil, nil
}

func (l *Log) send(line logLine) {
	v, x := l.exchange()
	if x == nil {
		return
	}
	headers := wire.Table{textField("node", l.Node)}
	properties := wire.Properties{ContentType: "text/plain", Headers: headers, Timestamp: uint64(line.at.Unix())}
	if l.JSON {
		properties.ContentType = "application/json"
	}
	key := strings.ToLower(line.level.String())
	if line.level == slog.LevelWarn {
		key = "warning"
	}
	r := block.Record{
		Arrived:    l.publisher.Load().opts.Clock.Now(),
		Exchange:   []byte(LogExchange),
		RoutingKey: []byte(key),
		Properties: properties.Append(nil),
		Body:       line.text,
	}
	for _, q := range v.Route(nil, x, r.RoutingKey, nil, headers.Encode()) {
		inFlight := l.inFlight[q.Def.ID]
		if inFlight == nil {
			inFlight = new(atomic.Int64)
			l.inFlight[q.Def.ID] = inFlight
		}
		if inFlight.Load() >= maxLogInFlight {
			l.dropped.Add(1)
			continue
		}
		pub := publicationOf(&r)
		pub.Flow = &logFlow{inFlight: inFlight}
		inFlight.Add(int64(pub.Block.Size()))
		q.Handle.Publish(pub)
	}
}

// logHandler feeds a Log. Each line gets its own formatter and buffer, so no lock is needed.
type logHandler struct {
	log    *Log
	format func(io.Writer) slog.Handler
}

// Enabled implements slog.Handler.
func (h logHandler) Enabled(_ context.Context, level slog.Level) bool {
	if level < h.log.Level {
		return false
	}
	_, x := h.log.exchange()
	return x != nil
}

// Handle implements slog.Handler.
func (h logHandler) Handle(ctx context.Context, r slog.Record) error {
	var text bytes.Buffer
	if err := h.format(&text).Handle(ctx, r); err != nil {
		return err
	}
	select {
	case h.log.lines <- logLine{r.Time, r.Level, bytes.Clone(text.Next(maxLogLine))}:
	default:
		h.log.dropped.Add(1)
	}
	return nil
}

// WithAttrs implements slog.Handler.
func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logHandler{h.log, func(w io.Writer) slog.Handler { return h.format(w).WithAttrs(attrs) }}
}

// WithGroup implements slog.Handler.
func (h logHandler) WithGroup(name string) slog.Handler {
	return logHandler{h.log, func(w io.Writer) slog.Handler { return h.format(w).WithGroup(name) }}
}
