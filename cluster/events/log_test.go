package events

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/cluster/meta"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// newLog returns a started Log whose task has not run yet. The rig's queue is bound to it.
func (r *rig) newLog(o LogOptions) *Log {
	o.Console = slog.New(slog.NewTextHandler(&r.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	l := NewLog(o)
	must(r.t, r.routes.PutExchange(&meta.Exchange{VHost: "/", Name: LogExchange, Type: "topic"}))
	l.Logger().Error("before the start")
	l.Start(r.Publisher, r.t.Context().Done())
	l.Logger().Error("without a binding")
	must(r.t, r.routes.PutBinding(meta.Binding{VHost: "/", Source: LogExchange, Destination: "q", RoutingKey: "#"}))
	return l
}

func TestLogLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		log := r.newLog(LogOptions{JSON: true}).Logger().With("a", 1).WithGroup("g")
		log.Debug("below the level")
		log.Info("hello", "b", 2)
		log.Warn(strings.Repeat("x", 2*maxLogLine))
		log.Error("failed")
		go r.tasks[0]()
		r.tasks = nil
		synctest.Wait()
		got := r.bound.records
		if keys := r.keys(); keys != "info warning error" {
			t.Fatalf("routing keys %q", keys)
		}
		if !bytes.HasSuffix(got[0].Body, []byte(`"msg":"hello","a":1,"g":{"b":2}}`+"\n")) ||
			!bytes.Contains(got[0].Properties, []byte("application/json")) {
			t.Errorf("body %q, properties %q", got[0].Body, got[0].Properties)
		}
		if n := len(got[1].Body); n != maxLogLine {
			t.Errorf("a long line has %d bytes, want %d", n, maxLogLine)
		}
		if console := r.log.String(); strings.Contains(console, "hello") || !strings.Contains(console, "failed") {
			t.Error("the console does not keep its own level")
		}
	})
}

// promptQueue accepts every publication at once.
type promptQueue struct {
	queue.Handle
	accepted int
}

func (q *promptQueue) Publish(p *queue.Publication) {
	q.accepted++
	p.Flow.Done(p.Block.Size())
}

// Neither a stalled publisher nor a stalled queue blocks the logger or uses unbounded memory.
func TestLogIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		log := r.newLog(LogOptions{}).Logger()
		var prompt promptQueue
		must(t, r.routes.PutQueue(&meta.Queue{VHost: "/", Name: "prompt", ID: 2}, &prompt))
		must(t, r.routes.PutBinding(meta.Binding{VHost: "/", Source: LogExchange, Destination: "prompt", RoutingKey: "#"}))
		const lines, size = maxLogLines + 10, 8 << 10
		for range lines {
			log.Info(strings.Repeat("x", size))
		}
		go r.run()
		time.Sleep(dropReportInterval)
		synctest.Wait()
		stalled := len(r.bound.records)
		if prompt.accepted != maxLogLines || stalled == 0 || stalled > maxLogInFlight/size {
			t.Errorf("the prompt queue got %d lines and the stalled one %d", prompt.accepted, stalled)
		}
		if want := fmt.Sprintf("lines=%d\n", lines-stalled); !strings.HasSuffix(r.log.String(), want) {
			t.Errorf("console %q, want %q at its end", r.log.String(), want)
		}
	})
}

// congestedQueue pauses its publishers, as a busy link to another node does.
type congestedQueue struct {
	queue.Handle
	held []*queue.Publication
}

const pauseCharge = 1 << 30

func (q *congestedQueue) Publish(p *queue.Publication) {
	p.Flow.Done(-pauseCharge)
	q.held = append(q.held, p)
}

func TestLogKeepsLinesOnBusyLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		l := r.newLog(LogOptions{})
		var remote congestedQueue
		must(t, r.routes.PutQueue(&meta.Queue{VHost: "/", Name: "remote", ID: 2}, &remote))
		must(t, r.routes.PutBinding(meta.Binding{VHost: "/", Source: LogExchange, Destination: "remote", RoutingKey: "#"}))
		const lines = 3
		for range lines {
			l.Logger().Info("hello")
		}
		go r.run()
		synctest.Wait()
		for _, p := range remote.held {
			p.Flow.Done(p.Block.Size())
			p.Flow.Done(pauseCharge)
		}
		if left := l.inFlight[2].Load(); len(remote.held) != lines || left != 0 {
			t.Errorf("%d lines arrived and %d bytes are in flight, want %d and 0", len(remote.held), left, lines)
		}
	})
}
