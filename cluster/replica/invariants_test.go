package replica

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/internal/invariant"
	"github.com/brokerd/brokerd/internal/raftlag"
	"github.com/brokerd/brokerd/store/journal"
	"github.com/brokerd/brokerd/store/journal/disktest"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// TestInvariantsCanFail breaks one rule at a time in a valid state.
func TestInvariantsCanFail(t *testing.T) {
	type subject struct {
		*state
		before         state
		q              *queueState
		accepted       bool
		durable, first uint64
	}
	for i, c := range []struct {
		want   string
		damage func(*subject)
	}{
		{"<nil>", func(*subject) {}},
		{"<nil>", func(s *subject) { s.q.blocks.Get(0).pieces = nil }}, // deleted during a transfer
		{"before it is durable", func(s *subject) { s.durable-- }},
		{"backwards", func(s *subject) { s.before.index++ }},
		{"backwards", func(s *subject) { s.before.term++ }},
		{"backwards", func(s *subject) { s.time-- }},
		{"ignored but advances", func(s *subject) { s.accepted = false }},
		{"out of sequence", func(s *subject) { s.number++ }},
		{"out of sequence", func(s *subject) { s.term++ }},
		{"out of sequence", func(s *subject) { s.before.epoch-- }},
		{"ahead of entry", func(s *subject) { s.membersAt = 9 }},
		{"mark 1 is too low", func(s *subject) { s.q.mark = 1 }},
		{"stale part", func(s *subject) { s.q.parts = []piece{{index: 1}} }},
		{"wrong key", func(s *subject) { s.q.blocks.Get(2).desc.Base++ }},
		{"add up to", func(s *subject) { s.q.blocks.Get(2).pieces[0].size-- }},
		{"add up to", func(s *subject) { s.q.blocks.Get(2).pieces[0].count++ }},
		{"outside the log", func(s *subject) { s.q.blocks.Get(2).pieces[0].index++ }},
		{"outside the log", func(s *subject) { s.first++ }},
	} {
		s := &subject{state: newState(), durable: 3, first: 3}
		_, _, err := s.apply(2, 1, entryOf(header{term: 1}))
		must(t, err)
		s.before = *s.state
		entry := entryOf(header{term: 1, epoch: 2, number: 1}, put(0, 2, 10), put(2, 2, 10))
		s.accepted, _, err = s.apply(3, 1, entry)
		must(t, err)
		s.q = s.queues[queueID]
		c.damage(s)
		if err = s.checkEntry(&s.before, entry, s.accepted, s.durable); err == nil {
			err = s.check(s.first)
		}
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("case %d: got %v, want %q", i, err, c.want)
		}
	}
}

// TestMemberChecksInvariants shows that a plain test run reaches the assertions.
func TestMemberChecksInvariants(t *testing.T) {
	if flag.Lookup("test.bench").Value.String() != "" {
		if invariant.Checking {
			t.Fatal("the assertions slow the benchmarks down")
		}
		t.Skip("benchmarks run without assertions")
	}
	store := func(m *member, op *block.Op) {
		m.Apply(&raft.Log{Index: 2, Term: 1, Data: entryOf(header{term: 1, epoch: 1, number: 1}, op)})
	}
	for want, misuse := range map[string]func(*member){
		"overlaps":             func(m *member) { store(m, put(1, 2, 10)) },
		"before it is durable": func(m *member) { m.Apply(&raft.Log{Index: 3, Term: 1, Data: entryOf(header{term: 1})}) },
		"outside the log":      func(m *member) { m.install(m.state.clone()) },
	} {
		t.Run(want, func(t *testing.T) {
			j, err := journal.Open(journal.Options{Disk: disktest.New().Dir("journal"), FileSize: 8 << 10})
			testmust.Succeed(t, err)
			defer j.Close()
			m := &member{state: newState(), log: j.Log(1), lag: raftlag.New(raftlag.Options{})}
			testmust.Succeed(t, m.log.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}}))
			m.Apply(&raft.Log{Index: 1, Term: 1, Data: entryOf(header{term: 1}, put(0, 2, 10))})
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("panic: %s, want %q", got, want)
				}
			}()
			misuse(m)
		})
	}
}
