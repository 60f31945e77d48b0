package republish

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/routing"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

var must = testmust.Succeed

// fakeQueue answers publications as the test says.
type fakeQueue struct {
	queue.Handle
	lose int // so many publications are lost before one arrives
	got  []*queue.Publication
}

func (q *fakeQueue) Publish(p *queue.Publication) {
	if q.lose > 0 {
		q.lose--
		p.Batch.Lose()
		p.Batch.Done()
		return
	}
	q.got = append(q.got, p)
	p.Batch.Done()
}

// rig routes to one queue of this node and one of another.
type rig struct {
	*Sender
	vhost       *routing.VHost
	near, far   fakeQueue
	stopping    bool
	done, fails int
}

func newRig(t *testing.T) *rig {
	r := &rig{}
	b := routing.NewBuilder()
	b.Node = "here"
	b.PutVHost(&meta.VHost{Name: "/"})
	must(t, b.PutQueue(&meta.Queue{VHost: "/", Name: "near", ID: 1, Leader: "here"}, &r.near))
	must(t, b.PutQueue(&meta.Queue{VHost: "/", Name: "far", ID: 2, Leader: "there"}, &r.far))
	r.vhost = b.Commit().VHost("/")
	r.Sender = NewSender(Options{
		Stopping: func() bool { return r.stopping },
		Spawn:    func(task func()) bool { task(); return true },
		Leaving:  make(chan struct{}),
	})
	return r
}

// letters are what a queue gives up; to is 0 or the queue that alone is to get it.
func (r *rig) letters(to uint64) *queue.DeadLetterBatch {
	return &queue.DeadLetterBatch{To: to, Done: func() { r.done++ }, Failed: func(bool) { r.fails++ }}
}

func TestRead(t *testing.T) {
	keys := func(texts ...string) wire.Value {
		v := wire.Value{Kind: wire.KindArray}
		for _, text := range texts {
			v.Array = append(v.Array, wire.String(text))
		}
		return v
	}
	p := wire.Properties{Expiration: "50", MessageID: "m", Headers: wire.Table{{Name: "CC", Value: keys("a")}, {Name: "BCC", Value: keys("b")}}}
	m, err := readMessage(p.Append(nil))
	must(t, err)
	routing := m.forRouting(&block.Record{RoutingKey: []byte("k")})
	if len(routing.Extra) != 2 || string(routing.Extra[0]) != "a" || string(routing.Extra[1]) != "b" || string(routing.MessageID) != "m" {
		t.Errorf("routed as %+v", routing)
	}
	left, err := wire.ParseProperties(m.Properties)
	must(t, err)
	if len(left.Headers) != 1 || left.Headers[0].Name != "CC" || left.MessageID != "m" {
		t.Errorf("goes on with %+v", left)
	}
	if d := m.deadline(1000); d != 1050 {
		t.Errorf("deadline %d, want 1050", d)
	}
}

// Messages for one queue share a block as long as they have the same priority.
func TestBlocks(t *testing.T) {
	r := newRig(t)
	out := r.Outgoing(r.letters(0))
	near, far := r.vhost.Queue("near"), r.vhost.Queue("far")
	for i, m := range []struct {
		to       *routing.Queue
		priority uint8
	}{{near, 0}, {far, 0}, {near, 0}, {near, 1}, {far, 0}, {near, 0}} {
		out.Add(m.to, &block.Record{Priority: m.priority, Properties: (&wire.Properties{}).Append(nil)}, i, false)
	}
	want := []struct {
		to    *routing.Queue
		count int
	}{{near, 2}, {far, 2}, {near, 1}, {near, 1}}
	if len(out.Parts) != len(want) {
		t.Fatalf("%d blocks, want %d", len(out.Parts), len(want))
	}
	for i, p := range out.Parts {
		if p.To != want[i].to || int(p.Block.Count) != want[i].count {
			t.Errorf("block %d has %d messages for %s, want %d for %s", i, p.Block.Count, p.To.Def.Name, want[i].count, want[i].to.Def.Name)
		}
	}
}

// What another node has not got is sent again, and its source keeps the messages until then.
func TestSendAgain(t *testing.T) { synctest.Test(t, testSendAgain) }

