package replica

import (
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// line is a timedPipeline that checks the order of what it is sent.
type line struct {
	raft.AppendPipeline
	t         *testing.T
	roundTrip time.Duration

	mu       sync.Mutex
	last     uint64
	requests int
	err      error
}

func (l *line) RoundTrip() time.Duration { return l.roundTrip }
func (l *line) Close() error             { return nil }

func (l *line) AppendEntries(m *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.requests++; m.PrevLogEntry != l.last {
		l.t.Errorf("a request follows entry %d, want %d", m.PrevLogEntry, l.last)
	}
	for _, e := range m.Entries {
		if l.last++; e.Index != l.last {
			l.t.Errorf("entry %d was sent, want %d", e.Index, l.last)
		}
	}
	return nil, l.err
}

// flow is a leader whose followers have one letter each for an id.
type flow struct {
	followers
	t     *testing.T
	lines map[rune]*line
	pipes map[rune]raft.AppendPipeline
	last  uint64
}

func newFlow(t *testing.T, voters, others string) *flow {
	f := &flow{t: t, lines: map[rune]*line{}, pipes: map[rune]raft.AppendPipeline{}}
	members := []raft.Server{{ID: "leader"}}
	for i, id := range voters + others {
		if members = append(members, raft.Server{ID: raft.ServerID(id)}); i >= len(voters) {
			members[i+1].Suffrage = raft.Nonvoter
		}
		f.lines[id] = &line{t: t, roundTrip: time.Millisecond}
		f.pipes[id] = f.pace(raft.ServerID(id), f.lines[id])
	}
	f.members, f.failed = func() []raft.Server { return members }, make(chan struct{}, 1)
	f.ownSync = func() time.Duration { return time.Millisecond }
	return f
}

func (f *flow) send(entries ...*raft.Log) {
	m := &raft.AppendEntriesRequest{PrevLogEntry: f.last, Entries: entries}
	for _, e := range entries {
		f.last++
		e.Index = f.last
	}
	for _, p := range f.pipes {
		_, err := p.AppendEntries(m, nil)
		must(f.t, err)
	}
}

func (f *flow) run(entries int, gap time.Duration) {
	for range entries {
		time.Sleep(gap)
		synctest.Wait()
		f.send(&raft.Log{})
	}
}

// want checks which followers have all entries.
func (f *flow) want(when, want string) {
	f.t.Helper()
	synctest.Wait()
	var got []rune
	for id, l := range f.lines {
		if l.mu.Lock(); l.last == f.last {
			got = append(got, id)
		}
		l.mu.Unlock()
	}
	if slices.Sort(got); string(got) != want {
		f.t.Errorf("%s, %q have all entries, want %q", when, string(got), want)
	}
}

func TestAMajorityGetsEntriesAtOnce(t *testing.T) {
	for _, c := range [][3]string{{"a", "", "a"}, {"ab", "", "a"}, {"abc", "", "ab"}, {"abcd", "", "ab"}, {"bc", "a", "ab"}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFlow(t, c[0], c[1])
			f.run(200, time.Millisecond)
			f.want("with the voters "+c[0], c[2])
		})
	}
}

func TestNoSpareWhileTheLeadersDiskLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlow(t, "ab", "")
		for own, want := range map[time.Duration]string{time.Millisecond: "a", 10 * time.Millisecond: "ab"} {
			f.ownSync = func() time.Duration { return own }
			f.run(200, time.Millisecond)
			f.want("with a sync of "+own.String(), want)
		}
	})
}

func TestSpare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlow(t, "ab", "")
		a, b := f.lines['a'], f.lines['b']
		f.run(100, spareDelay)
		f.want("in a slow flow", "ab")
		f.run(1000, time.Millisecond)
		if b.requests > 200 {
			t.Errorf("the spare got %d requests, and the other follower %d", b.requests, a.requests)
		}
		for what, do := range map[string]func(){
			"the delay":        func() { time.Sleep(spareDelay) },
			"an empty request": func() { f.send() },
			"a configuration":  func() { f.send(&raft.Log{Type: raft.LogConfiguration}) },
			"a large entry":    func() { f.send(&raft.Log{Data: make([]byte, spareBytes)}) },
		} {
			f.run(5, time.Millisecond)
			f.want("before "+what, "a")
			do()
			f.want("after "+what, "ab")
		}
		a.roundTrip *= 2
		f.run(30, time.Millisecond)
		f.want("while a is slow", "ab")
		a.roundTrip /= 2
		f.run(30, time.Millisecond)
		f.want("when a has recovered", "a")
		must(t, f.pipes['a'].Close())
		delete(f.pipes, 'a')
		f.run(30, time.Millisecond)
		f.want("without a", "b")
	})
}

func TestRaftLearnsOfASparesError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlow(t, "ab", "")
		f.run(100, time.Millisecond)
		b := f.lines['b']
		b.mu.Lock()
		b.err = io.EOF
		b.mu.Unlock()
		<-f.failed
		if _, err := f.pipes['b'].AppendEntries(&raft.AppendEntriesRequest{}, nil); err != io.EOF {
			t.Errorf("the next request: %v, want EOF", err)
		}
	})
}
