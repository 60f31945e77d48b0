package queue

import (
	"flag"
	"fmt"
	"strings"
	"testing"
)

// halfDelivered returns an idle replicated queue with two unacknowledged and two ready messages.
func halfDelivered(t *testing.T) *Queue {
	l := newEpochLog()
	q := leading(l, nil)
	q.Begin()
	publish(q, 0, 4, 16, true)
	consume(t, q, &sink{room: 2})
	l.flush(q)
	return q
}

// TestBrokenInvariantsPanic corrupts a queue in a round that runs on the test's goroutine.
func TestBrokenInvariantsPanic(t *testing.T) {
	if flag.Lookup("test.bench").Value.String() != "" {
		t.Skip("benchmarks turn the assertions off")
	}
	for rule, corrupt := range map[string]func(*subqueue){
		"readyN is":          func(l *subqueue) { l.ready++ },
		"retries.count":      func(l *subqueue) { l.q.retries.count++ },
		"deadLetters.count":  func(l *subqueue) { l.q.deadLetters.count++ },
		"pager.resident":     func(l *subqueue) { l.tail.forget() },
		"a live message":     func(l *subqueue) { l.count(-1) },
		"the books balance":  func(l *subqueue) { l.q.books.In++ },
		"only a paused":      func(l *subqueue) { l.q.parked = &item{} },
		"an ended engine":    func(l *subqueue) { l.q.life.becomeEnded(stateGone) },
		"only transitions":   func(l *subqueue) { l.q.life.paused = true },
		"a consumer knows":   func(l *subqueue) { l.q.consumers.list[0].place++ },
		"seen <= curOff":     func(l *subqueue) { l.seen++ },
		"only committed":     func(l *subqueue) { l.committed = l.tail.base },
		"the delivered mark": func(l *subqueue) { l.q.mark.stored = l.tail.base },
		"requeued messages":  func(l *subqueue) { l.requeued.push(Range{l.curOff, l.curOff}) },
		"offset order":       func(l *subqueue) { l.idx.push(l.tail) },
		"only the tail":      func(l *subqueue) { l.tail = nil },
		"ackedN":             func(l *subqueue) { l.tail.ackedN++ },
		"is in the heap":     func(l *subqueue) { l.tail.minDeadline = 1 },
	} {
		t.Run(rule, func(t *testing.T) {
			q := halfDelivered(t)
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, rule) {
					t.Errorf("panic %q, want one with %q", got, rule)
				}
			}()
			for !q.running.CompareAndSwap(0, 1) {
				settled(q)
			}
			q.in.push(&item{fn: func() { corrupt(q.backlog.subqueues[0]) }})
			q.round()
		})
	}
}

func TestInvariantsDoNotAllocate(t *testing.T) {
	q := halfDelivered(t)
	defer q.Drop()
	q.call(func() {
		if n := testing.AllocsPerRun(1000, q.checkInvariants); n != 0 {
			t.Errorf("%v allocations for each check, want 0", n)
		}
	})
}
