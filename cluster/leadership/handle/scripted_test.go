package handle

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/amqp/queue"
	enginev1 "github.com/brokerd/brokerd/proto/engine/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// scriptedLeader is the leader of a quorum queue that commits and answers when the test says so.
type scriptedLeader struct {
	Leader
	mu        sync.Mutex
	consumer  *queue.Consumer
	outcomes  map[uint64]queue.Outcome // by offset
	attempts  map[uint64]uint32        // of the repeated requeues
	questions []func()
	published []*queue.Publication
}

func leadScripted(q *Queue) *scriptedLeader {
	l := &scriptedLeader{outcomes: map[uint64]queue.Outcome{}, attempts: map[uint64]uint32{}}
	q.Lead(l, func() {})
	synctest.Wait()
	return l
}

func (*scriptedLeader) Claim([]queue.Range) (void, taken []queue.Range, err error) {
	return nil, nil, nil
}

func (l *scriptedLeader) Consume(c *queue.Consumer) error {
	l.consumer = c
	return nil
}

func (l *scriptedLeader) Publish(p *queue.Publication) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.published = append(l.published, p)
}

// take returns the publications since the last call.
func (l *scriptedLeader) take() (list []*queue.Publication) {
	l.mu.Lock()
	defer l.mu.Unlock()
	list, l.published = l.published, nil
	return list
}

func (l *scriptedLeader) Settle(v *queue.Settlement) {
	for _, r := range v.Ranges {
		for offset := r.First; offset <= r.Last; offset++ {
			l.outcomes[offset] = v.Outcome
		}
	}
	if v.Done != nil {
		l.questions = append(l.questions, v.Done)
	}
}

func (l *scriptedLeader) Query(_ *queue.Consumer, r queue.Query) (queue.Answer, error) {
	for _, again := range r.Request.(*enginev1.RecountRequest).Requeues {
		for offset := again.First; offset <= again.Last; offset++ {
			l.outcomes[offset], l.attempts[offset] = queue.Outcome(again.Outcome), again.Attempts
		}
	}
	return queue.Answer{}, nil
}

func (l *scriptedLeader) commit(to map[uint64]queue.Outcome) {
	maps.Copy(to, l.outcomes)
	for _, answer := range l.questions {
		answer()
	}
	l.questions = nil
}

// TestEverySettlementIsCommitted has leaders fail with settlements that they have not committed.
func TestEverySettlementIsCommitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Run: 1, Recounts: func() bool { return true }}
		o.SetDefaults()
		q, r := New(theQueue, o), rand.New(rand.NewPCG(1, 1))
		l, c := leadScripted(q), &queue.Consumer{Receiver: &told{}}
		testmust.Succeed(t, q.Consume(c))
		want, committed, awaited := map[uint64]queue.Outcome{}, map[uint64]queue.Outcome{}, 0
		settle := func(first uint64, how queue.Outcome, tx bool) {
			v := &queue.Settlement{Consumer: c, Outcome: how, Ranges: []queue.Range{{First: first, Last: first + 1}}}
			want[first], want[first+1] = how, how
			if tx {
				awaited++
				v.Failed = func(err error) { t.Errorf("offset %d: %v", first, err) }
				v.Done = func() {
					awaited--
					if _, ok := committed[first]; !ok {
						t.Errorf("offset %d is answered before its commit", first)
					}
				}
			}
			q.Settle(v)
		}
		outcomes := []queue.Outcome{queue.Ack, queue.Drop, queue.Requeue, queue.Release, queue.Abandon}
		for first := uint64(0); first < 2000; first += 10 {
			for offset := first; offset < first+10; offset++ {
				l.consumer.Receiver.Deliver(l.consumer, []queue.Piece{{First: offset, Count: 1, Attempts: uint32(offset / 3 % 3)}})
			}
			lostAt := r.IntN(10)
			for i, pair := range r.Perm(5) {
				if i == lostAt {
					q.Lose(l)
				}
				settle(first+2*uint64(pair), outcomes[r.IntN(len(outcomes))], r.IntN(8) == 0)
			}
			if lostAt < 5 {
				l = leadScripted(q)
			} else {
				l.commit(committed)
			}
			for offset, n := range l.attempts {
				if n != uint32(offset/3%3) {
					t.Fatalf("the requeue of offset %d is repeated for attempt %d", offset, n)
				}
			}
			time.Sleep(askEvery / 2)
		}
		l.commit(committed)
		for offset, how := range want {
			if got, ok := committed[offset]; !ok || got != how {
				t.Fatalf("offset %d: committed %t with the outcome %d, want %d", offset, ok, got, how)
			}
		}
		if awaited != 0 || len(committed) != len(want) || len(q.attempts.of) > 0 {
			t.Errorf("%d clients wait, %d of %d are committed, %d counts are left", awaited, len(committed), len(want), len(q.attempts.of))
		}
	})
}

