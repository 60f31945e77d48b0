package peer

import (
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestRefusedMessages has a full queue refuse messages of publications that were joined on the way.
func TestRefusedMessages(t *testing.T) {
	l := newLeader(t)
	set := queue.NoSettings
	set.MaxLength, set.Overflow = 10, queue.RejectPublish
	q := l.declare(queue.Options{ID: 1, Settings: set})
	h := newUser(t, l, "user").queue(1)
	if _, err := q.PrepareDelete(false, false); err != nil { // so that they all come to a queue that is full at the same point
		t.Fatal(err)
	}
	type sent struct {
		b        *queue.Batch
		answered chan struct{}
		seqs     []uint64
	}
	var all []sent
	for i := range uint64(8) { // 3 messages each: with numbers in sequence, and without
		s := sent{answered: make(chan struct{}), seqs: []uint64{100 * i, 100*i + 1, 100*i + 2}}
		s.b = &queue.Batch{First: 100 * i, Last: 100*i + 2, Complete: func(*queue.Batch) { close(s.answered) }}
		p := &queue.Publication{Batch: s.b}
		if i%2 == 1 {
			s.seqs = []uint64{100*i + 2, 100*i + 5, 100*i + 9}
			p.Seqs, s.b.Last = s.seqs, 100*i+9
		}
		for _, seq := range s.seqs {
			p.Block.Append(rec(seq, 16, false))
		}
		s.b.Add()
		h.Publish(p)
		all = append(all, s)
	}
	q.Resume()
	for i, s := range all {
		testwait.Closed(t, "answer", s.answered)
		want := s.seqs
		switch {
		case i < 3:
			want = nil
		case i == 3:
			want = s.seqs[1:]
		}
		got := s.b.Refused()
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("publication %d: refused %v, want %v", i, got, want)
		}
	}
	wantStatus(t, q, 10, 0, 0)
}

func TestSourceIsRefused(t *testing.T) {
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1})
	h := newUser(t, l, "user").queue(1)
	done := make(chan struct{})
	flow := &flowBudget{}
	b := &queue.Batch{First: 4, Last: 4, Complete: func(*queue.Batch) { close(done) }}
	p := &queue.Publication{Batch: b, Flow: flow, SenderRetains: true, Source: []*block.Op{{}}}
	p.Block.Append(rec(1, 16, true))
	flow.add(p.Block.Size())
	b.Add()
	h.Publish(p)
	testwait.Closed(t, "answer", done)
	if !slices.Equal(b.Refused(), []uint64{4}) || flow.left() != 0 {
		t.Errorf("refused %v, %d bytes left; want 4, 0", b.Refused(), flow.left())
	}
	wantStatus(t, q, 0, 0, 0)
}

// TestCongestedLink stalls a link while its consumers have more deliveries than the outbox holds.
func TestCongestedLink(t *testing.T) {
	const consumers, each, size = 80, 20, 30 << 10
	l := newLeader(t)
	u := newUser(t, l, "user")
	var all []*sink
	for i := range uint64(consumers) {
		l.declare(queue.Options{ID: i + 1})
		c := newSink(u.queue(i+1), -1)
		c.consume(t)
		all = append(all, c)
	}
	u.proxy.Stall()
	for i := range uint64(consumers) {
		for j := range uint64(each) {
			publish(l.queue(i+1), j, j+1, size, false, nil)
		}
	}
	l.svc.mu.Lock()
	s := l.svc.links["user"]
	l.svc.mu.Unlock()
	throttled := func() bool { s.out.mu.Lock(); defer s.out.mu.Unlock(); return len(s.out.throttled) > 0 }
	testwait.Until(t, "consumers that wait for the link", throttled)
	s.out.mu.Lock()
	if s.out.unsent > 2*maxUnsent {
		t.Errorf("%d bytes wait for the link, want about %d at most", s.out.unsent, maxUnsent)
	}
	s.out.mu.Unlock()
	u.proxy.Resume()
	for _, c := range all {
		c.want(t, span(0, each))
		c.settle(queue.Ack, 0, each)
	}
	for i := range uint64(consumers) {
		wantStatus(t, l.queue(i+1), 0, 0, 1)
	}
	testwait.Until(t, "nothing is in flight", func() bool { return s.inFlight.Load() < consumers*creditBytes*2 })
}

// TestTouch keeps a queue that expires when it is unused.
func TestTouch(t *testing.T) {
	l := newLeader(t)
	l.declare(queue.Options{ID: 1})
	h := newUser(t, l, "user").queue(1).(Queue)
	for range 3 {
		h.Touch()
		testwait.Until(t, "touch", func() bool { return !h.touched.Load() })
	}
	if h.ID() != 1 {
		t.Errorf("id %d, want 1", h.ID())
	}
}

