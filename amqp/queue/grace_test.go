package queue

import (
	"testing"
	"testing/synctest"
	"time"
)

type patientLog struct{ *scriptLog }

func (patientLog) CommitTime() time.Duration { return time.Millisecond }

func TestWritesWaitOnlyForPromptConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := patientLog{newScriptLog()}
		q := New(Options{ID: 1, Durable: true, Log: log})
		defer q.Stop()
		c, next := consume(t, q, newSink()), uint64(0)
		for _, step := range []struct {
			work  time.Duration
			waits bool
		}{{time.Millisecond, true}, {5 * time.Millisecond, false}, {0, true}, {time.Second, false}} {
			var waits bool
			for range 100 {
				b := publish(q, next, next+1, 100, true)
				time.Sleep(step.work)
				synctest.Wait()
				if waits = log.pending[len(log.pending)-1].Due != 0; b.Completed {
					t.Fatalf("message %d is confirmed, but neither stored nor acknowledged", next)
				}
				ack(q, c, next, next)
				if synctest.Wait(); !b.Completed {
					t.Fatalf("message %d is acknowledged, but not confirmed", next)
				}
				next++
			}
			if waits != step.waits {
				t.Errorf("acknowledgements after %v: writes wait %t, want %t", step.work, waits, step.waits)
			}
		}
	})
}

// The consumer acknowledges every second message, so a wait for the first of two is always in vain.
func TestGraceRarelyStallsAPublisher(t *testing.T) {
	t.Parallel()
	const commit, pairs = time.Millisecond, 10_000
	var g grace
	var now int64
	for i := range uint64(pairs) {
		now = max(now, g.arrived(2*i, false, now, commit)) + int64(commit)
		g.arrived(2*i+1, false, now, commit)
		g.settled(now, commit)
		now += int64(commit)
	}
	if took, plain := time.Duration(now), 2*pairs*commit; took > plain*11/10 {
		t.Errorf("took %v, and %v without waits", took, plain)
	}
}

// One thread publishes, awaits the confirm, and then acknowledges the oldest message.
func TestGraceBacksOffIfAcknowledgementsFollowConfirms(t *testing.T) {
	t.Parallel()
	const commit, messages = 3 * time.Millisecond, 10_000
	for _, c := range []struct {
		large   bool
		backlog uint64
	}{{false, 0}, {true, 0}, {true, 1}, {true, 2}} {
		var g grace
		var now int64
		stalls := 0
		for i := range uint64(messages) {
			if due := g.arrived(i, c.large, now, commit); due != 0 {
				now = due
				stalls++
			}
			now += int64(commit)
			if g.timing && g.offset+c.backlog == i {
				g.settled(now, commit)
			}
		}
		if stalls > messages/500 {
			t.Errorf("%+v: %d of %d writes have waited in vain", c, stalls, messages)
		}
		for i := range uint64(messages / 3) {
			g.arrived(messages+i, c.large, now, commit)
			g.settled(now, commit)
		}
		if g.arrived(2*messages, c.large, now, commit) == 0 {
			t.Errorf("%+v: writes do not wait for a consumer that has become prompt", c)
		}
	}
}

func TestSlowDiskGrantsNoLongerWait(t *testing.T) {
	t.Parallel()
	const commit = 12 * time.Millisecond
	for work, want := range map[time.Duration]bool{commit / 2: true, commit * 3 / 2: false} {
		var g grace
		g.arrived(0, false, 0, commit)
		g.settled(int64(work), commit)
		if waits := g.arrived(1, false, int64(work), commit) != 0; waits != want {
			t.Errorf("acknowledgements after %v: writes wait %t, want %t", work, waits, want)
		}
	}
}
