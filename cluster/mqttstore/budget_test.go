package mqttstore

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

func TestBudgetBoundsEveryKindOfValue(t *testing.T) {
	t.Parallel()
	const limit = 64 << 10
	filler := strings.Repeat("x", 4<<10)
	for name, c := range map[string]struct {
		add  func(e *Engine, i uint64) Refusal
		last Refusal
	}{
		"retained": {func(e *Engine, i uint64) Refusal {
			return e.do(op{Kind: opRetain, Topic: fmt.Sprint(i), Record: record(filler), By: Author{1, 1}}).Refusal
		}, ErrNoMemory},
		"tombstones": {func(e *Engine, i uint64) Refusal {
			return e.do(op{Kind: opRetain, Topic: fmt.Sprint(filler, i), By: Author{1, 1}}).Refusal
		}, ""},
		"wills": {func(e *Engine, i uint64) Refusal { return e.keep(i, filler, 0) }, ErrWillsFull},
		"QoS 2 for unreachable queues": {func(e *Engine, i uint64) Refusal {
			w := Write{Session: 1, Owner: 1, Number: i, Messages: []Message{{record(filler), []uint64{i}}}}
			e.do(op{Kind: opClaim, Write: w})
			return e.do(op{Kind: opWrite, Write: w}).Refusal
		}, ErrBusy},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := new(recorder)
			e := lead(t, l, nil)
			b := e.opts.Budget
			b.Limit = func() int64 { return limit }
			b.Stored = func() (count int, bytes int64) {
				for _, s := range l.states() {
					count, bytes = count+1, bytes+int64(len(s.Value))
				}
				return count, bytes
			}
			var last Refusal
			for i := range uint64(40) {
				last = c.add(e, i+1)
			}
			if used := b.Used(); last != c.last || used < limit/2 || used > limit+limit/reserveShare {
				t.Errorf("%s: %d bytes are used of %d, and the last answer is %q, want %q", name, used, limit, last, c.last)
			}
		})
	}
}

func TestOnlyTheLogKeepsARetainedRecord(t *testing.T) {
	t.Parallel()
	l := new(recorder)
	e := lead(t, l, nil)
	match := func(topic string) result { return e.do(op{Kind: opMatch, Topic: topic}) }
	for _, topic := range []string{"read", "unread"} {
		e.do(op{Kind: opRetain, Topic: topic, Record: record(strings.Repeat("x", lentLen))})
	}
	a, b := match("read").Page.Messages[0], match("read").Page.Messages[0]
	want(t, "subscribers share a copy", &a.Record[0] == &b.Record[0], true)
	l.ops = nil
	want(t, "without the log", match("unread").Refusal, errDeposed)
}