func testSendAgain(t *testing.T) {
	r := newRig(t)
	r.far.lose = 2
	l := r.letters(0)
	out := r.Outgoing(l)
	for _, name := range []string{"near", "far"} {
		out.Add(r.vhost.Queue(name), &block.Record{Properties: (&wire.Properties{}).Append(nil)}, 0, false)
	}
	r.Send(out, l)
	if len(r.near.got) != 1 || len(r.far.got) != 1 || r.done != 1 || r.fails != 0 {
		t.Errorf("%d and %d publications, done %d times, failed %d times", len(r.near.got), len(r.far.got), r.done, r.fails)
	}
}

// Messages that only one queue is to get are sent once; their source decides when to try again.
func TestSendToOne(t *testing.T) {
	r := newRig(t)
	r.far.lose = 1
	for _, want := range []struct{ done, fails int }{{0, 1}, {1, 1}} {
		l := r.letters(2)
		out := r.Outgoing(l)
		out.Add(r.vhost.Queue("far"), &block.Record{Properties: (&wire.Properties{}).Append(nil)}, 0, false)
		r.Send(out, l)
		if r.done != want.done || r.fails != want.fails {
			t.Errorf("done %d times, failed %d times, want %+v", r.done, r.fails, want)
		}
	}
}

// What is refused while the node goes down stays in the log of its source.
func TestRefusedWhileStopping(t *testing.T) {
	r := newRig(t)
	for _, r.stopping = range []bool{true, false} {
		out := r.Outgoing(r.letters(0))
		out.Batch.Add()
		out.Batch.Refuse(1)
		out.Batch.Done()
	}
	if r.done != 1 {
		t.Errorf("done %d times, want once", r.done)
	}
}

// noLog is for a queue that has nothing to be stored.
type noLog struct{ block.Log }

// TestLaterKeepsOrder moves a queue to the node of one whose dead letters wait for it: what is
// given up from then on does not overtake them.
func TestLaterKeepsOrder(t *testing.T) {
	b := routing.NewBuilder()
	b.Node = "here"
	b.PutVHost(&meta.VHost{Name: "/"})
	target := func(leader string) *routing.Queue {
		must(t, b.PutQueue(&meta.Queue{VHost: "/", Name: "target", ID: 2, Leader: leader}, &fakeQueue{}))
		return b.Commit().VHost("/").Queue("target")
	}
	var to atomic.Pointer[routing.Queue]
	to.Store(target("there"))
	var got, direct []string // the runner's, until Status returns
	var again func()
	set := queue.NoSettings
	set.MaxLength, set.DeadLetters = 0, true
	q := queue.New(queue.Options{ID: 1, Log: noLog{}, Settings: set,
		Router: queue.Router{WhenReachable: func(_ uint64, fn func()) { again = fn },
			DeadLetter: func(l *queue.DeadLetterBatch) {
				if l.To != 0 && !to.Load().Local() {
					l.Failed(true)
					return
				}
				for i, letter := range l.Records {
					var r block.Record
					_, err := block.Parse(letter.Record, letter.Tail, &r)
					must(t, err)
					switch {
					case l.To != 0:
						got = append(got, string(r.Body))
					case !sendLater(to.Load(), l, i):
						got, direct = append(got, string(r.Body)), append(direct, string(r.Body))
					}
				}
				l.Done()
			}},
	})
	defer q.Stop()
	publish := func(body string) queue.Status {
		p := &queue.Publication{}
		p.Block.Append(&block.Record{Properties: (&wire.Properties{}).Append(nil), Body: []byte(body)})
		q.Publish(p)
		s, err := q.Status()
		must(t, err)
		return s
	}
	publish("a")
	to.Store(target("here"))
	if s := publish("b"); s.DeadLetters != 2 || again == nil {
		t.Fatalf("%+v, and %q were sent; want two letters in line", s, got)
	}
	again()
	testwait.Until(t, "the end of the line", func() bool {
		s, err := q.Status()
		must(t, err)
		return s.DeadLetters == 0
	})
	_, err := q.Status() // the answers for the last ones may just have come
	must(t, err)
	publish("c")
	if !slices.Equal(got, []string{"a", "b", "c"}) || !slices.Equal(direct, []string{"c"}) {
		t.Errorf("sent %q, of which %q at once; want a, b, c, and only c at once", got, direct)
	}
}