// TestLateCancel has deliveries come for a consumer whose Cancel has not waited for them.
func TestLateCancel(t *testing.T) {
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1})
	u := newUser(t, l, "user")
	h := u.queue(1)
	c := newSink(h, -1)
	c.consume(t)
	u.proxy.Stall()
	_, answered := publish(q, 0, 10, 16, false, nil)
	testwait.Closed(t, "confirm", answered)
	wantStatus(t, q, 0, 10, 1)
	u.links.opts.CallTimeout = time.Millisecond
	h.Cancel(&c.Consumer)
	u.proxy.Resume()
	wantStatus(t, q, 10, 0, 0)
	if n := c.count(); n > 0 {
		t.Errorf("%d messages came after Cancel", n)
	}
}

// TestDeadLettersOnce sends dead letters twice, with one missing, and then the rest.
func TestDeadLettersOnce(t *testing.T) {
	l := newLeader(t)
	q := l.declare(queue.Options{ID: 1})
	h := newUser(t, l, "user").queue(1)
	for _, step := range []struct {
		first, open uint64
		lost        bool
		ready       int
	}{{1, 1, false, 10}, {1, 1, false, 10}, {12, 11, true, 10}, {12, 12, false, 20}, {17, 12, false, 25}} {
		answered := make(chan struct{})
		b := &queue.Batch{First: 0, Last: 9, Complete: func(*queue.Batch) { close(answered) }}
		p := &queue.Publication{Batch: b, SenderRetains: true, Origin: &queue.Origin{Queue: 9, Run: 3, First: step.first, Open: step.open}}
		for i := range uint64(10) {
			p.Block.Append(rec(step.first+i, 16, false))
		}
		b.Add()
		h.Publish(p)
		testwait.Closed(t, "answer", answered)
		if b.Lost() != step.lost {
			t.Errorf("letters from %d: lost is %v, want %v", step.first, b.Lost(), step.lost)
		}
		wantStatus(t, q, step.ready, 0, 0)
	}
}

// TestKeptDeadLettersOverALink frees room in a queue that has refused dead letters. Later ones must
// still be refused if the sender keeps the refused ones.
func TestKeptDeadLettersOverALink(t *testing.T) {
	for keeps, ready := range map[bool]int{false: 3, true: 0} {
		l := newLeader(t)
		set := queue.NoSettings
		set.MaxLength, set.Overflow = 2, queue.RejectPublish
		q := l.declare(queue.Options{ID: 1, Settings: set})
		h := newUser(t, l, "user").queue(1)
		send := func(first uint64) {
			answered := make(chan struct{})
			b := &queue.Batch{First: 0, Last: 2, Complete: func(*queue.Batch) { close(answered) }}
			p := &queue.Publication{Batch: b, SenderRetains: true, Origin: &queue.Origin{Queue: 9, Run: 3, First: first, Open: 1, Keeps: keeps}}
			for i := range uint64(3) {
				p.Block.Append(rec(first+i, 16, false))
			}
			b.Add()
			h.Publish(p)
			testwait.Closed(t, "answer", answered)
		}
		send(1)
		wantStatus(t, q, 2, 0, 0)
		q.Configure(queue.NoSettings)
		send(4)
		wantStatus(t, q, 2+ready, 0, 0)
	}
}

// TestDeadLettersJoin joins dead letters only where their numbers go on.
func TestDeadLettersJoin(t *testing.T) {
	letters := func(o *queue.Origin) *queue.Publication {
		p := &queue.Publication{Batch: &queue.Batch{}, SenderRetains: true, Origin: o}
		for id := range uint64(3) {
			p.Block.Append(rec(id, 16, false))
		}
		return p
	}
	d := newDraft(&remoteQueue{}, 1, letters(&queue.Origin{Queue: 9, Run: 3, First: 4, Open: 2}))
	for _, c := range []struct {
		next  *queue.Origin
		joins bool
	}{
		{&queue.Origin{Queue: 9, Run: 3, First: 7, Open: 4}, true},
		{&queue.Origin{Queue: 9, Run: 3, First: 8, Open: 4}, false},
		{&queue.Origin{Queue: 9, Run: 3, First: 7, Open: 4, Missing: 1}, false},
		{&queue.Origin{Queue: 9, Run: 4, First: 7, Open: 4}, false},
		{&queue.Origin{Queue: 8, Run: 3, First: 7, Open: 4}, false},
		{nil, false},
	} {
		if got := d.joins(letters(c.next)); got != c.joins {
			t.Errorf("letters from %+v join those up to 6: %v", c.next, got)
		}
	}
	if newDraft(&remoteQueue{}, 2, letters(nil)).joins(letters(&queue.Origin{Queue: 9, Run: 3, First: 7, Open: 4})) {
		t.Error("numbered letters join others")
	}
}
