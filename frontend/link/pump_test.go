package link

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/internal/contain"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

// bench is both ends of a pump. The test answers the published messages through its ledger.
type bench struct {
	ledger
	t          *testing.T
	deliveries chan []Message
	reporter   Reporter
	stop       context.CancelCauseFunc
	result     chan error

	calls            sync.Mutex
	published, acked []uint64
}

func (b *bench) Receive(ctx context.Context) ([]Message, error) {
	select {
	case batch, ok := <-b.deliveries:
		if ok {
			return batch, nil
		}
	case <-ctx.Done():
	}
	return nil, io.EOF
}

func (b *bench) Ack(tags ...uint64) error {
	b.calls.Lock()
	defer b.calls.Unlock()
	b.acked = append(b.acked, tags...)
	return nil
}

func (b *bench) Publish(_ context.Context, messages []Message) error {
	b.calls.Lock()
	defer b.calls.Unlock()
	for _, m := range messages {
		b.published = append(b.published, m.Tag)
	}
	b.add(messages)
	return nil
}

func (b *bench) Cancel(context.Context) error       { close(b.deliveries); return nil }
func (*bench) Backlog(context.Context) (int, error) { return 7, nil }
func (*bench) Blocked() string                      { return "" }
func (*bench) Close()                               {}

// onBench runs a test on a pump that has got the messages 1 to 3. Time is simulated.
func onBench(t *testing.T, mode AckMode, test func(*testing.T, *bench)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancelCause(t.Context())
		defer stop(ErrFenced)
		b := &bench{t: t, deliveries: make(chan []Message), stop: stop, result: make(chan error, 1)}
		go func() { b.result <- Pump{Source: b, Sink: b, Mode: mode, Reporter: &b.reporter}.Run(ctx) }()
		b.deliveries <- []Message{{Tag: 1}, {Tag: 2}, {Tag: 3}}
		synctest.Wait()
		test(t, b)
	})
}

// expect checks the calls since the last check.
func (b *bench) expect(published, acked []uint64) {
	b.t.Helper()
	synctest.Wait()
	b.calls.Lock()
	defer b.calls.Unlock()
	if !slices.Equal(b.published, published) || !slices.Equal(b.acked, acked) {
		b.t.Fatalf("published %v and acknowledged %v, want %v and %v", b.published, b.acked, published, acked)
	}
	b.published, b.acked = nil, nil
}

func TestPumpRetriesBeforeLaterMessages(t *testing.T) {
	onBench(t, OnConfirm, func(t *testing.T, b *bench) {
		b.answer(2, 2, ErrNacked)
		b.answer(1, 3, nil)
		b.expect([]uint64{1, 2, 3}, []uint64{1, 3})
		b.deliveries <- []Message{{Tag: 4}}
		b.expect(nil, nil)
		time.Sleep(firstRetry) // simulated
		b.expect([]uint64{2}, nil)
		b.answer(4, 4, nil)
		b.expect([]uint64{4}, []uint64{2})
		if s := b.reporter.Status(); s.State != Running || s.Forwarded != 3 || s.Repeated != 1 || s.Pending != 1 || s.Backlog != 7 {
			t.Errorf("status: %+v", s)
		}
	})
}

// filling is a source that delivers nothing, and whose queue is empty only at the first look.
type filling struct {
	*bench
	looks int
}

func (f *filling) Backlog(context.Context) (int, error) {
	f.looks++
	return min(f.looks-1, 1), nil
}

func TestIdlePumpNoticesABacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &bench{deliveries: make(chan []Message), result: make(chan error, 1)}
		go func() { b.result <- Pump{Source: &filling{bench: b}, Sink: b, Reporter: &b.reporter}.Run(t.Context()) }()
		time.Sleep(idleSurveyEvery + time.Second) // simulated
		if s := b.reporter.Status(); s.Backlog != 1 {
			t.Errorf("status: %+v", s)
		}
	})
}

func TestPumpStopsAfterConfirms(t *testing.T) {
	onBench(t, OnConfirm, func(t *testing.T, b *bench) {
		b.stop(ErrMoved)
		b.expect([]uint64{1, 2, 3}, nil)
		b.answer(1, 3, nil)
		b.expect(nil, []uint64{1, 2, 3})
		if err := <-b.result; err != nil {
			t.Error(err)
		}
	})
}