// The handle asks for confirmation once in askEvery, and forgets what is confirmed.
func TestConfirmedSettlementsAreForgotten(t *testing.T) {
	for _, how := range []queue.Outcome{queue.Ack, queue.Drop, queue.Requeue} {
		synctest.Test(t, func(t *testing.T) {
			o := &Options{Run: 1, Recounts: func() bool { return true }}
			o.SetDefaults()
			q, c := consumed(t, o, 9)
			q.Lose(nil)
			l, asked := leadScripted(q), 0
			for offset := uint64(5); offset < 14; offset++ {
				q.Settle(&queue.Settlement{Consumer: c, Outcome: how, Ranges: []queue.Range{{First: offset, Last: offset}}})
				asked += len(l.questions)
				l.commit(map[uint64]queue.Outcome{})
				time.Sleep(askEvery / 4)
			}
			if again := leadScripted(q).outcomes; asked != 3 || len(again) > 0 {
				t.Errorf("outcome %d: %d questions, want 3; the next leader gets %v", how, asked, again)
			}
		})
	}
}

// Whatever becomes of a publication, its publisher gets one answer and all of its budget back.
func TestEveryPublicationIsAnswered(t *testing.T) {
	accept := func(l *scriptedLeader, refused ...uint64) {
		for _, p := range l.take() {
			p.Flow.Done(p.Block.Size())
			p.Refuse(refused...)
			p.Batch.Done()
		}
	}
	bounce := func(l *scriptedLeader) {
		for _, p := range l.take() {
			p.Batch.Lose()
			p.Batch.Done()
		}
		time.Sleep(lastPause)
		synctest.Wait()
	}
	const confirmed, givenUp = "[[] false] 0", "[[7 8] true] 2"
	for name, c := range map[string]struct {
		events func(*Queue, *scriptedLeader)
		want   string // the refused numbers and Lost of each answer, and the count of OnRefused
	}{
		"accepted":                 {func(_ *Queue, l *scriptedLeader) { accept(l) }, confirmed},
		"queue full":               {func(_ *Queue, l *scriptedLeader) { accept(l, 1) }, "[[8] false] 0"},
		"resent":                   {func(_ *Queue, l *scriptedLeader) { bounce(l); bounce(l); accept(l) }, confirmed},
		"two answers":              {func(q *Queue, l *scriptedLeader) { accept(leadScripted(q)); accept(l) }, confirmed},
		"node returns":             {func(q *Queue, l *scriptedLeader) { q.AwaitLeader(q.Lose(l)); accept(leadScripted(q)) }, confirmed},
		"deleted":                  {func(q *Queue, _ *scriptedLeader) { q.Drop() }, confirmed},
		"deleted without a leader": {func(q *Queue, l *scriptedLeader) { q.Lose(l); q.Drop() }, givenUp},
		"closed":                   {func(q *Queue, _ *scriptedLeader) { q.Close() }, givenUp},
		"abandoned":                {func(q *Queue, l *scriptedLeader) { q.Abandon(q.Lose(l)) }, givenUp},
		"no leader":                {func(q *Queue, l *scriptedLeader) { q.Lose(l); time.Sleep(defaultPublishTimeout) }, givenUp},
	} {
		synctest.Test(t, func(t *testing.T) {
			var answers []any
			counted := 0
			o := &Options{Run: 1, OnRefused: func(_ uint64, n int) { counted += n }}
			o.SetDefaults()
			q := New(theQueue, o)
			l := leadScripted(q)
			p, owed := twoMessages()
			p.Batch.Complete = func(b *queue.Batch) {
				answers = append(answers, slices.Sorted(slices.Values(b.Refused())), b.Lost())
			}
			q.Publish(p)
			now, cancel := context.WithCancel(t.Context())
			cancel()
			if q.Barrier(now) == nil {
				t.Errorf("%s: the barrier passes an unanswered publication", name)
			}
			c.events(q, l)
			synctest.Wait()
			if got := fmt.Sprint(answers, counted); got != c.want || *owed != 0 || q.Barrier(now) != nil {
				t.Errorf("%s: got %s, want %s; %d bytes are owed; barrier: %v", name, got, c.want, *owed, q.Barrier(now))
			}
		})
	}
}
