package frontend

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/msgstat"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/test/kit/testfront"
)

// datingQueue notes when messages arrived and expire.
type datingQueue struct {
	testfront.TakingQueue
	arrived, deadline []int64
}

func (q *datingQueue) Publish(p *queue.Publication) {
	rest := p.Block.Records
	for range p.Block.Count {
		var rec block.Record
		n, err := block.Parse(rest, p.Block.Tail, &rec)
		check(err)
		q.arrived, q.deadline = append(q.arrived, rec.Arrived), append(q.deadline, rec.Deadline)
		rest = rest[min(n, len(rest)):]
	}
	q.TakingQueue.Publish(p)
}

func (r *rig) commitTx(ch *rigChannel) {
	done := false
	ch.pub.Commit(func(err error) {
		r.Must(err)
		done = true
	})
	if !done {
		r.Must(errors.New("the commit has not ended"))
	}
}

// TestTxTimeToLive commits later than it publishes: a time to live begins with the commit.
func TestTxTimeToLive(t *testing.T) {
	r := newRig(t, &testfront.Sink{})
	q := &datingQueue{}
	r.Queue("q", q)
	ch := r.open(1)
	ch.pub.SelectTx()
	r.feed(testfront.PublishWith(1, "", "q", "x", false, wire.Properties{Expiration: "1"}))
	r.feed(testfront.PublishWith(1, "", "q", "x", false, wire.Properties{}))
	committed := time.Now().UnixMilli() + 2
	for time.Now().UnixMilli() < committed {
		time.Sleep(time.Millisecond)
	}
	r.commitTx(ch)
	if len(q.arrived) != 2 || q.arrived[0] < committed || q.arrived[1] < committed || q.deadline[0] != q.arrived[0]+1 || q.deadline[1] != 0 {
		t.Errorf("arrived at %d, to expire at %d, committed not before %d", q.arrived, q.deadline, committed)
	}
}

// TestTxTargets changes the queues between publish and commit: messages go to those that have the
// names of their targets then, and mandatory ones come back if there is none. New bindings are too
// late.
func TestTxTargets(t *testing.T) {
	s := &testfront.Recorder{}
	r := newRig(t, s)
	r.Exchange("x", "fanout")
	for _, name := range []string{"stays", "again", "gone"} {
		r.Queue(name, &storingQueue{})
		r.Bind("x", name, "")
	}
	ch := r.open(1)
	ch.pub.SelectTx()
	big := strings.Repeat("b", 200_000) // in several frames
	r.feed(slices.Concat(testfront.PublishWith(1, "", "gone", "back", true, wire.Properties{}), testfront.Publish(1, "", "gone", "lost"),
		testfront.PublishWith(1, "x", "", "all", true, wire.Properties{}), testfront.PublishWith(1, "", "again", big, false, wire.Properties{})))
	queues := make(map[string]*storingQueue)
	for _, name := range []string{"stays", "again", "gone"} {
		r.Builder.DeleteQueue("/", name)
	}
	for _, name := range []string{"stays", "again", "new"} {
		queues[name] = &storingQueue{}
		r.Queue(name, queues[name])
		r.Bind("x", name, "")
	}
	r.commitTx(ch)
	for name, want := range map[string][]string{"stays": {"all"}, "again": {"all", big}, "new": nil} {
		got := queues[name].messages
		if !slices.EqualFunc(got, want, func(m, body string) bool { return strings.HasSuffix(m, ` "`+body+`"`) }) {
			t.Errorf("queue %s has %.200q", name, got)
		}
	}
	r.c.Out.Close(flushTimeout)
	if out := string(s.Taken()); strings.Count(out, "NO_ROUTE") != 1 || !strings.Contains(out, "back") {
		t.Errorf("the client got %q", out)
	}
	if c := ch.counts(); c[msgstat.Published] != 4 || c[msgstat.Returned] != 1 || c[msgstat.Dropped] != 1 {
		t.Errorf("counted %+v", c)
	}
}

// A commit pushes a large transaction in parts. The first part is stored last here.
func TestCommitWaitsForEveryPart(t *testing.T) {
	r := newRig(t, &testfront.Sink{})
	q := &storingQueue{patient: true}
	r.Queue("q", q)
	pub := r.open(1).pub
	pub.SelectTx()
	r.feed(testfront.Publish(1, "", "q", strings.Repeat("b", maxPendingBytes)))
	r.feed(testfront.Publish(1, "", "q", "the second part"))
	var answers []error
	pub.Commit(func(err error) { answers = append(answers, err) })
	for _, part := range []int{1, 0} {
		if len(answers) > 0 || len(q.open) != part+1 {
			t.Fatalf("got the answers %v while %d parts wait, want none while %d do", answers, len(q.open), part+1)
		}
		q.answer(part)
	}
	if !slices.Equal(answers, []error{nil}) {
		t.Errorf("got the answers %v, want one success", answers)
	}
}

// TestTxCountsCopies publishes to many queues: the limit of a transaction is for all that its
// commit gives them.
func TestTxCountsCopies(t *testing.T) {
	r := newRig(t, &testfront.Sink{})
	r.Exchange("x", "fanout")
	const queues, size = 50, 1000
	for i := range queues {
		name := strconv.Itoa(i)
		r.Queue(name, &testfront.TakingQueue{})
		r.Bind("x", name, "")
	}
	ch := r.open(1)
	ch.pub.SelectTx()
	r.feed(testfront.Publish(1, "x", "", strings.Repeat("b", size)))
	if got := ch.pub.bytes; got < queues*size {
		t.Errorf("%d bytes count for %d copies of %d", got, queues, size)
	}
}

func TestTransactionKeepsNoBytesOfTheReader(t *testing.T) {
	r := newRig(t, &testfront.Sink{})
	r.Queue("q", &testfront.TakingQueue{})
	pub := r.open(1).pub
	publish := func(parts ...string) {
		r.Must(pub.Route(nil, []byte("q"), false))
		r.Must(pub.Properties(4, []byte{0, 0}))
		for _, part := range parts {
			read := []byte(part)
			defer clear(read)
			pub.Body(read)
		}
		r.Must(pub.Finish())
	}
	pub.SelectTx()
	publish("aa", "aa")
	publish("bbbb")
	publish("cc", "cc")
	for i, want := range []string{"aaaa", "bbbb", "cccc"} {
		if got := string(pub.held[i].body); got != want {
			t.Errorf("the transaction holds %q, want %q", got, want)
		}
	}
}