func TestPumpReportsSilence(t *testing.T) {
	onBench(t, OnConfirm, func(t *testing.T, b *bench) {
		time.Sleep(2 * stallAfter) // simulated
		if s := b.reporter.Status(); s.State != Blocked {
			t.Errorf("status: %+v", s)
		}
		if b.stop(ErrMoved); <-b.result == nil {
			t.Error("a stop without confirms has succeeded")
		}
		b.expect([]uint64{1, 2, 3}, nil)
	})
}

func TestPumpCountsWhatOnPublishLoses(t *testing.T) {
	onBench(t, OnPublish, func(t *testing.T, b *bench) {
		b.answer(1, 3, ErrUnroutable)
		b.expect([]uint64{1, 2, 3}, []uint64{1, 2, 3})
		b.stop(ErrFenced)
		if err := <-b.result; err != ErrFenced || b.reporter.Status().Dropped != 3 {
			t.Errorf("got %v and %+v", err, b.reporter.Status())
		}
	})
}

// buggy is a pair of ends that panics in one method.
type buggy struct {
	*bench
	in     string
	closed int
}

func (b *buggy) enter(method string) {
	if method == b.in {
		panic(contain.Drill(method))
	}
}

func (b *buggy) Receive(ctx context.Context) ([]Message, error) {
	b.enter("Receive")
	return b.bench.Receive(ctx)
}

func (b *buggy) Publish(context.Context, []Message) error { b.enter("Publish"); return nil }
func (b *buggy) Close()                                   { b.closed++ }

func TestPanicEndsOneAttempt(t *testing.T) {
	for _, in := range []string{"Run", "Receive", "Transform", "Publish"} {
		synctest.Test(t, func(t *testing.T) {
			b, before := &buggy{bench: &bench{deliveries: make(chan []Message, 1)}, in: in}, contain.Link.Count()
			b.deliveries <- []Message{{Tag: 1}}
			w := &worker{job: &Job{RetryDelay: -1, Run: func(ctx context.Context, r *Reporter) error {
				b.enter("Run")
				return Pump{Source: b, Sink: b, Reporter: r, Transform: func(*Message) (bool, error) { b.enter("Transform"); return true, nil }}.Run(ctx)
			}}}
			w.run(t.Context(), new(cluster.Broker))
			if s := w.reporter.Status(); !strings.Contains(s.Reason, "internal error") || contain.Link.Count() != before+1 || in != "Run" && b.closed != 2 {
				t.Errorf("%s: %d panics counted, %d ends closed, status %+v", in, contain.Link.Count()-before, b.closed, s)
			}
		})
	}
}

func TestReturnsAreMatched(t *testing.T) {
	t.Parallel()
	for properties, want := range map[string][]Confirm{
		"b":       {{2, nil}, {1, ErrUnroutable}},
		"changed": {{1, nil}, {2, errReturned}},
	} {
		var l ledger
		l.add([]Message{{Body: []byte("other"), Properties: []byte("b")}, {Properties: []byte("a")}, {Properties: []byte("b")}})
		l.returned(&Message{Properties: []byte(properties)})
		l.answer(0, 99, nil)
		if got, _ := l.Confirms(t.Context()); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", properties, got, want)
		}
	}
}

func TestAcksSpareOutstandingMessages(t *testing.T) {
	t.Parallel()
	var a acks
	var single, multiple []uint64
	for _, tags := range [][]uint64{{1, 2, 4}, {3}, {5, 6}} {
		a.merge(tags, func(tag uint64, all bool) {
			if all {
				multiple = append(multiple, tag)
			} else {
				single = append(single, tag)
			}
		})
	}
	if !slices.Equal(single, []uint64{4}) || !slices.Equal(multiple, []uint64{2, 3, 6}) {
		t.Errorf("got %v singly and up to %v, want 4 and 2, 3, 6", single, multiple)
	}
}

func TestFailingJobsBackOffQuietly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := &jobLog{to: slog.New(slog.NewTextHandler(&out, nil))}
		job := &Job{Run: func(context.Context, *Reporter) error { return errors.New("down") }}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				w := &worker{job: job, reporter: Reporter{log: log}}
				w.run(ctx, new(cluster.Broker))
				if n := w.reporter.Status().Failures; n < 20 || n > 25 {
					t.Errorf("%d attempts in ten minutes, want 20 to 25", n)
				}
			})
		}
		all.Wait()
		if n := strings.Count(out.String(), "\n"); n != logLines {
			t.Errorf("%d lines of log, want %d", n, logLines)
		}
	})
}
